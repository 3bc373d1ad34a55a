using System.Buffers.Binary;
using Flotilla.Primitives;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Results;
using Flotilla.Shards.State;
using Flotilla.Shards.State.ExactlyOnce;
using Flotilla.Topology;

namespace Flotilla.Shards.Image;

/// <summary>
/// Writes a shard's idempotency keys into the blocks of a snapshot (<see cref="ImageFormat"/>), as many as fit into each block, in the
/// order of the table. A key's <em>name</em> is its 128-bit hash, and its <em>lane</em> is the queue for keys of its lifetime. A
/// <em>run</em> is a range of keys in one page of the table.
/// </summary>
/// <remarks><code>
/// key = lane:varint (not below the one before)  due:varint (ms)  slot:varint  name:16 × u8  digest:8 × u8
///       code:u8 (0x80 set: with a number; 0x40: of an atomic batch)  version  [number:zigzag varint]  [batch:bytes]
/// </code></remarks>
internal sealed class KeyBlocks(KeyImage image, long shiftMs = 0)
{
    /// <summary>Flag in a code: a number follows the version.</summary>
    public const byte WithNumber = 0x80;

    /// <summary>Flag in a code: the results of an atomic batch follow the version. Since format level 4.</summary>
    public const byte OfBatch = 0x40;

    /// <summary>The length of a name in bytes.</summary>
    public const int NameBytes = 16;

    // Lane and slot take at most 3 bytes each, the digest 8, the code 1. The expiry time, the number and the parts of
    // the version are varints.
    private const int MaxItemBytes = 3 + 3 + NameBytes + sizeof(ulong) + 1 + (6 * Encoded.MaxVarintBytes);

    private int _runIndex;
    private int _writtenOfRun;

    /// <summary>
    /// Writes the kind and content of the next block after <paramref name="at"/>. Returns the end position, or 0 if there is no block.
    /// </summary>
    public int Write(Span<byte> to, int at)
    {
        var runs = image.Runs;
        if (_runIndex == runs.Length)
        {
            return 0;
        }

        to[at++] = (byte)BlockKind.Keys;
        while (_runIndex < runs.Length && at + MaxItemBytes <= to.Length)
        {
            var run = runs[_runIndex];
            var key = run.Page[run.From + _writtenOfRun];
            if (key.Batch is not null && at + MaxItemBytes + Encoded.BytesSize(key.Batch.Length) > to.Length)
            {
                break;
            }

            at = WriteKey(to, at, run.Lane, in key);
            _writtenOfRun++;
            if (_writtenOfRun == run.To - run.From)
            {
                _runIndex++;
                _writtenOfRun = 0;
            }
        }

        return at;
    }

    private int WriteKey(Span<byte> to, int at, int lane, in KeyRecord key)
    {
        at = Encoded.WriteVarint(to, at, (ulong)lane);
        at = Encoded.WriteVarint(to, at, (ulong)ShardTime.Shift(key.DueMs, shiftMs));
        at = Encoded.WriteVarint(to, at, key.Slot.Value);
        BinaryPrimitives.WriteUInt128LittleEndian(to[at..], key.Name);
        at += NameBytes;
        BinaryPrimitives.WriteUInt64LittleEndian(to[at..], key.Digest);
        at += sizeof(ulong);
        var flags = (key.Number is null ? 0 : WithNumber) | (key.Batch is null ? 0 : OfBatch);
        to[at++] = (byte)((byte)key.Code | flags);
        at = VersionEncoding.Write(to, at, key.Version);
        if (key.Number is { } number)
        {
            at = Encoded.WriteVarint(to, at, Encoded.ZigZag(number));
        }
        else if (key.Batch is { } batch)
        {
            at = Encoded.WriteBytes(to, at, batch);
        }

        return at;
    }
}

/// <summary>Receives a decoded key with its lane.</summary>
internal delegate void KeyHandler(int lane, in KeyRecord key);

