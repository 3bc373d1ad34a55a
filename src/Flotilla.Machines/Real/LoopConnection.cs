using System.Buffers;
using System.IO.Pipelines;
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
    private const int ShortBytes = 4 << 10;
    private const int LongBytes = 64 << 10;

    private static readonly PipeOptions Received = Options(PipeScheduler.ThreadPool, 1 << 20);
    private static readonly PipeOptions SentAtOnce = Options(PipeScheduler.Inline, 64 << 10);
    private static readonly PipeOptions SentTogether = Options(PipeScheduler.ThreadPool, 64 << 10);
    private static long _lastId;

    private readonly CancellationTokenSource _closed = new();
    private readonly Pipe _received = new(Received);
    private readonly Pipe _toSend;
    private Task _pumps = Task.CompletedTask;
    private ConnectionAbortedException? _aborted;

    /// <param name="accepted">The socket.</param>
    /// <param name="loop">The event loop that serves the socket.</param>
    /// <param name="isShared">Whether many requests share the connection, as in HTTP/2. Flushes are then coalesced into one send.</param>
    public LoopConnection(TcpSocket accepted, EventLoop loop, bool isShared)
    {
        (LocalEndPoint, RemoteEndPoint, ConnectionClosed) = (accepted.Local, accepted.Remote, _closed.Token);
        _toSend = new Pipe(isShared ? SentTogether : SentAtOnce);
        Transport = new Pipes(_received.Reader, _toSend.Writer);
        Socket = loop.Add(accepted);
    }

    /// <summary>The socket, for a handshake before <see cref="Begin"/>.</summary>
    public LoopSocket Socket { get; }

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
    public void Begin(Stream stream) => _pumps = Task.WhenAll(ReceiveAsync(stream), SendAsync(stream));

    /// <inheritdoc/>
    public override void Abort(ConnectionAbortedException abortReason) => End(abortReason, Socket.Reset);

    /// <summary>Sends the buffered output, and closes the socket.</summary>
    public override async ValueTask DisposeAsync()
    {
        await _received.Reader.CompleteAsync();
        await _toSend.Writer.CompleteAsync();
        await _pumps.ConfigureAwait(ConfigureAwaitOptions.ForceYielding);
        await Socket.DisposeAsync();
        await _closed.CancelAsync();
        await base.DisposeAsync();
    }

    private static PipeOptions Options(PipeScheduler reader, int mostBytes) => new(
        readerScheduler: reader, pauseWriterThreshold: mostBytes, resumeWriterThreshold: mostBytes / 2, useSynchronizationContext: false);

    private void End(ConnectionAbortedException reason, Action close)
    {
        if (Interlocked.CompareExchange(ref _aborted, reason, null) is null)
        {
            close();
            _toSend.Reader.CancelPendingRead();
            _received.Writer.CancelPendingFlush();
        }
    }

    private async Task ReceiveAsync(Stream stream)
    {
        var (to, cause) = (_received.Writer, default(Exception));
        try
        {
            var wanted = ShortBytes;
            while (true)
            {
                // The empty read waits for bytes, so that an idle connection holds no buffer. The pipe rounds a request up to a power
                // of two, so asking for just over half gives a buffer of the wanted size, which is reused until it is half full.
                _ = await stream.ReadAsync(Memory<byte>.Empty, CancellationToken.None);
                var count = await stream.ReadAsync(to.GetMemory((wanted / 2) + 1), CancellationToken.None);
                to.Advance(count);
                wanted = count >= ShortBytes ? LongBytes : ShortBytes;
                var flushed = await to.FlushAsync(CancellationToken.None);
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

        await to.CompleteAsync(Volatile.Read(ref _aborted) ?? cause);
        await _closed.CancelAsync();
    }

    private async Task SendAsync(Stream stream)
    {
        var from = _toSend.Reader;
        try
        {
            for (var isLast = false; !isLast;)
            {
                var read = await from.ReadAsync(CancellationToken.None);
                for (var rest = read.Buffer; !rest.IsEmpty;)
                {
                    // Short parts are joined, since each write is a system call.
                    var isWhole = rest.IsSingleSegment || rest.First.Length >= LongBytes;
                    using var joined = isWhole ? null : MemoryPool<byte>.Shared.Rent(LongBytes);
                    var part = joined is null ? rest.First : Join(rest, joined.Memory);
                    await stream.WriteAsync(part, CancellationToken.None);
                    rest = rest.Slice(part.Length);
                }

                from.AdvanceTo(read.Buffer.End);
                isLast = read.IsCompleted || read.IsCanceled;
            }
        }
        catch (Exception)
        {
            // The client is gone. The other task tells Kestrel.
        }

        End(new ConnectionAbortedException("The connection was closed."), Socket.Abort);
        await from.CompleteAsync();
    }

    private static Memory<byte> Join(ReadOnlySequence<byte> parts, Memory<byte> space)
    {
        var length = (int)Math.Min(parts.Length, space.Length);
        parts.Slice(0, length).CopyTo(space.Span);
        return space[..length];
    }

    private sealed record Pipes(PipeReader Input, PipeWriter Output) : IDuplexPipe;
}
