namespace Flotilla.Contracts;

/// <summary>
/// A stream for a response of unknown length. A read fails if nothing arrives in time, because the peer may have crashed or stalled without
/// closing the connection. For one reader at a time.
/// </summary>
/// <param name="from">The response's stream, which is disposed together with this one.</param>
/// <param name="timeout">How long one read may wait.</param>
/// <param name="time">The clock; null for this machine's.</param>
internal sealed class ReadTimeoutStream(Stream from, TimeSpan timeout, TimeProvider? time = null) : Stream
{
    private volatile bool _isDisposed;

    /// <inheritdoc/>
    public override bool CanRead => true;

    /// <inheritdoc/>
    public override bool CanSeek => false;

    /// <inheritdoc/>
    public override bool CanWrite => false;

    /// <inheritdoc/>
    public override long Length => throw new NotSupportedException();

    /// <inheritdoc/>
    public override long Position
    {
        get => throw new NotSupportedException();
        set => throw new NotSupportedException();
    }

    /// <inheritdoc/>
    /// <exception cref="IOException">Nothing has arrived in time, or the connection broke.</exception>
    public override async ValueTask<int> ReadAsync(Memory<byte> buffer, CancellationToken cancellationToken = default)
    {
        using var deadline = new TimeLimit(timeout, time ?? TimeProvider.System, cancellationToken);
        try
        {
            return await from.ReadAsync(buffer, deadline.Token).ConfigureAwait(false);
        }
        catch (Exception e) when (e is OperationCanceledException || (e is ObjectDisposedException && !_isDisposed))
        {
            // Both exceptions mean a timeout, unless the caller has cancelled. A timeout closes the connection. After a pause of the
            // process, the timeout may fire while a read still succeeds, and then it is the next read that finds the connection disposed.
            cancellationToken.ThrowIfCancellationRequested();
            throw new IOException(FormattableString.Invariant($"nothing arrived for {timeout.TotalSeconds:0.###} s"), e);
        }
    }

    /// <inheritdoc/>
    public override Task<int> ReadAsync(byte[] buffer, int offset, int count, CancellationToken cancellationToken) =>
        ReadAsync(buffer.AsMemory(offset, count), cancellationToken).AsTask();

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
        if (disposing)
        {
            _isDisposed = true;
            from.Dispose();
        }

        base.Dispose(disposing);
    }
}
