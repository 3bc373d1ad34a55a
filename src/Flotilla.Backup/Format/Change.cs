using System.Buffers.Binary;
using System.Runtime.CompilerServices;

namespace Flotilla.Backup.Format;

/// <summary>
/// One item of a backup file: a record, an entry of an index, or the deletion of a key. Its bytes are <c>keyLength:u16 key body</c>. The
/// body is <c>expiresAt:i64 value</c> for a record, <c>fingerprint:u64</c> for an entry of an index, and empty for a deletion.
/// </summary>
internal readonly record struct Change(byte[] Bytes)
{
    /// <summary>Whether the bytes are long enough for the key and a body. If not, the other properties may throw.</summary>
    public bool IsWellFormed => Bytes.Length > sizeof(ushort) && (Bytes.Length - KeyEnd is 0 or >= sizeof(long));

    /// <summary>The key.</summary>
    public ReadOnlySpan<byte> Key => Bytes.AsSpan(sizeof(ushort)..KeyEnd);

    /// <summary>The key with its length prefix, which is everything before the body.</summary>
    public ReadOnlySpan<byte> KeyWithLength => Bytes.AsSpan(..KeyEnd);

    /// <summary>Whether the item has no body, which means that the key was deleted.</summary>
    public bool IsDeletion => Bytes.Length == KeyEnd;

    /// <summary>When the record expires, or 0. Valid only for a record.</summary>
    public long ExpiresAtMs => BinaryPrimitives.ReadInt64LittleEndian(Bytes.AsSpan(KeyEnd));

    /// <summary>The record's value. Valid only for a record.</summary>
    public ReadOnlySpan<byte> Value => Bytes.AsSpan(KeyEnd + sizeof(long));

    /// <summary>The record's fingerprint. Valid only for an item of an index.</summary>
    public ulong Fingerprint => BinaryPrimitives.ReadUInt64LittleEndian(Bytes.AsSpan(KeyEnd));

    private int KeyEnd => sizeof(ushort) + BinaryPrimitives.ReadUInt16LittleEndian(Bytes);

    /// <summary>Encodes a record.</summary>
    public static Change Of(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, long expiresAtMs)
    {
        Span<byte> expiry = stackalloc byte[sizeof(long)];
        BinaryPrimitives.WriteInt64LittleEndian(expiry, expiresAtMs);

        // The first two bytes are the key's length, little-endian.
        return new([(byte)key.Length, (byte)(key.Length >> 8), .. key, .. expiry, .. value]);
    }

    /// <summary>Applies changes to earlier items. Both are in the order of their keys, and so is the result.</summary>
    public static async IAsyncEnumerable<Change> ApplyAsync(
        IAsyncEnumerable<Change> earlier, IAsyncEnumerable<Change> changes, [EnumeratorCancellation] CancellationToken stop)
    {
        await using var earlierItems = earlier.GetAsyncEnumerator(stop);
        var hasEarlier = await earlierItems.MoveNextAsync();
        await foreach (var change in changes.WithCancellation(stop))
        {
            // Pass on the earlier items with smaller keys, and drop the one that this change replaces.
            while (hasEarlier)
            {
                var order = earlierItems.Current.CompareKeys(change);
                if (order > 0)
                {
                    break;
                }

                if (order < 0)
                {
                    yield return earlierItems.Current;
                }

                hasEarlier = await earlierItems.MoveNextAsync();
            }

            if (!change.IsDeletion)
            {
                yield return change;
            }
        }

        while (hasEarlier)
        {
            yield return earlierItems.Current;
            hasEarlier = await earlierItems.MoveNextAsync();
        }
    }

    /// <summary>Compares the keys of two items. The result is negative if this item's key comes first.</summary>
    public int CompareKeys(Change other) => Key.SequenceCompareTo(other.Key);

    /// <summary>Creates the item that deletes this item's key.</summary>
    public Change Deleted() => new(Bytes[..KeyEnd]);

    /// <summary>Creates the index entry for this item's key. It is encoded like a record whose expiry is the fingerprint.</summary>
    public Change Indexed(ulong fingerprint) => Of(Key, [], (long)fingerprint);
}
