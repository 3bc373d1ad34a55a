using System.Buffers.Binary;
using Flotilla.Data;
using Flotilla.Primitives;
using Flotilla.Shards.Requests;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.Image;

/// <summary>
/// Writes a shard's records into the blocks of a snapshot (<see cref="ImageFormat"/>), in key order, as many as fit into each block. A
/// record that is larger than a block is split into fragments. <c>shiftMs</c> is added to all expiry times.
/// </summary>
/// <remarks><code>
/// record      = key:bytes  version  expiry:varint (ms; 0 = never)  value:bytes
/// LargeRecord = key:bytes  version  expiry:varint  value's length:varint  and as much of the value as fits
/// Fragment    = as much of the rest as fits
/// </code></remarks>
internal sealed class RecordBlocks(IRecordView view, long shiftMs)
{
    private byte[] _nextKey = []; // the key at which the next block begins
    private bool _isDone;
    private ReadOnlyMemory<byte> _restOfValue; // the bytes of the current large value that are not written yet

    /// <inheritdoc cref="ImageWriter.RecordBlockBytes"/>
    public int EnoughBytes { get; set; } = ImageWriter.MaxBlockBytes;

    /// <inheritdoc cref="ImageWriter.Fingerprint"/>
    public RecordFingerprint? Fingerprint { get; set; }

    /// <inheritdoc cref="ImageWriter.ScannedBytes"/>
    public int ScannedBytes { get; private set; }

    /// <summary>
    /// Writes the kind and content of the next block after <paramref name="at"/>. Returns the end position, or 0 if there is no block.
    /// </summary>
    public int Write(Memory<byte> block, int at)
    {
        ScannedBytes = 0;
        if (!_restOfValue.IsEmpty)
        {
            block.Span[at] = (byte)BlockKind.Fragment;
            return WriteFragment(block.Span, at + 1);
        }

        if (_isDone)
        {
            return 0;
        }

        block.Span[at] = (byte)BlockKind.Records;
        var writer = new BlockWriter(this, block, at + 1);
        view.Visit(_nextKey, ref writer);
        _isDone = writer.FirstUnwrittenKey is null;
        _nextKey = writer.FirstUnwrittenKey ?? [];
        var hasWrittenRecords = writer.At > at + 1;
        if (hasWrittenRecords)
        {
            return writer.At;
        }

        // Either no record is left, or the next record does not even fit into an empty block.
        return _isDone ? 0 : WriteLarge(block.Span, at);
    }

    private long Shifted(long expiresAtMs) => ShardTime.Shift(expiresAtMs, shiftMs);

    private int WriteLarge(Span<byte> to, int at)
    {
        if (!view.TryGet(_nextKey, out var record))
        {
            throw new InvalidOperationException("A record of a snapshot is there in a visit and not in a get.");
        }

        to[at] = (byte)BlockKind.LargeRecord;
        at = Encoded.WriteBytes(to, at + 1, record.Key.Span);
        at = VersionEncoding.Write(to, at, record.Version);
        at = Encoded.WriteVarint(to, at, (ulong)Shifted(record.ExpiresAtMs));
        at = Encoded.WriteVarint(to, at, (uint)record.Value.Length);
        _restOfValue = record.Value;
        _nextKey = [.. _nextKey, 0]; // the lowest key above this one
        return WriteFragment(to, at);
    }

    private int WriteFragment(Span<byte> to, int at)
    {
        var length = Math.Min(_restOfValue.Length, to.Length - at);
        _restOfValue.Span[..length].CopyTo(to[at..]);
        _restOfValue = _restOfValue[length..];
        return at + length;
    }

    private struct BlockWriter(RecordBlocks blocks, Memory<byte> block, int at) : IRecordVisitor
    {
        public int At { get; private set; } = at;

        /// <summary>The key that did not fit; null if all did.</summary>
        public byte[]? FirstUnwrittenKey { get; private set; }

        public bool Visit(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs)
        {
            expiresAtMs = blocks.Shifted(expiresAtMs);
            Span<byte> fingerprint = stackalloc byte[sizeof(ulong)];
            scoped var content = value;
            if (blocks.Fingerprint is { } fingerprintOf)
            {
                BinaryPrimitives.WriteUInt64LittleEndian(fingerprint, fingerprintOf(key, value, expiresAtMs));
                content = fingerprint;
            }

            var size = (long)Encoded.BytesSize(key.Length) + VersionEncoding.SizeOf(version)
                + Encoded.VarintSize((ulong)expiresAtMs) + Encoded.BytesSize(content.Length);
            var to = block.Span;
            if (size > to.Length - At || blocks.ScannedBytes >= blocks.EnoughBytes)
            {
                FirstUnwrittenKey = key.ToArray();
                return false;
            }

            var end = Encoded.WriteBytes(to, At, key);
            end = VersionEncoding.Write(to, end, version);
            end = Encoded.WriteVarint(to, end, (ulong)expiresAtMs);
            At = Encoded.WriteBytes(to, end, content);
            blocks.ScannedBytes += key.Length + value.Length;
            return true;
        }
    }
}
