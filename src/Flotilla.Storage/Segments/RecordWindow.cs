using System.Buffers;
using Flotilla.Machines.Disk;

namespace Flotilla.Storage.Segments;

/// <summary>Reads a file sequentially through a buffer. Holds one chunk in memory, or the longest range that was requested.</summary>
internal sealed class RecordWindow : IDisposable
{
    private IDiskFile _file;
    private byte[] _chunk;
    private long _chunkOffset;
    private int _filledBytes;

    /// <summary>A window over a file.</summary>
    /// <param name="file">The file.</param>
    /// <param name="chunkBytes">The number of bytes that are read at once.</param>
    public RecordWindow(IDiskFile file, int chunkBytes = 64 << 10)
    {
        _file = file;
        _chunk = ArrayPool<byte>.Shared.Rent(chunkBytes);
    }

    /// <summary>Switches to another file.</summary>
    public void Use(IDiskFile file)
    {
        _file = file;
        _filledBytes = 0;
    }

    /// <summary>Returns the bytes at an offset, valid until the next call. There are fewer only at the end of the file.</summary>
    public ReadOnlySpan<byte> Read(long offset, int bytes)
    {
        var isInChunk = offset >= _chunkOffset && offset + bytes <= _chunkOffset + _filledBytes;
        if (!isInChunk)
        {
            if (bytes > _chunk.Length)
            {
                ArrayPool<byte>.Shared.Return(_chunk);
                _chunk = ArrayPool<byte>.Shared.Rent(bytes);
            }

            _chunkOffset = offset;
            _filledBytes = _file.Read(offset, _chunk);
        }

        var offsetInChunk = (int)(offset - _chunkOffset);
        return _chunk.AsSpan(offsetInChunk, Math.Min(bytes, _filledBytes - offsetInChunk));
    }

    /// <summary>Returns the buffer to the pool. Call it only once.</summary>
    public void Dispose() => ArrayPool<byte>.Shared.Return(_chunk);
}
