using Flotilla.Primitives;
using Flotilla.Topology;

namespace Flotilla.Shards.Requests.Results;

/// <summary>Encodes an idempotency key with its stored result, so that a slot move or a restore can transfer it to another shard.</summary>
internal static class KeyRecordCodec
{
    /// <summary>The first byte of an encoded idempotency key.</summary>
    public const byte ItemKind = 4;

    /// <summary>
    /// The exclusive upper bound of lane numbers, which start at 1. A lane is a queue for keys of similar lifetimes, and there are eight
    /// lanes for each power of two that a lifetime in milliseconds can have (<c>KeyLane</c>).
    /// </summary>
    public const int LaneEnd = (63 - 2) * 8;

    // The byte after the version says what else the result has: nothing, a number, or the results of a batch.
    private const byte WithNothing = 0;
    private const byte WithNumber = 1;
    private const byte WithBatch = 2;

    public static void Write(EncodedWriter to, int lane, in KeyRecord key)
    {
        to.Byte(ItemKind);
        to.Varint((uint)lane);
        to.Varint((ulong)key.DueMs);
        to.Varint(key.Slot.Value);
        to.UInt128(key.Name);
        to.Varint(key.Digest);
        to.Byte((byte)key.Code);
        to.Version(key.Version);
        if (key.Number is { } number)
        {
            to.Byte(WithNumber);
            to.Varint(Encoded.ZigZag(number));
        }
        else if (key.Batch is { } batch)
        {
            to.Byte(WithBatch);
            to.Bytes(batch);
        }
        else
        {
            to.Byte(WithNothing);
        }
    }

    /// <summary>Reads an item after its first byte.</summary>
    public static (int Lane, KeyRecord Key) Read(ref EncodedReader<MalformedPayloadException> reader)
    {
        var lane = reader.Int32(1, LaneEnd - 1);
        var dueMs = (long)reader.Varint(long.MaxValue);
        var slot = new Slot((ushort)reader.Int32(0, Slot.Count - 1));
        var name = reader.UInt128();
        var digest = reader.Varint(ulong.MaxValue);
        var code = (ResultCode)reader.Byte();
        var version = reader.Version();
        var extra = reader.Byte();
        reader.Require(extra <= WithBatch, "an idempotency key has more than is known here");
        long? number = extra == WithNumber ? Encoded.UnZigZag(reader.Varint(ulong.MaxValue)) : null;
        var batch = extra == WithBatch ? reader.Bytes().ToArray() : null;
        var key = new KeyRecord(name, digest, slot, code, version, number, dueMs) { Batch = batch };
        reader.Require(key.IsValid, "an idempotency key cannot have been recorded");
        return (lane, key);
    }
}
