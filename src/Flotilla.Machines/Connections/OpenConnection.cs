namespace Flotilla.Machines.Connections;

/// <summary>
/// One connection that a <see cref="ConnectionLimit"/> counts. It tracks its requests in flight, so that a full listener can close an idle
/// connection in favor of a new one. Each HTTP request finds this object among its ASP.NET Core features. Thread-safe.
/// </summary>
public sealed class OpenConnection
{
    // So far below 0 that later calls of TryBegin can never raise the count above 0 again.
    private const int Closed = int.MinValue / 2;

    private readonly ConnectionLimit _limit;
    private readonly Action _close;

    // Requests under way; far below 0 once the connection is closed to make room.
    private int _requests;
    private long _idleSinceMs = Machine.Current.NowMs;
    private volatile bool _isExtra;
    private volatile bool _isReplaceableAtOnce;

    internal OpenConnection(ConnectionLimit limit, Action close, bool isExtra)
    {
        _limit = limit;
        _close = close;
        _isExtra = isExtra;
    }

    /// <summary>
    /// The connection was accepted over the listener's limit, and the listener is still full. On such a connection, a client
    /// only gets an error which says that the listener is full, while another node is served as usual.
    /// </summary>
    public bool IsExtra
    {
        get
        {
            if (!_isExtra)
            {
                return false;
            }

            // Once the listener has had free capacity, the connection stays a regular one.
            var isStillFull = _limit.IsFull;
            _isExtra = isStillFull;
            return isStillFull;
        }
    }

    /// <summary>
    /// The client was refused: a new connection may replace this one at once, even if the client keeps sending requests.
    /// </summary>
    public void GiveWay() => _isReplaceableAtOnce = true;

    /// <summary>
    /// Begins a request. False: the connection has just been closed. The request must not be executed, since nobody would get the answer.
    /// </summary>
    public bool TryBegin() => Interlocked.Increment(ref _requests) > 0;

    /// <summary>
    /// Keeps this connection from counting towards its listener's limit, until the result is disposed. Null if the process has no unused
    /// file to lend (<see cref="ClientFiles"/>).
    /// </summary>
    public IDisposable? TryBorrowFile() => _limit.TryBorrowFile();

    /// <summary>Ends a request. Also called if <see cref="TryBegin"/> returned false.</summary>
    public void End()
    {
        Volatile.Write(ref _idleSinceMs, Machine.Current.NowMs);
        Interlocked.Decrement(ref _requests);
    }

    /// <summary>Closes the connection if it had no request for <paramref name="idleMs"/>. Returns whether it was closed.</summary>
    internal bool CloseIfIdle(long idleMs)
    {
        if (Volatile.Read(ref _requests) != 0)
        {
            return false;
        }

        var mayClose = _isReplaceableAtOnce || Machine.Current.NowMs - Volatile.Read(ref _idleSinceMs) >= idleMs;
        if (!mayClose)
        {
            return false;
        }

        // Mark the connection as closed, unless a request has begun meanwhile.
        if (Interlocked.CompareExchange(ref _requests, Closed, 0) != 0)
        {
            return false;
        }

        _close();
        return true;
    }
}
