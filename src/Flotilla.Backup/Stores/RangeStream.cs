namespace Flotilla.Backup.Stores;

/// <summary>Reads a range of a file in large chunks, because each read may be a request to an object store.</summary>
internal sealed class RangeStream(IStoredFile file, long offset, long end) : Stream
{
    private const int MaxChunkBytes = 4 << 20;
    private const int LeastChunkBytes = 512 << 10;

    private readonly Queue<(ArraySegment<byte> Chunk, Task Reading)> _requested = new();
    private readonly CancellationTokenSource _closed = new();
    private ArraySegment<byte> _unread;
    private long _nextChunkOffset = offset;

    /// <summary>Whether later chunks are prefetched, as far as the file allows. Disposing the stream cancels these reads.</summary>
    public bool ReadsAhead { get; init; }

    /// <summary>The number of streams that read this file at the same time. To bound the memory, more streams use smaller chunks.</summary>
    public int Together { get; init; } = 1;

    /// <inheritdoc/>
    public override bool CanRead => true;

    /// <inheritdoc/>
    public override bool CanSeek => false;

    /// <inheritdoc/>
    public override bool CanWrite => false;

    /// <inheritdoc/>
    public override long Length => throw new NotSupportedException();

    /// <inheritdoc/>
    public override long Position { get => throw new NotSupportedException(); set => throw new NotSupportedException(); }

    /// <inheritdoc/>
    public override async ValueTask<int> ReadAsync(Memory<byte> buffer, CancellationToken cancellationToken = default)
    {
        if (_unread.Count == 0)
        {
            RequestChunks(cancellationToken);
            if (!_requested.TryDequeue(out var next))
            {
                return 0;
            }

            await next.Reading;
            _unread = next.Chunk;
        }

        var count = Math.Min(buffer.Length, _unread.Count);
        _unread.AsSpan(0, count).CopyTo(buffer.Span);
        _unread = _unread[count..];
        return count;
    }

    /// <inheritdoc/>
    public override int Read(byte[] buffer, int offset, int count) => throw new NotSupportedException();

    /// <inheritdoc/>
    public override void Flush()
    {
    }

    /// <inheritdoc/>
    public override long Seek(long offset, SeekOrigin origin) => throw new NotSupportedException();

    /// <inheritdoc/>
    public override void SetLength(long value) => throw new NotSupportedException();

    /// <inheritdoc/>
    public override void Write(byte[] buffer, int offset, int count) => throw new NotSupportedException();

    /// <inheritdoc/>
    protected override void Dispose(bool disposing)
    {
        if (disposing && !_closed.IsCancellationRequested)
        {
            _closed.Cancel();
            _closed.Dispose();
        }

        base.Dispose(disposing);
    }

    private void RequestChunks(CancellationToken stop)
    {
        // The first new chunk reuses the buffer of the chunk that has just been consumed.
        var reusableBuffer = _unread.Array;
        var maxRequests = ReadsAhead ? file.MaxReads : 1;
        var chunkBytes = Math.Max(LeastChunkBytes, MaxChunkBytes / Together);
        while (_nextChunkOffset < end && _requested.Count < maxRequests)
        {
            var length = (int)Math.Min(chunkBytes, end - _nextChunkOffset);
            var chunk = new ArraySegment<byte>(reusableBuffer ?? new byte[length], 0, length);
            _requested.Enqueue((chunk, ReadChunkAsync(_nextChunkOffset, chunk, stop)));
            _nextChunkOffset += length;
            reusableBuffer = null;
        }
    }

    private async Task ReadChunkAsync(long at, Memory<byte> chunk, CancellationToken stop)
    {
        using var cancel = CancellationTokenSource.CreateLinkedTokenSource(stop, _closed.Token);
        await file.ReadAsync(at, chunk, cancel.Token);
    }
}
