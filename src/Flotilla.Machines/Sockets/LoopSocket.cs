using System.ComponentModel;
using System.Net.Sockets;
using System.Runtime.CompilerServices;
using System.Threading.Tasks.Sources;
using Flotilla.Machines.Connections;

namespace Flotilla.Machines.Sockets;

/// <summary>
/// A connection of an <see cref="EventLoop"/>. Each read waits for a pass of the loop, so a client that sends without a pause delays no
/// other. A read into an empty buffer only waits until bytes may be read. A write sends on the calling thread. One read and one write may
/// be under way at a time. They ignore cancellation tokens; use <see cref="Abort"/> to end them.
/// <para>A <i>pass</i> is one iteration of the loop. In each pass, a socket with new bytes gets one <i>turn</i>, in which its reader may
/// read a limited amount. The loop reports only changes of the socket (edge-triggered), not bytes that are still unread.</para>
/// </summary>
public sealed class LoopSocket : ConnectionStream
{
    /// <summary>
    /// A connection to another node may read this much in one turn. Each pass may end with a disk sync, so a long log entry should arrive
    /// in few passes.
    /// </summary>
    private const int NodeTurnBytes = 1 << 20;

    /// <summary>A client whose last read was no longer than this is <i>light</i>, and gets its turn before the other clients.</summary>
    private const int MaxLightReadBytes = 512;

    private readonly TcpSocket _socket;
    private readonly bool _isUrgent;
    private readonly Signal _readable;
    private readonly Signal _writable;
    private volatile EventLoop _loop;
    private int _bytesLeftInTurn; // While this is positive, the reader may read. Otherwise it waits for its next turn.
    private bool _isLight;
    private volatile bool _hasEnded; // No event will follow, so reads must not wait for one.
    private volatile bool _isAborted;
    private volatile bool _isWriteUnfinished;

    internal LoopSocket(EventLoop loop, TcpSocket socket, long number, bool isUrgent)
    {
        _loop = loop;
        _socket = socket;
        Number = number;
        _isUrgent = isUrgent;
        _readable = new Signal(this);
        _writable = new Signal(this);
    }

    /// <summary>The socket's number on its loop, starting at 1.</summary>
    public long Number { get; private set; }

    /// <summary>The loop that serves the socket.</summary>
    public EventLoop Loop => _loop;

    /// <summary>If true, waiting tasks continue on the thread pool instead of the loop. Set during a slow TLS handshake.</summary>
    public bool IsAside { get; set; }

    /// <summary>No more bytes will arrive. Some may still wait to be read. Any thread.</summary>
    public bool HasEnded => _hasEnded;

    /// <summary>The last read has filled its buffer, so more bytes may have arrived. Only for the reader.</summary>
    public bool MayHaveMore { get; private set; }

    private TurnPriority Priority => (_isUrgent, _isLight) switch
    {
        (true, _) => TurnPriority.Urgent,
        (_, true) => TurnPriority.Light,
        _ => TurnPriority.Normal,
    };

    /// <summary>Waits for the next byte, and leaves it to be read. Null if the connection has ended.</summary>
    /// <exception cref="IOException">The connection is broken.</exception>
    public async ValueTask<byte?> PeekAsync()
    {
        var first = new byte[1];
        return await ReceiveAsync(first, peeks: true, CancellationToken.None) == 0 ? null : first[0];
    }

    /// <inheritdoc/>
    /// <remarks>A read that is already waiting notices its cancellation only after <see cref="WakeReader"/>.</remarks>
    public override ValueTask<int> ReadAsync(Memory<byte> buffer, CancellationToken cancellationToken = default)
    {
        if (buffer.IsEmpty)
        {
            // Only wait until it is this reader's turn.
            return _bytesLeftInTurn > 0 ? default : new ValueTask<int>(_readable, 0);
        }

        var received = TryReceive(buffer.Span, peeks: false);
        return received is { } count ? new ValueTask<int>(count) : ReceiveAsync(buffer, peeks: false, cancellationToken);
    }

    /// <summary>Reads without waiting. Returns the count of bytes, 0 at the end, or null if the reader must wait for a turn.</summary>
    /// <exception cref="IOException">The connection is broken.</exception>
    public int? TryRead(Span<byte> buffer) => TryReceive(buffer, peeks: false);

