namespace Flotilla.Cli.Backup.Stores;

/// <summary>Reads a part of a file in large pieces, since each may be a request to an object store.</summary>
internal sealed class RangeStream(IStoredFile file, long offset, long end) : Stream
{
    private readonly byte[] _buffer = new byte[Math.Min(end - offset, 4 << 20)];
    private Memory<byte> _unread;
    private long _next = offset;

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
        if (_unread.IsEmpty && _next < end)
        {
            _unread = _buffer.AsMemory(0, (int)Math.Min(_buffer.Length, end - _next));
            await file.ReadAsync(_next, _unread, cancellationToken);
            _next += _unread.Length;
        }

        var count = Math.Min(buffer.Length, _unread.Length);
        _unread[..count].CopyTo(buffer);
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
}
