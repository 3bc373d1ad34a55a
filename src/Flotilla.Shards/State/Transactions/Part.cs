using Flotilla.Data;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Redis.Notifications;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Transactions;
using Flotilla.Shards.State.Records;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.State.Transactions;

/// <summary>
/// The prepared writes of one shard in a two-phase commit (docs/internals/transactions.md). The shard has run its <em>share</em> of the
/// transaction, which is the commands for its own keys, but has not applied the changes. The keys stay locked until the shard learns the
/// decision of the <em>anchor</em>, the shard that commits or aborts the transaction. Immutable.
/// </summary>
/// <remarks>
/// <code>
/// part   = attempt  index:varint  logTime:varint  version  due:varint  isPin:u8  source:u8  list of key:bytes  list of change
///          [list of overwritten:bytes  subStep:varint]     only if source is 2
/// source = 0 for an atomic batch, 1 for Redis, 2 for Redis with overwritten values
/// change = key:bytes  wasWritten:u8  isNew:u8  (0 | 1  value:bytes  expiresAt:varint)
/// </code>
/// </remarks>
/// <param name="Attempt">The attempt that the part belongs to.</param>
/// <param name="Index">The entry that prepared the part.</param>
/// <param name="LogTimeMs">The log time of the Prepare. For the part's keys, time is paused at this value.</param>
public sealed record Part(TransactionAttempt Attempt, LogIndex Index, long LogTimeMs)
{
    private const int BytesBesideKey = 128;
    private const int BytesBesideValue = 40;

    // The values of the byte "source" in the encoding.
    private const byte FromAtomicBatch = 0;
    private const byte FromRedis = 1;
    private const byte FromRedisWithOverwritten = 2;

    /// <summary>The version that the part's writes get, each with the epoch of its own slot.</summary>
    internal Version Version { get; init; }

    /// <summary>The earliest expiry time of the records that the share has found.</summary>
    internal long DueMs { get; init; }

    /// <summary>
    /// Whether the part only blocks writers while its keys are read, and is never committed (<see cref="StepKind.Pin"/>).
    /// </summary>
    internal bool IsPin { get; init; }

    /// <summary>Whether the share is a Redis transaction rather than an atomic batch.</summary>
    internal bool IsOfRedis { get; init; }

    /// <summary>The locked keys.</summary>
    internal ReadOnlyMemory<byte>[] Keys { get; init; } = [];

    /// <summary>The changes that are applied if the transaction commits.</summary>
    internal ChangeSet.Change[] Changes { get; init; } = [];

    /// <summary>The keyspace notifications of the part's Redis commands. Not part of the state, so a restart loses them.</summary>
    internal KeyEvent[] Events { get; init; } = [];

    /// <summary>
    /// The values of earlier MSETs of the same keys that commit together with this part. Only watchers see them
    /// (<see cref="TransactionStep.Overwritten"/>).
    /// </summary>
    internal ReadOnlyMemory<byte>[] Overwritten { get; init; } = [];

    /// <summary>
    /// How far apart the versions of the overwritten writes are. It is stored, because a forced recovery before the part is applied may
    /// change the shard's own distance between versions.
    /// </summary>
    internal ulong SubStep { get; init; }

    /// <summary>The approximate memory that the part takes.</summary>
    internal long Bytes =>
        Keys.Sum(static key => (long)key.Length + BytesBesideKey)
        + Overwritten.Sum(static value => (long)value.Length + BytesBesideValue)
        + Changes.Sum(static change => (long)change.Key.Length + (change.Record?.Value.Length ?? 0) + BytesBesideKey);

    /// <summary>A deep copy of a change.</summary>
    internal static ChangeSet.Change Copy(ChangeSet.Change change)
    {
        var key = change.Key.ToArray();
        Record? record = change.Record is { } written ? new Record(key, written.Value.ToArray(), default, written.ExpiresAtMs) : null;
        return new(key, record, change.WasWritten, change.IsNew);
    }

    internal static Part Read<T>(ref EncodedReader<T> reader)
        where T : IMalformed
    {
        var part = new Part(reader.Attempt(), reader.Index(), reader.Ms())
        {
            Version = reader.Version(),
            DueMs = reader.Ms(),
            IsPin = ReadFlag(ref reader),
        };
        var source = reader.Int32(0, FromRedisWithOverwritten);
        return part with
        {
            IsOfRedis = source != FromAtomicBatch,
            Keys = reader.List(static (ref from) => from.Bytes()),
            Changes = reader.List(static (ref from) =>
            {
                var key = from.Bytes();
                var wasWritten = ReadFlag(ref from);
                var isNew = ReadFlag(ref from);
                var hasRecord = ReadFlag(ref from);
                Record? record = hasRecord ? new Record(key, from.Bytes(), default, from.Ms()) : null;
                return new ChangeSet.Change(key, record, wasWritten, isNew);
            }),
            Overwritten = source == FromRedisWithOverwritten ? reader.List(static (ref from) => from.Bytes()) : [],
            SubStep = source == FromRedisWithOverwritten ? reader.Varint(ulong.MaxValue) : 0,
        };
    }

    internal void Write(EncodedWriter writer)
    {
        writer.Attempt(Attempt);
        writer.Varint(Index.Value);
        writer.Varint((ulong)LogTimeMs);
        writer.Version(Version);
        writer.Varint((ulong)DueMs);
        writer.Append([Convert.ToByte(IsPin), SourceByte()]);
        writer.List(Keys, static (to, key) => to.Bytes(key.Span));
        writer.List(Changes, static (to, change) =>
        {
            to.Bytes(change.Key.Span);
            to.Append([Convert.ToByte(change.WasWritten), Convert.ToByte(change.IsNew), Convert.ToByte(change.Record is not null)]);
            if (change.Record is { } record)
            {
                to.Bytes(record.Value.Span);
                to.Varint((ulong)record.ExpiresAtMs);
            }
        });
        if (Overwritten.Length > 0)
        {
            writer.List(Overwritten, static (to, value) => to.Bytes(value.Span));
            writer.Varint(SubStep);
        }
    }

    /// <summary>
    /// Whether a read of one of the part's keys must wait for the transaction's outcome. <paramref name="firstBlockedAt"/> is the last
    /// applied entry at the time when the read first had to wait.
    /// <para>A read does not wait for a part that was prepared after that entry. It is ordered just before such a part, so that a series of
    /// transactions cannot starve it. This exception ends once a record that the part has found appears expired.</para>
    /// </summary>
    internal bool HoldsUp(LogIndex firstBlockedAt, long logTimeMs) => !IsPin && (Index <= firstBlockedAt || DueMs <= logTimeMs);

    private byte SourceByte()
    {
        if (Overwritten.Length > 0)
        {
            return FromRedisWithOverwritten;
        }

        return IsOfRedis ? FromRedis : FromAtomicBatch;
    }

    private static bool ReadFlag<T>(ref EncodedReader<T> reader)
        where T : IMalformed => reader.Int32(0, 1) == 1;
}
