using System.Buffers;
using System.Buffers.Binary;
using Flotilla.Wire.Backups;

namespace Flotilla.Backup.Format;

/// <summary>Writes a section: length-prefixed items, split into chunks that are compressed separately.</summary>
/// <param name="id">The backup's ID. It seeds the checksums, so that a section from another file is rejected.</param>
/// <param name="write">Writes the frames.</param>
internal sealed class SectionWriter(ulong id, Func<ReadOnlyMemory<byte>, CancellationToken, ValueTask> write)
{
    /// <summary>The longest chunk before compression. If it can't be compressed, it still fits into a frame.</summary>
    public const int ChunkBytes = 255 << 10;

    private readonly ChunkEncoder _encoder = new();
    private readonly byte[] _chunk = new byte[ChunkBytes];
    private readonly byte[] _compressed = new byte[BackupFormat.MaxContentBytes];
    private readonly byte[] _length = new byte[sizeof(int)];
    private readonly ArrayBufferWriter<byte> _frame = new();
    private readonly BackupFrameWriter _frames = new((uint)id);
    private int _chunkLength;
    private long _sectionBytes;

    /// <summary>Adds an item.</summary>
    public async ValueTask AddAsync(ReadOnlyMemory<byte> item, CancellationToken stop)
    {
        BinaryPrimitives.WriteInt32LittleEndian(_length, item.Length);
        await AppendAsync(_length, stop);
        await AppendAsync(item, stop);
    }

    /// <summary>Flushes the buffered bytes, and begins the next section. Returns the length of the finished section.</summary>
    public async ValueTask<long> EndAsync(CancellationToken stop)
    {
        await FlushAsync(stop);
        var bytes = _sectionBytes;
        Reset();
        return bytes;
    }

    /// <summary>Discards the buffered bytes, and begins the next section.</summary>
    public void Reset()
    {
        _chunkLength = 0;
        _sectionBytes = 0;
        _frames.Checksum = (uint)id;
    }

    private async ValueTask AppendAsync(ReadOnlyMemory<byte> bytes, CancellationToken stop)
    {
        while (!bytes.IsEmpty)
        {
            var count = Math.Min(bytes.Length, ChunkBytes - _chunkLength);
            bytes[..count].CopyTo(_chunk.AsMemory(_chunkLength));
            bytes = bytes[count..];
            _chunkLength += count;
            if (_chunkLength == ChunkBytes)
            {
                await FlushAsync(stop);
            }
        }
    }

    private ValueTask FlushAsync(CancellationToken stop)
    {
        if (_chunkLength == 0)
        {
            return default;
        }

        var length = _encoder.Encode(_chunk.AsSpan(0, _chunkLength), _compressed);
        _frame.ResetWrittenCount();
        _frames.Write(_frame, BackupFrameKind.Chunk, _compressed.AsSpan(0, length));
        _chunkLength = 0;
        _sectionBytes += _frame.WrittenCount;
        return write(_frame.WrittenMemory, stop);
    }
}
