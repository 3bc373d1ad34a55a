using System.Buffers.Binary;
using System.Buffers.Text;
using System.Numerics;
using System.Runtime.InteropServices;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Topology;

namespace Flotilla.Shards.State.Watching;

/// <summary>
/// The position of a watch over all shards, as a text that is opaque to clients. Any node accepts it, for any keys, as
/// long as the following events are kept.
/// </summary>
/// <remarks>
/// <code>
/// bytes = format:u8 (1)  cluster:u64 LE  shards:varint  shards × (shard:varint  through:varint  next:varint)
///         [groups:varint, if not 0]  crc32:u32 LE of all before
/// </code>
/// as base64url without padding. Shards are in order, and each position has exactly one text. If a shard is not in the
/// cursor, it was created later, so the watch reads it from its first entry.
/// </remarks>
public static class WatchCursor
{
    /// <summary>The longest cursor in characters, enough for a thousand shards with long logs.</summary>
    public const int MaxChars = 32 << 10;

    private const byte Format = 1;
    private const int MaxShards = 1 << 20;
    private const int MaxStackBytes = 1024;
    private const int HeaderBytes = 1 + sizeof(ulong); // the format and the cluster
    private const int CrcBytes = sizeof(uint);
    private const int MinBytes = HeaderBytes + 1 + CrcBytes; // with a count of 0 shards

    /// <summary>
    /// A checksum of the groups in whose logs the positions lie. Two groups can have one shard number, and a position in the log of one
    /// means nothing in the other.
    /// </summary>
    public static uint GroupsOf(IReadOnlyList<(ShardId Shard, EventPosition At)> positions, Func<ShardId, GroupId> groupOf)
    {
        ArgumentNullException.ThrowIfNull(positions);
        ArgumentNullException.ThrowIfNull(groupOf);
        var sum = 0u;
        foreach (var (shard, at) in positions)
        {
            if (at != EventPosition.Zero && at != EventPosition.Over)
            {
                sum = BitOperations.Crc32C(sum, groupOf(shard).Value);
            }
        }

        return sum;
    }

    /// <summary>Encodes positions, which must be in the order of their shards.</summary>
    public static string Encode(ulong cluster, IReadOnlyList<(ShardId Shard, EventPosition At)> positions, uint groups = 0)
    {
        ArgumentNullException.ThrowIfNull(positions);
        var size = HeaderBytes + Encoded.VarintSize((uint)positions.Count) + CrcBytes;
        size += groups == 0 ? 0 : Encoded.VarintSize(groups);
        foreach (var (shard, position) in positions)
        {
            size += Encoded.VarintSize((uint)shard.Value) + Encoded.VarintSize(position.Through.Value) + Encoded.VarintSize(position.Next);
        }

        Span<byte> bytes = size <= MaxStackBytes ? stackalloc byte[size] : new byte[size];
        bytes[0] = Format;
        BinaryPrimitives.WriteUInt64LittleEndian(bytes[1..], cluster);
        var at = Encoded.WriteVarint(bytes, HeaderBytes, (uint)positions.Count);
        foreach (var (shard, position) in positions)
        {
            at = Encoded.WriteVarint(bytes, at, (uint)shard.Value);
            at = Encoded.WriteVarint(bytes, at, position.Through.Value);
            at = Encoded.WriteVarint(bytes, at, position.Next);
        }

        if (groups != 0)
        {
            at = Encoded.WriteVarint(bytes, at, groups);
        }

        BinaryPrimitives.WriteUInt32LittleEndian(bytes[at..], Crc32.Compute(bytes[..at]));
        return Base64Url.EncodeToString(bytes);
    }

    /// <summary>Decodes a cursor. False for any text that <see cref="Encode"/> did not write.</summary>
    public static bool TryDecode(
        ReadOnlySpan<char> text, out ulong cluster, out IReadOnlyList<(ShardId Shard, EventPosition At)> positions, out uint groups)
    {
        cluster = 0;
        positions = [];
        groups = 0;
        if (text.Length > MaxChars || !Base64Url.IsValid(text) || text.Contains('='))
        {
            return false;
        }

        var bytes = Base64Url.DecodeFromChars(text);
        if (bytes.Length < MinBytes || bytes[0] != Format)
        {
            return false;
        }

        var crcAt = bytes.Length - CrcBytes;
        if (BinaryPrimitives.ReadUInt32LittleEndian(bytes.AsSpan(crcAt)) != Crc32.Compute(bytes.AsSpan(0, crcAt)))
        {
            return false;
        }

        // The last characters may contain bits that belong to no byte. Only the text that Encode writes for these bytes is valid.
        if (!text.SequenceEqual(Base64Url.EncodeToString(bytes)))
        {
            return false;
        }

        cluster = BinaryPrimitives.ReadUInt64LittleEndian(bytes.AsSpan(1));
        try
        {
            positions = Read(bytes.AsMemory(HeaderBytes..crcAt), out groups);
            return true;
        }
        catch (NotACursorException)
        {
            return false;
        }
    }

    private static List<(ShardId Shard, EventPosition At)> Read(ReadOnlyMemory<byte> bytes, out uint groups)
    {
        var reader = new EncodedReader<NotACursorException>(bytes);
        var count = reader.Int32(0, Math.Min(MaxShards, reader.Remaining));
        var positions = new List<(ShardId Shard, EventPosition At)>(count);
        for (var i = 0; i < count; i++)
        {
            var shard = new ShardId(reader.Int32(1, MaxShards));
            reader.Require(i == 0 || CollectionsMarshal.AsSpan(positions)[^1].Shard.CompareTo(shard) < 0, "the shards are out of order");
            var through = new LogIndex(reader.Varint(ulong.MaxValue - 1));
            positions.Add((shard, new EventPosition(through, (uint)reader.Varint(uint.MaxValue))));
        }

        var hasGroups = reader.Remaining > 0;
        groups = hasGroups ? (uint)reader.Varint(uint.MaxValue) : 0;
        var hasNeedlessZero = hasGroups && groups == 0; // Encode leaves the field out if it is 0.
        reader.Require(reader.Remaining == 0 && !hasNeedlessZero, "there is more than a cursor");
        return positions;
    }

    // This exception never leaves this file. It is rare, since the checksum is checked first.
    private sealed class NotACursorException(string message) : Exception(message), IMalformed
    {
        public static Exception At(string what, int offset) => new NotACursorException($"{what} at {offset}");
    }
}
