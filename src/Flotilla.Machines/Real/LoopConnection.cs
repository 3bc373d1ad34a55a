using System.Buffers;
using System.IO.Pipelines;
using Flotilla.Machines.Connections;
using Flotilla.Machines.Sockets;
using Microsoft.AspNetCore.Connections;
using Microsoft.AspNetCore.Http.Features;

namespace Flotilla.Machines.Real;

/// <summary>
/// A connection of Kestrel whose socket belongs to an <see cref="EventLoop"/>. The loop receives and decrypts, and Kestrel handles the
/// requests on the thread pool. Nothing is received or sent before <see cref="Begin"/>.
/// </summary>
internal sealed class LoopConnection : ConnectionContext
{
    private const int SmallBufferBytes = 4 << 10;
    private const int LargeBufferBytes = 64 << 10;

    /// <summary>A client that does not read can hold this much output before a flush waits, and so before any limit counts it.</summary>
    private const int UnnoticedOutputBytes = 32 << 10;

    private static readonly PipeOptions ReceiveOptions = Options(PipeScheduler.ThreadPool, 1 << 20);
    private static readonly PipeOptions ImmediateSendOptions = Options(PipeScheduler.Inline, UnnoticedOutputBytes);
    private static readonly PipeOptions CoalescedSendOptions = Options(PipeScheduler.ThreadPool, 64 << 10);
    private static long _lastId;

    private readonly CancellationTokenSource _closed = new();
    private readonly Pipe _received = new(ReceiveOptions);
    private readonly Pipe _toSend;
    private Task _receiveAndSend = Task.CompletedTask;
    private ConnectionAbortedException? _abortReason;

    /// <param name="accepted">The socket.</param>
    /// <param name="loop">The event loop that serves the socket.</param>
    /// <param name="isShared">Whether many requests share the connection, as in HTTP/2. Flushes are then coalesced into one send.</param>
    public LoopConnection(TcpSocket accepted, EventLoop loop, bool isShared)
    {
        LocalEndPoint = accepted.Local;
        RemoteEndPoint = accepted.Remote;
        ConnectionClosed = _closed.Token;
        _toSend = new Pipe(isShared ? CoalescedSendOptions : ImmediateSendOptions);
        Transport = new Pipes(_received.Reader, _toSend.Writer);
        Socket = loop.Add(accepted);
    }

    /// <summary>The socket, for a handshake before <see cref="Begin"/>.</summary>
    public LoopSocket Socket { get; }

    /// <inheritdoc cref="HttpPort.CountUnsent"/>
    public CountUnsent? CountUnsent { get; init; }

    /// <inheritdoc/>
    public override string ConnectionId { get; set; } = $"{Interlocked.Increment(ref _lastId)}";

    /// <inheritdoc/>
    public override IFeatureCollection Features { get; } = new FeatureCollection();

    /// <inheritdoc/>
    public override IDictionary<object, object?> Items { get; set; } = new ConnectionItems();

    /// <inheritdoc/>
    public override IDuplexPipe Transport { get; set; }

    /// <summary>Begins to receive and send.</summary>
    /// <param name="stream">The socket, or TLS over it.</param>
    public void Begin(Stream stream) => _receiveAndSend = Task.WhenAll(ReceiveAsync(stream), SendAsync(stream));

    /// <inheritdoc/>
    public override void Abort(ConnectionAbortedException abortReason) => AbortOnce(abortReason, Socket.Reset);

    /// <summary>Sends the buffered output, and closes the socket.</summary>
    public override async ValueTask DisposeAsync()
    {
        await _received.Reader.CompleteAsync();
        await _toSend.Writer.CompleteAsync();
        await _receiveAndSend.ConfigureAwait(ConfigureAwaitOptions.ForceYielding);
        await Socket.DisposeAsync();
        await _closed.CancelAsync();
        await base.DisposeAsync();
    }

    private static PipeOptions Options(PipeScheduler reader, int maxBytes) => new(
        readerScheduler: reader, pauseWriterThreshold: maxBytes, resumeWriterThreshold: maxBytes / 2, useSynchronizationContext: false);

    private void AbortStalled() => Abort(new ConnectionAbortedException("The client does not read, and its memory is needed."));

    private void AbortOnce(ConnectionAbortedException reason, Action close)
    {
        if (Interlocked.CompareExchange(ref _abortReason, reason, null) is null)
        {
            close();
            _toSend.Reader.CancelPendingRead();
            _received.Writer.CancelPendingFlush();
        }
    }

    private async Task ReceiveAsync(Stream stream)
    {
        var toKestrel = _received.Writer;
        Exception? cause = null;
        try
        {
            var bufferBytes = SmallBufferBytes;
            while (true)
            {
                // The empty read waits for bytes, so that an idle connection holds no buffer.
                _ = await stream.ReadAsync(Memory<byte>.Empty, CancellationToken.None);

                // The pipe rounds a request up to a power of two. So asking for just over half gives a buffer of the wanted size, and
                // lets the pipe reuse that buffer until it is half full.
                var buffer = toKestrel.GetMemory((bufferBytes / 2) + 1);
                var count = await stream.ReadAsync(buffer, CancellationToken.None);
                toKestrel.Advance(count);
                bufferBytes = count >= SmallBufferBytes ? LargeBufferBytes : SmallBufferBytes; // After a long read, expect more.
                var flushed = await toKestrel.FlushAsync(CancellationToken.None);
                if (count == 0 || flushed.IsCompleted || flushed.IsCanceled)
                {
                    break;
                }
            }
        }
        catch (Exception e)
        {
            cause = new ConnectionResetException(e.Message, e);
        }

        await toKestrel.CompleteAsync(Volatile.Read(ref _abortReason) ?? cause);
        await _closed.CancelAsync();
    }

    private async Task SendAsync(Stream stream)
    {
        var fromKestrel = _toSend.Reader;
        try
        {
            var isLast = false;
            while (!isLast)
            {
                var read = await fromKestrel.ReadAsync(CancellationToken.None);
                var unsent = read.Buffer;
                while (!unsent.IsEmpty)
                {
                    // Each write is a system call, so short segments of the pipe are first copied into one buffer.
                    // That buffer is no larger than needed, because a client that does not read keeps it.
                    var needsNoCopy = unsent.IsSingleSegment || unsent.First.Length >= LargeBufferBytes;
                    using var joined = needsNoCopy ? null : MemoryPool<byte>.Shared.Rent((int)Math.Min(unsent.Length, LargeBufferBytes));
                    var chunk = joined is null ? unsent.First : Join(unsent, joined.Memory);
                    var sending = stream.WriteAsync(chunk, CancellationToken.None);
                    using var counted = sending.IsCompleted ? null : CountUnsent?.Invoke(AbortStalled);
                    await sending;
                    unsent = unsent.Slice(chunk.Length);
                }

                fromKestrel.AdvanceTo(read.Buffer.End);
                isLast = read.IsCompleted || read.IsCanceled;
            }
        }
        catch (Exception)
        {
            // The client is gone. ReceiveAsync notices that too, and tells Kestrel.
        }

        AbortOnce(new ConnectionAbortedException("The connection was closed."), Socket.Abort);
        await fromKestrel.CompleteAsync();
    }

    // Copies as much of the segments as fits into the space, and returns the filled part.
    private static Memory<byte> Join(ReadOnlySequence<byte> segments, Memory<byte> space)
    {
        var length = (int)Math.Min(segments.Length, space.Length);
        segments.Slice(0, length).CopyTo(space.Span);
        return space[..length];
    }

    private sealed record Pipes(PipeReader Input, PipeWriter Output) : IDuplexPipe;
}
