using System.Net.Sockets;
using System.Runtime.CompilerServices;
using System.Threading.Tasks.Sources;
using Flotilla.Wire.Connections;

namespace Flotilla.Wire.Sockets;

/// <summary>
/// A connection of a <see cref="SocketLoop"/>. Each read waits for a pass of the loop, so a client that sends without a pause delays no
/// other. A read into an empty buffer only waits. A write sends on the calling thread. One read and one write may be under way at a time;
/// they take no cancellation, but end with <see cref="Abort"/>.
/// </summary>
public sealed class LoopSocket : ConnectionStream
{
    private readonly SocketLoop _loop;
    private readonly Socket _socket;
    private readonly long _name;
    private readonly Signal _readable;
    private readonly Signal _writable;
    private bool _hasTurn; // The reader has waited, and not read since.
    private volatile bool _hasEnded; // No event will follow, so reads must not wait for one.
    private volatile bool _isAborted;

    internal LoopSocket(SocketLoop loop, Socket socket, long name)
    {
        socket.Blocking = false;
        (_loop, _socket, _name) = (loop, socket, name);
        (_readable, _writable) = (new Signal(this), new Signal(this));
    }

    /// <summary>Tasks continue on the thread pool instead of the loop, as a slow handshake should.</summary>
    public bool IsAside { get; set; }

    /// <summary>Waits for the next byte, and leaves it to be read. Null if the connection has ended.</summary>
    /// <exception cref="IOException">The connection is broken.</exception>
    public async ValueTask<byte?> PeekAsync()
    {
        var first = new byte[1];
        return await ReceiveAsync(first, SocketFlags.Peek) == 0 ? null : first[0];
    }

    /// <inheritdoc/>
    public override ValueTask<int> ReadAsync(Memory<byte> buffer, CancellationToken cancellationToken = default) =>
        ReceiveAsync(buffer, SocketFlags.None);

    /// <inheritdoc/>
    public override async ValueTask WriteAsync(ReadOnlyMemory<byte> buffer, CancellationToken cancellationToken = default)
    {
        while (!buffer.IsEmpty)
        {
            var sent = _socket.Send(buffer.Span, SocketFlags.None, out var error);
            if (WouldBlock(error))
            {
                await _writable.WaitAsync();
            }
            else
            {
                buffer = buffer[sent..];
            }
        }
    }

    /// <summary>From now on reads return what has arrived, and then the end. Any thread.</summary>
    public void EndReading()
    {
        _hasEnded = true;
        _readable.Set(here: false);
    }

    /// <summary>Tells the other side that no more bytes follow. Reads go on.</summary>
    public void EndWriting() => Shut(SocketShutdown.Send);

    /// <summary>Cuts the connection: reads and writes fail, also those that wait. Any thread.</summary>
    public void Abort()
    {
        _isAborted = true;
        Shut(SocketShutdown.Both);
        EndReading();
        _writable.Set(here: false);
    }

    /// <summary>Calls <see cref="Abort"/> after this many milliseconds, unless the result is disposed before.</summary>
    public IDisposable AbortAfter(int ms)
    {
        var timer = new GuardedTimer(Abort);
        timer.Change(ms, Timeout.Infinite);
        return timer;
    }

    /// <summary>Continues the tasks that wait for these events. Only for the loop.</summary>
    internal void Notice(SocketEvents events)
    {
        if ((events & SocketEvents.Ended) != SocketEvents.None)
        {
            _hasEnded = true;
        }

        if ((events & (SocketEvents.Writable | SocketEvents.Ended)) != SocketEvents.None)
        {
            _writable.Set(here: true);
        }

        if ((events & (SocketEvents.Readable | SocketEvents.Ended)) != SocketEvents.None)
        {
            _readable.Set(here: true);
        }
    }

    /// <inheritdoc/>
    protected override void Dispose(bool disposing)
    {
        Abort();
        _loop.Remove(_socket, _name);
        _socket.Dispose();
        base.Dispose(disposing);
    }

    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    private async ValueTask<int> ReceiveAsync(Memory<byte> buffer, SocketFlags flags)
    {
        while (true)
        {
            if (!_hasTurn)
            {
                await _readable.WaitAsync();
            }

            _hasTurn = buffer.IsEmpty;
            if (_hasTurn)
            {
                return 0;
            }

            // A short read has taken all bytes, so the next ones bring an event. This saves a call that would find nothing.
            var hasEnded = _hasEnded;
            var count = _socket.Receive(buffer.Span, flags, out var error);
            if (count == buffer.Length || hasEnded)
            {
                _readable.Set(here: false);
            }

            if (!WouldBlock(error))
            {
                return count;
            }

            if (hasEnded)
            {
                return 0;
            }
        }
    }

    private void Shut(SocketShutdown how)
    {
        try
        {
            _socket.Shutdown(how);
        }
        catch (Exception e) when (e is SocketException or ObjectDisposedException)
        {
            // It is closed already.
        }
    }

    private bool WouldBlock(SocketError error) => (_isAborted ? SocketError.ConnectionAborted : error) switch
    {
        SocketError.Success => false,
        SocketError.WouldBlock => true,
        var other => throw new IOException("The connection is broken.", new SocketException((int)other)),
    };

    /// <summary>Wakes one task, again and again. A set without a waiter is kept for the next wait; several count as one.</summary>
    private sealed class Signal(LoopSocket socket) : IValueTaskSource
    {
        private static readonly Action<object?> IsSet = static _ => { };

        private Action<object?>? _waiter;
        private object? _state;

        public ValueTask WaitAsync() => new(this, 0);

        /// <summary>With <paramref name="here"/> the caller is the loop, and has time to run the task.</summary>
        public void Set(bool here)
        {
            while (Volatile.Read(ref _waiter) is var waiter && !ReferenceEquals(waiter, IsSet))
            {
                if (ReferenceEquals(Interlocked.CompareExchange(ref _waiter, waiter is null ? IsSet : null, waiter), waiter))
                {
                    if (waiter is not null)
                    {
                        Continue(waiter, here);
                    }

                    return;
                }
            }
        }

        public ValueTaskSourceStatus GetStatus(short token) => ValueTaskSourceStatus.Pending;

        public void OnCompleted(Action<object?> continuation, object? state, short token, ValueTaskSourceOnCompletedFlags flags)
        {
            _state = state;
            if (Interlocked.CompareExchange(ref _waiter, continuation, null) is not null)
            {
                Volatile.Write(ref _waiter, null);
                Continue(continuation, here: false);
            }
        }

        public void GetResult(short token) => _state = null;

        private void Continue(Action<object?> waiter, bool here)
        {
            if (here && !socket.IsAside)
            {
                waiter(_state);
            }
            else
            {
                SocketLoop.Continue(socket.IsAside ? null : socket._loop, waiter, _state);
            }
        }
    }
}
