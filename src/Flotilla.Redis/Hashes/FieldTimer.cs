using System.Buffers.Binary;
using Flotilla.Data;
using Flotilla.Redis.Collections;

namespace Flotilla.Redis.Hashes;

/// <summary>
/// The hidden record that a hash has while some of its fields have a TTL. The timer expires no later than the first of these fields, and
/// its expiry makes the shard remove the expired fields. So fields need no expiry index of their own.
/// <para>The timer also converts the times in the hash's pages. A slot move or a backup shifts the expiry time of each record to another
/// clock, but leaves the values alone. The timer's value has the timer's expiry time by the clock of the pages, so the difference between
/// the two is the sum of all shifts.</para>
/// </summary>
/// <remarks><code>timer = time:i64 (big-endian)   hashKey</code></remarks>
/// <param name="DueMs">The log time at which the timer expires.</param>
/// <param name="ShiftMs">What must be added to a time in the hash's pages to get a log time.</param>
/// <param name="HashKey">The key of the hash, with the prefix of its database.</param>
internal readonly record struct FieldTimer(long DueMs, long ShiftMs, ReadOnlyMemory<byte> HashKey)
{
    /// <summary>The length of the timer's value.</summary>
    public int Bytes => sizeof(long) + HashKey.Length;

    /// <summary>The key of the timer of the collection with this <see cref="Root.Id"/>.</summary>
    public static byte[] KeyOf(ReadOnlySpan<byte> id) => Root.KeyOf(HiddenKind.Timer, id, number: 0);

    /// <summary>Reads a timer's record. The hash's key is a slice of the record's value.</summary>
    public static FieldTimer Read(in Record record) =>
        new(record.ExpiresAtMs, record.ExpiresAtMs - BinaryPrimitives.ReadInt64BigEndian(record.Value.Span), record.Value[sizeof(long)..]);

    /// <summary>The timer of the collection with this id. Fails the command if the timer is missing.</summary>
    public static FieldTimer Require(IDataRecords records, ReadOnlySpan<byte> id) =>
        records.TryFindTimer(KeyOf(id), out var record) ? Read(in record) : throw DataErrors.LostPage();

    /// <summary>Updates the timer of a value that gets another key. A value without expiring fields has no timer.</summary>
    public static void Rename(IWritableRecords records, ReadOnlyMemory<byte> value, ReadOnlyMemory<byte> newKey)
    {
        if (RecordTypes.HasExpiringFields(value.Span) && Root.Read(value) is { } root)
        {
            var timer = Require(records, root.Id.Span);
            (timer with { HashKey = records.FullKeyOf(newKey) }).Save(records, root.Id.Span, timer.Bytes);
        }
    }

    /// <summary>Gives the copy of a collection a timer of its own, if the original has one.</summary>
    public static void Copy(IWritableRecords records, in Root original, Collection copy)
    {
        if (original.ExpiringFields > 0)
        {
            var timer = Require(records, original.Id.Span) with { HashKey = records.FullKeyOf(copy.Name) };
            timer.Save(records, copy.RequireId().Span, oldBytes: 0);
        }
    }

    /// <summary>Writes the timer. The old size is 0 if the collection has had no timer.</summary>
    public void Save(IWritableRecords records, ReadOnlySpan<byte> id, int oldBytes) =>
        records.PutHidden(KeyOf(id), Encode(), DueMs, oldBytes);

    /// <summary>The value of the timer's record, which must expire at <see cref="DueMs"/>.</summary>
    public byte[] Encode()
    {
        var value = new byte[Bytes];
        BinaryPrimitives.WriteInt64BigEndian(value, DueMs - ShiftMs);
        HashKey.CopyTo(value.AsMemory(sizeof(long)));
        return value;
    }
}