    /// <summary>Ends the present or the next read into an empty buffer, even if no bytes have arrived. Any thread.</summary>
    public void WakeReader() => _readable.Set();

    /// <summary>
    /// If <see cref="MayHaveMore"/> is true, lets the reader read the given number of bytes in this pass. No read may be in progress.
    /// </summary>
    public void ExtendTurn(int bytes)
    {
        if (MayHaveMore)
        {
            _readable.Reset(); // Withdraws the request for another turn, since this turn goes on.
            _bytesLeftInTurn = bytes;
        }
    }

    /// <inheritdoc/>
    public override ValueTask WriteAsync(ReadOnlyMemory<byte> buffer, CancellationToken cancellationToken = default)
    {
        var sent = Send(buffer.Span);
        return sent == buffer.Length ? default : WriteRestAsync(buffer[sent..]);
    }

    /// <summary>Sends as many bytes as the system takes at once, and returns their number. That may be 0.</summary>
    /// <exception cref="IOException">The connection is broken.</exception>
    public int Send(ReadOnlySpan<byte> bytes)
    {
        var sent = _socket.Send(bytes, out var error);
        return WouldBlock(error) ? 0 : sent;
    }

    /// <summary>After <see cref="Send"/> has returned 0: waits until it is worth another try. The result is 0.</summary>
    public ValueTask<int> WaitForSpaceAsync() => new(_writable, 0);

    /// <summary>
    /// Gives the socket to another loop, on which its tasks continue after their next wait. No event is lost, because a loop first reports
    /// the present state of a new socket. No read, <see cref="Reset"/> or disposal may be in progress.
    /// </summary>
    /// <exception cref="IOException">The other loop can't monitor the socket, so the connection is unusable.</exception>
    public void MoveTo(EventLoop loop)
    {
        ArgumentNullException.ThrowIfNull(loop);
        _loop.Remove(_socket, this);
        _loop = loop;
        Number = loop.NextSocketNumber();
        try
        {
            loop.Adopt(_socket, this);
        }
        catch (Exception e) when (e is Win32Exception or ObjectDisposedException)
        {
            throw new IOException("The connection could not move to another event loop.", e);
        }
    }

    /// <summary>From now on reads return what has arrived, and then the end. Any thread.</summary>
    public void EndReading()
    {
        _hasEnded = true;
        _readable.Set();
    }

    /// <summary>Tells the other side that no more bytes follow. Reads go on.</summary>
    public void EndWriting() => _socket.Shutdown(SocketShutdown.Send);

    /// <summary>Aborts the connection: reads and writes fail, including pending ones. Any thread may call it.</summary>
    public void Abort()
    {
        _isAborted = true;
        _socket.Shutdown(SocketShutdown.Both);
        EndReading();
        _writable.Set();
    }

    /// <summary>
    /// As <see cref="Abort"/>, but drops unsent bytes and closes the socket. The other side gets an error, so it can't take a part of an
    /// answer for the whole. Any thread.
    /// </summary>
    public void Reset()
    {
        _isAborted = true;
        _loop.Remove(_socket, this);
        _socket.Close(resets: true);
        Abort();
    }

    /// <summary>Calls <see cref="Abort"/> after this many milliseconds, unless the result is disposed before.</summary>
    public IDisposable AbortAfter(int ms) => Machine.Current.After(TimeSpan.FromMilliseconds(ms), Abort);

    /// <summary>Gives a turn to the tasks that wait for these events. Only for the loop.</summary>
    public void Notice(SocketEvents events)
    {
        if ((events & SocketEvents.Ended) != SocketEvents.None)
        {
            _hasEnded = true;
        }

        if ((events & (SocketEvents.Writable | SocketEvents.Ended)) != SocketEvents.None)
        {
            _writable.Set();
        }

        if ((events & (SocketEvents.Readable | SocketEvents.Ended)) != SocketEvents.None)
        {
            _readable.Set();
        }
    }

    /// <inheritdoc/>
    protected override void Dispose(bool disposing)
    {
        Abort();
        _loop.Remove(_socket, this);

        // After a normal close, the kernel would keep trying to deliver the beginning of that write to a peer that does not read.
        _socket.Close(resets: _isWriteUnfinished);
        base.Dispose(disposing);
    }