/// <summary>Decodes idempotency keys from images of all formats.</summary>
internal sealed class KeyBlocksReader(KeyHandler handler, byte format, long logTimeMs)
{
    private const int DigestBytesOfFormat1 = 16;

    private readonly byte[] _lastKey = new byte[sizeof(ushort) + WriteIdentity.ByKey.MaxKeyBytes];
    private int _lastKeyBytes;
    private int _lastLane;

    /// <summary>The number of decoded keys.</summary>
    public long Count { get; private set; }

    /// <summary>Reads the content of one block.</summary>
    public void Read(ref EncodedReader<MalformedImageException> reader)
    {
        while (reader.Remaining > 0)
        {
            var key = format == 1 ? ReadOfFormat1(ref reader, out var lane) : ReadKey(ref reader, out lane);
            reader.Require(key.IsValid, "an idempotency key cannot have been recorded");
            handler(lane, in key);
            Count++;
        }
    }

    private KeyRecord ReadKey(ref EncodedReader<MalformedImageException> reader, out int lane)
    {
        lane = reader.Int32(1, KeyLane.End - 1);
        reader.Require(lane >= _lastLane, "idempotency keys are out of order");
        _lastLane = lane;
        var dueMs = (long)reader.Varint(long.MaxValue);
        var slot = new Slot((ushort)reader.Varint(Slot.Count - 1));
        var name = BinaryPrimitives.ReadUInt128LittleEndian(reader.Take(KeyBlocks.NameBytes).Span);
        var digest = BinaryPrimitives.ReadUInt64LittleEndian(reader.Take(sizeof(ulong)).Span);
        var code = reader.Byte();
        var version = reader.Version();
        long? number = (code & KeyBlocks.WithNumber) != 0 ? Encoded.UnZigZag(reader.Varint(ulong.MaxValue)) : null;
        var batch = (code & KeyBlocks.OfBatch) != 0 ? reader.Bytes().ToArray() : null;
        var result = (ResultCode)(code & ~(KeyBlocks.WithNumber | KeyBlocks.OfBatch));
        return new KeyRecord(name, digest, slot, result, version, number, dueMs) { Batch = batch };
    }

    // item = key:bytes (slot:u16 big-endian, idempotency key)  version  expiry:varint  value:bytes (digest:16 × u8  code:u8  text)
    // Format 1 has the keys in clear text and in sorted order, so their hashes are computed here. It lacks the lifetime that the client
    // requested, so the remaining lifetime chooses the lane.
    private KeyRecord ReadOfFormat1(ref EncodedReader<MalformedImageException> reader, out int lane)
    {
        var key = reader.Bytes().Span;
        var hasValidLength = key.Length > sizeof(ushort) && key.Length <= _lastKey.Length;
        reader.Require(hasValidLength && BinaryPrimitives.ReadUInt16BigEndian(key) < Slot.Count, "an idempotency key is empty or too long");
        reader.Require(key.SequenceCompareTo(_lastKey.AsSpan(0, _lastKeyBytes)) > 0, "idempotency keys are out of order");
        key.CopyTo(_lastKey);
        _lastKeyBytes = key.Length;
        var version = reader.Version();
        var dueMs = (long)reader.Varint(long.MaxValue);
        var value = reader.Bytes().Span;
        const int NumberAt = DigestBytesOfFormat1 + 1; // after the digest and the result code
        long number = 0;
        var hasNumber = value.Length > NumberAt;
        var hasValidNumber = !hasNumber || IntegerText.TryParse(value[NumberAt..], out number);
        reader.Require(value.Length >= NumberAt && hasValidNumber, "an idempotency key cannot have been recorded");
        var slot = new Slot(BinaryPrimitives.ReadUInt16BigEndian(key));
        lane = KeyLane.For(Math.Max(1, dueMs - logTimeMs));
        return new KeyRecord(
            Digest128.OfKey(slot, key[sizeof(ushort)..]),
            BinaryPrimitives.ReadUInt64LittleEndian(value),
            slot,
            (ResultCode)value[DigestBytesOfFormat1],
            version,
            hasNumber ? number : null,
            dueMs);
    }
}
