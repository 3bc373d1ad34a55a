using System.Net;
using System.Net.Sockets;
using Flotilla.Machines.Sockets;

namespace Flotilla.Machines.Real;

/// <summary>
/// A poller for every system, built on .NET's <c>Socket.Select</c>. Each wait costs time for every socket, so it is for development.
/// <list type="number">
/// <item><c>Select</c> reports states, not changes. So a socket is removed from the readers or the writers when it is reported. The next
/// read, or the next send into a full buffer, adds it again, and interrupts a wait that began without it.</item>
/// <item><c>Select</c> reports a socket as readable both when it has bytes and when its connection has ended. A peek tells the two cases
/// apart, once all earlier bytes are read. The peek may consume the socket's error, so the error is kept for the next read.</item>
/// <item>.NET resets a connection that is closed during a <c>Select</c>, which drops its unsent bytes. So <see cref="Forget"/> returns
/// only after the current wait.</item>
/// </list>
/// </summary>
internal sealed class PortablePoller : IPoller
{
    // Select counts microseconds in 32 bits.
    private const int LongestWaitMs = int.MaxValue / 1000;

    private readonly object _gate = new();
    private readonly Socket _wakeSocket = new(AddressFamily.InterNetwork, SocketType.Dgram, ProtocolType.Udp) { Blocking = false };
    private readonly Dictionary<Socket, WatchedSocket> _watched = [];
    private readonly HashSet<Socket> _readers = [];
    private readonly HashSet<Socket> _writers = [];

    // Only the thread that waits uses these four.
    private readonly List<Socket> _readable = [];
    private readonly List<Socket> _writable = [];
    private readonly List<(long Name, SocketEvents Events)> _events = [];
    private readonly byte[] _oneByte = new byte[1];

    private long _endedWaits;
    private bool _isWaiting;
    private bool _isWakePending;

    public PortablePoller()
    {
        // Wake interrupts a Select by sending a byte to this socket. It is connected to itself, so it receives from nobody else.
        _wakeSocket.Bind(new IPEndPoint(IPAddress.Loopback, 0));
        _wakeSocket.Connect(_wakeSocket.LocalEndPoint!);
        _readers.Add(_wakeSocket);
    }

    /// <inheritdoc/>
    public (long Name, SocketEvents Events) this[int index] => _events[index];

    /// <inheritdoc/>
    public void Watch(KernelSocket socket, long socketNumber)
    {
        lock (_gate)
        {
            socket.Poller = this;
            _watched.Add(socket.Socket, new WatchedSocket(socketNumber));
            AddAndWake(_readers, socket.Socket);
        }
    }

    /// <inheritdoc/>
    public void Forget(KernelSocket socket)
    {
        lock (_gate)
        {
            Remove(socket.Socket);

            // Wait until a Select that may still include this socket has returned (item 3 above).
            var endedBefore = _endedWaits;
            while (_isWaiting && _endedWaits == endedBefore)
            {
                Wake();
                Monitor.Wait(_gate);
            }
        }
    }

    /// <summary>Reads from a socket, and watches it again, so that further bytes or the end of the connection are reported.</summary>
    public int Receive(Socket socket, Span<byte> buffer, SocketFlags flags, out SocketError failure)
    {
        lock (_gate)
        {
            var watched = _watched.GetValueOrDefault(socket);
            if (watched is { Failure: not SocketError.Success })
            {
                failure = watched.Failure; // The poller's peek has taken this error from the socket (item 2 above).
                return 0;
            }

            var count = socket.Receive(buffer, flags, out failure);
            if (watched is { HasEnded: false })
            {
                AddAndWake(_readers, socket);
            }

            return count;
        }
    }

    /// <summary>Reports a socket once its send buffer has free space.</summary>
    public void WatchForSpace(Socket socket)
    {
        lock (_gate)
        {
            if (_watched.ContainsKey(socket))
            {
                AddAndWake(_writers, socket);
            }
        }
    }

    /// <inheritdoc/>
    public void Wake()
    {
        lock (_gate)
        {
            if (!_isWakePending && !_wakeSocket.SafeHandle.IsClosed)
            {
                _isWakePending = _wakeSocket.Send([1], SocketFlags.None, out _) > 0;
            }
        }
    }

    /// <inheritdoc/>
    public int Wait(int timeoutMs)
    {
        _events.Clear();
        _readable.Clear();
        _writable.Clear();
        lock (_gate)
        {
            _readable.AddRange(_readers);
            _writable.AddRange(_writers);
            _isWaiting = true;
        }

        try
        {
            // Select removes the sockets that are not ready from the two lists.
            var timeoutMicroseconds = timeoutMs < 0 ? -1 : Math.Min(timeoutMs, LongestWaitMs) * 1000;
            Socket.Select(_readable, _writable, null, timeoutMicroseconds);
            CollectEvents();
        }
        catch (Exception e) when (e is ObjectDisposedException
            or SocketException { SocketErrorCode: SocketError.Interrupted or SocketError.OperationAborted })
        {
            // A signal has arrived, or a socket was closed without a call of Forget, as happens when the loop is ending.
            RemoveClosed();
        }
        finally
        {
            lock (_gate)
            {
                _isWaiting = false;
                _endedWaits++;
                Monitor.PulseAll(_gate);
            }
        }

        return _events.Count;
    }

    /// <inheritdoc/>
    public void Dispose()
    {
        lock (_gate)
        {
            _wakeSocket.Dispose();
        }
    }

    // A Select that is already running does not include the socket, so it is interrupted.
    private void AddAndWake(HashSet<Socket> sockets, Socket socket)
    {
        var isNew = sockets.Add(socket);
        if (isNew && _isWaiting)
        {
            Wake();
        }
    }

    private void Remove(Socket socket)
    {
        _watched.Remove(socket);
        _readers.Remove(socket);
        _writers.Remove(socket);
    }

    private void RemoveClosed()
    {
        lock (_gate)
        {
            _watched.Keys.Where(static socket => socket.SafeHandle.IsClosed).ToList().ForEach(Remove);
        }
    }

    private void CollectEvents()
    {
        lock (_gate)
        {
            foreach (var socket in _readable)
            {
                if (socket == _wakeSocket)
                {
                    _ = _wakeSocket.Receive(_oneByte, SocketFlags.None, out _);
                    _isWakePending = false;
                }
                else if (_readers.Remove(socket))
                {
                    ReportBytesOrEnd(socket, _watched[socket]);
                }
            }

            foreach (var socket in _writable)
            {
                if (_writers.Remove(socket))
                {
                    _events.Add((_watched[socket].SocketNumber, SocketEvents.Writable));
                }
            }
        }
    }

    private void ReportBytesOrEnd(Socket socket, WatchedSocket watched)
    {
        var count = socket.Receive(_oneByte, SocketFlags.Peek, out var failure);
        if (failure == SocketError.WouldBlock)
        {
            _readers.Add(socket); // Another thread has read the bytes meanwhile.
            return;
        }

        watched.Failure = failure;
        watched.HasEnded = count == 0;
        _events.Add((watched.SocketNumber, watched.HasEnded ? SocketEvents.Ended : SocketEvents.Readable));
    }

    private sealed class WatchedSocket(long socketNumber)
    {
        public long SocketNumber => socketNumber;

        public bool HasEnded { get; set; }

        public SocketError Failure { get; set; }
    }
}