    private async ValueTask WriteRestAsync(ReadOnlyMemory<byte> unsent)
    {
        _isWriteUnfinished = true;
        while (!unsent.IsEmpty)
        {
            var sent = Send(unsent.Span);
            unsent = unsent[sent..];
            if (sent == 0)
            {
                _ = await WaitForSpaceAsync();
            }
        }

        _isWriteUnfinished = false;
    }

    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    private async ValueTask<int> ReceiveAsync(Memory<byte> buffer, bool peeks, CancellationToken cancellation)
    {
        while (true)
        {
            cancellation.ThrowIfCancellationRequested();
            _ = await ReadAsync(Memory<byte>.Empty, CancellationToken.None);
            if (TryReceive(buffer.Span, peeks) is { } count)
            {
                return count;
            }
        }
    }

    /// <summary>Reads without waiting. Returns the count of bytes, 0 at the end, or null if the reader must wait for a turn.</summary>
    private int? TryReceive(Span<byte> buffer, bool peeks)
    {
        if (_bytesLeftInTurn <= 0)
        {
            return null;
        }

        // Read the flag before the socket. If the end were noticed in between, bytes that arrived just before it could be missed.
        var hasEnded = _hasEnded;
        var count = _socket.Receive(buffer, peeks, out var error);
        if (count > 0)
        {
            _isLight = count <= MaxLightReadBytes;
        }

        // A read that did not fill the buffer has taken all bytes. The turn then ends without another system call, because new bytes
        // will bring an event. At the end of the stream no event will come, so the reader must go on.
        MayHaveMore = count == buffer.Length || hasEnded;
        _bytesLeftInTurn = MayHaveMore ? _bytesLeftInTurn - count : 0;
        if (MayHaveMore && _bytesLeftInTurn <= 0)
        {
            _readable.Set(); // The turn is used up, and unread bytes bring no event, so request the next turn here.
        }

        if (!WouldBlock(error))
        {
            return count;
        }

        return hasEnded ? 0 : null;
    }

    // Whether the call must be repeated later. Throws if it has failed, or if the connection was aborted.
    private bool WouldBlock(SocketError error) => (_isAborted ? SocketError.ConnectionAborted : error) switch
    {
        SocketError.Success => false,
        SocketError.WouldBlock => true,
        var other => throw new IOException("The connection is broken.", new SocketException((int)other)),
    };

    /// <summary>An auto-reset event for one task. A set without a waiter is kept for the next wait; several count as one.</summary>
    private sealed class Signal(LoopSocket socket) : IValueTaskSource<int>
    {
        private static readonly Action<object?> IsSet = static _ => { };

        private Action<object?>? _waiter; // Null, the continuation of the waiting task, or the marker IsSet.
        private object? _state;

        public void Set()
        {
            while (true)
            {
                var waiter = Volatile.Read(ref _waiter);
                if (ReferenceEquals(waiter, IsSet))
                {
                    return;
                }

                // Without a waiter, remember the signal. Otherwise take the waiter out, and resume it.
                var next = waiter is null ? IsSet : null;
                var found = Interlocked.CompareExchange(ref _waiter, next, waiter);
                if (!ReferenceEquals(found, waiter))
                {
                    continue; // Another thread has changed the field meanwhile.
                }

                if (waiter is not null)
                {
                    Continue(waiter);
                }

                return;
            }
        }

        public void Reset() => Interlocked.CompareExchange(ref _waiter, null, IsSet);

        // Always pending, even if the signal is set, so that the awaiting task is always queued for a turn.
        public ValueTaskSourceStatus GetStatus(short token) => ValueTaskSourceStatus.Pending;

        public void OnCompleted(Action<object?> continuation, object? state, short token, ValueTaskSourceOnCompletedFlags flags)
        {
            _state = state;
            if (Interlocked.CompareExchange(ref _waiter, continuation, null) is not null)
            {
                // The signal was already set, so consume it and resume the task.
                Volatile.Write(ref _waiter, null);
                Continue(continuation);
            }
        }

        public int GetResult(short token)
        {
            _state = null;
            if (this == socket._readable)
            {
                // The reader's turn begins. A client gets one byte, which permits exactly one read, of any size.
                socket._bytesLeftInTurn = socket._isUrgent ? NodeTurnBytes : 1;
            }

            return 0;
        }

        private void Continue(Action<object?> waiter) =>
            EventLoop.Continue(socket.IsAside ? null : socket._loop, new(waiter, _state, socket.Priority));
    }
}
