using System.Buffers.Binary;
using System.IO.Compression;
using Flotilla.Shards.Hosting;
using Flotilla.Wire.Backups;

namespace Flotilla.Backup.Format;

/// <summary>Reads the items of one section of a backup file, and decompresses its chunks (see <see cref="SectionWriter"/>).</summary>
internal sealed class SectionReader(BackupFrameReader frames)
{
    /// <summary>A longer item counts as damage, so that a corrupted length can't exhaust the memory.</summary>
    public const int LongestItemBytes = 16 * ReplicaOptions.LongestValueBytes;

    private readonly byte[] _chunk = new byte[SectionWriter.ChunkBytes];
    private readonly byte[] _length = new byte[sizeof(int)];
    private Memory<byte> _unread;

    // The frame of the current chunk. It is kept so that an error can name its offset.
    private BackupFrame _frame;

    /// <summary>The next item, or null at the end.</summary>
    /// <exception cref="BackupDamagedException">The section is damaged.</exception>
    public ValueTask<byte[]?> ReadAsync(CancellationToken stop) =>
        TakeFromCurrentChunk() is { } item ? new(item) : ReadAcrossChunksAsync(stop);

    /// <summary>Takes the next length-prefixed item if all of it is in the current chunk. Otherwise returns null.</summary>
    private byte[]? TakeFromCurrentChunk()
    {
        var unread = _unread.Span;
        if (!BinaryPrimitives.TryReadUInt32LittleEndian(unread, out var length) || length > unread.Length - sizeof(uint))
        {
            return null;
        }

        _unread = _unread[(sizeof(uint) + (int)length)..];
        return unread.Slice(sizeof(uint), (int)length).ToArray();
    }

    private async ValueTask<byte[]?> ReadAcrossChunksAsync(CancellationToken stop)
    {
        if (!await EnsureUnreadAsync(stop))
        {
            return null;
        }

        await FillAsync(_length, stop);
        var length = BinaryPrimitives.ReadUInt32LittleEndian(_length);
        _frame.Require(length <= LongestItemBytes, "an item is too long");
        var item = new byte[length];
        await FillAsync(item, stop);
        return item;
    }

    private async ValueTask FillAsync(Memory<byte> into, CancellationToken stop)
    {
        while (!into.IsEmpty)
        {
            _frame.Require(await EnsureUnreadAsync(stop), "an item has no end");
            var count = Math.Min(into.Length, _unread.Length);
            _unread[..count].CopyTo(into);
            into = into[count..];
            _unread = _unread[count..];
        }
    }

    /// <summary>Decompresses the next chunk if the current one is used up. Returns false at the end of the section.</summary>
    private async ValueTask<bool> EnsureUnreadAsync(CancellationToken stop)
    {
        if (_unread.IsEmpty && await frames.ReadAsync(stop) is { } frame)
        {
            frame.Require(frame.Kind == BackupFrameKind.Chunk, "a chunk should follow");
            frame.Require(BrotliDecoder.TryDecompress(frame.Content.Span, _chunk, out var length) && length > 0, "a chunk is malformed");
            _frame = frame;
            _unread = _chunk.AsMemory(0, length);
        }

        return !_unread.IsEmpty;
    }
}
