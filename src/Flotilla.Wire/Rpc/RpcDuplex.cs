using System.Buffers;
using System.IO.Pipelines;
using System.Runtime.CompilerServices;
using Flotilla.Machines.Connections;
using Flotilla.Machines.Sockets;
using Google.Protobuf;

namespace Flotilla.Wire.Rpc;

/// <summary>
/// One end of a bidirectional stream. Messages are buffered until <see cref="FlushAsync"/>, so that a batch costs one flush.
/// Reading returns the received buffers without a copy. One thread may write and flush while another one reads.
/// <see cref="Abort"/> and <see cref="CompleteAsync"/> may be called from any thread.
/// </summary>
public sealed class RpcDuplex : IAsyncDisposable
{
    private readonly PipeWriter _output;
    private readonly RpcMessageReader _reader;
    private readonly RpcDuplexEnd _end;
    private readonly int _maxMessageBytes;
    private int _completed;

    internal RpcDuplex(PipeReader input, PipeWriter output, RpcDuplexEnd end, int maxMessageBytes)
    {
        _output = output;
        _reader = new RpcMessageReader(input, maxMessageBytes, end.Target);
        _end = end;
        _maxMessageBytes = maxMessageBytes;
    }

    /// <summary>The address of the other end.</summary>
    public string Target => _end.Target;

    /// <summary>
    /// Cancelled when the stream has ended, for a writer that waits for work. At the accepting end this is as soon as the
    /// connection or stream is closed. At the dialling end it is when <see cref="WaitToReadAsync"/> reaches the end, or at
    /// <see cref="Abort"/>.
    /// </summary>
    public CancellationToken Closed => _end.Closed;

    /// <summary>How the connection is secured, and whom the other end's certificate names.</summary>
    public ConnectionSecurity Security => _end.Security;

    /// <summary>Bytes written since the last flush.</summary>
    public long UnflushedBytes { get; private set; }

    /// <summary>
    /// How the other end finished the call. Only valid at the dialling end, once <see cref="WaitToReadAsync"/> has returned false.
    /// </summary>
    public RpcStatus Status => _end.Status;

    /// <summary>Adds a message to the next flush.</summary>
    /// <exception cref="ArgumentException">The message is over the limit: the other end would close the stream.</exception>
    public void Write(IMessage message)
    {
        var bytes = RpcFraming.Write(_output, message);
        UnflushedBytes += bytes;
        if (bytes - RpcFraming.PrefixBytes > _maxMessageBytes)
        {
            Abort();
            throw new ArgumentException($"a message of {bytes} bytes is over the limit of {_maxMessageBytes}", nameof(message));
        }
    }

    /// <summary>
    /// Sends the written messages; waits while the other end's window is full. After a cancelled flush it is unknown what was
    /// sent: abort the stream.
    /// </summary>
    /// <exception cref="RpcException">The stream has ended.</exception>
    /// <exception cref="OperationCanceledException"><paramref name="cancellation"/> was cancelled.</exception>
    public async ValueTask FlushAsync(CancellationToken cancellation = default)
    {
        UnflushedBytes = 0;
        FlushResult result;
        try
        {
            result = await _output.FlushAsync(cancellation);
        }
        catch (Exception e) when (e is not RpcException && RpcException.IsTransport(e) && !cancellation.IsCancellationRequested)
        {
            throw RpcException.FromTransport(e, Target);
        }

        if (result.IsCompleted || Closed.IsCancellationRequested)
        {
            throw new RpcException(RpcFailure.Closed, new RpcStatus(RpcCode.Unavailable, $"the stream with {Target} is over"));
        }
    }

    /// <summary>
    /// Waits for messages. False: the other end has finished its direction cleanly. At the dialling end <see cref="Status"/> then
    /// says how the call ended.
    /// </summary>
    /// <exception cref="RpcException">The stream was closed, or the other end broke the protocol; see
    /// <see cref="RpcException.Failure"/>.</exception>
    /// <exception cref="OperationCanceledException"><paramref name="cancellation"/> was cancelled.</exception>
    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    public async ValueTask<bool> WaitToReadAsync(CancellationToken cancellation = default)
    {
        try
        {
            if (await _reader.WaitAsync(cancellation))
            {
                return true;
            }
        }
        catch (RpcException)
        {
            _end.Abort();
            throw;
        }

        _end.ReadToEnd();
        return false;
    }

    /// <summary>
    /// Takes the next message that has arrived completely. Its memory is valid until the next <see cref="WaitToReadAsync"/>.
    /// </summary>
    public bool TryRead(out ReadOnlySequence<byte> message)
    {
        if (!_reader.TryRead(out message))
        {
            return false;
        }

        _end.Took(RpcFraming.PrefixBytes + message.Length);
        return true;
    }

    /// <summary>
    /// Sends the written messages and finishes this direction cleanly; the other direction stays open. Only for the dialling end.
    /// The accepting end finishes when its handler returns.
    /// </summary>
    public async ValueTask CompleteAsync(CancellationToken cancellation = default)
    {
        if (Interlocked.Exchange(ref _completed, 1) == 0)
        {
            if (UnflushedBytes > 0)
            {
                await FlushAsync(cancellation);
            }

            await _end.CompleteWritingAsync();
        }
    }

    /// <summary>Gives the stream to another event loop, after its next read. Does nothing if Kestrel serves the stream.</summary>
    public void MoveTo(EventLoop loop) => _end.MoveTo(loop);

    /// <summary>Closes the stream at once. The other end sees a closed stream.</summary>
    public void Abort() => _end.Abort();

    /// <summary>Closes the stream if it is still open, and releases its connection.</summary>
    public ValueTask DisposeAsync() => _end.DisposeAsync();
}

/// <summary>The parts of a stream that differ between its two ends.</summary>
internal abstract class RpcDuplexEnd : IAsyncDisposable
{
    public abstract string Target { get; }

    public abstract CancellationToken Closed { get; }

    public abstract RpcStatus Status { get; }

    public abstract ConnectionSecurity Security { get; }

    public abstract ValueTask CompleteWritingAsync();

    /// <summary>This many bytes were read, so the other end may send as many more.</summary>
    public virtual void Took(long bytes)
    {
    }

    /// <inheritdoc cref="RpcDuplex.MoveTo"/>
    public virtual void MoveTo(EventLoop loop)
    {
    }

    /// <summary>Notifies this end that the other end has finished sending, and that all its messages were read.</summary>
    public abstract void ReadToEnd();

    public abstract void Abort();

    public abstract ValueTask DisposeAsync();
}
