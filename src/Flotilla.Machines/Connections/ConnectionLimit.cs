using Flotilla.Machines.Real;
using Microsoft.Extensions.Logging;

namespace Flotilla.Machines.Connections;

/// <summary>
/// Limits the connections of one listener. When the listener is full, a new connection replaces an idle one. If all connections
/// are busy, a few more are accepted to answer why they are refused. The rest are closed at once. Thread-safe.
/// </summary>
public sealed partial class ConnectionLimit
{
    /// <summary>After this time without a request, a connection may be closed to make room for a new one.</summary>
    internal const int IdleMs = 1000;

    // How many connections are checked for each new one, which bounds the cost of a flood. The next check continues behind the last one.
    private const int MaxVisits = 64;
    private const int LogPeriodMs = 60_000;
    private const int FailureMs = 10_000; // How long Problem reports a failure.
    private const string RaiseLimitsAdvice =
        "Raise the limits on open files and threads, of this process (ulimit -n and -u) or of the machine (sysctl fs.file-max)";

    // How many connections are accepted beyond the limit, so that clients can be told why they are refused, and other nodes get in.
    private const int MaxExtra = 32;

    private readonly Lock _gate = new();
    private readonly LinkedList<OpenConnection> _connections = new();
    private readonly ClientFiles _files = Machine.Current.ClientFiles;
    private readonly ILogger _log;
    private readonly int _maxServed;
    private readonly int _maxExtra;
    private readonly string _effect;
    private readonly string _remedy;
    private int _borrowed; // Connections beyond _maxServed, for which files were borrowed.
    private Failure? _failure;
    private long _refused;
    private long _replaced;
    private long _loggedAtMs = Machine.Current.NowMs - LogPeriodMs;

    /// <summary>A limit for one listener.</summary>
    /// <param name="listener">The listener's name in metrics and the log: <c>http</c>, <c>rpc</c> or <c>redis</c>.</param>
    /// <param name="quarters">How many quarters of the process's file descriptors it may use (<see cref="OpenFiles.ForClients"/>).</param>
    /// <param name="atMost">The highest number of connections, even if more files may be opened.</param>
    /// <param name="log">Gets a warning, at most once a minute, when the listener is full.</param>
    /// <param name="keepsIdle">
    /// The listener marks its clients as busy for as long as they are connected, and promises them <paramref name="atMost"/> connections.
    /// </param>
    public ConnectionLimit(string listener, int quarters, int atMost, ILogger log, bool keepsIdle = false)
    {
        Listener = listener;
        _log = log;
        var files = OpenFiles.ForClients(quarters, Machine.Current.MaxOpenFiles);

        // The extra connections normally come out of the limit. With keepsIdle they come on top of it, as far as there are files.
        var allowed = (int)Math.Min(files, atMost);
        _maxExtra = Math.Clamp(allowed / 8, 1, MaxExtra);
        _maxServed = keepsIdle ? (int)Math.Min(files - _maxExtra, atMost) : allowed - _maxExtra;
        _effect = keepsIdle ? "New ones are refused" : "Idle ones are closed for new ones; if all are busy, new ones are refused";
        _remedy = files < atMost
            ? $"This is its share of the {Machine.Current.MaxOpenFiles} files that the process may open: raise that limit "
                + "(ulimit -n, LimitNOFILE= in a systemd unit, --ulimit nofile= for a container)."
            : "Spread the clients over more nodes or routers, or let them share connections.";
    }

    /// <summary>The listener's name.</summary>
    public string Listener { get; }

    /// <summary>The most connections that are served.</summary>
    public int Most => _maxServed;

    /// <summary>Connections that are open.</summary>
    public int Open
    {
        get
        {
            lock (_gate)
            {
                return _connections.Count;
            }
        }
    }

    /// <summary>Connections that were closed at once, because the listener was full and all other connections were busy.</summary>
    public long Refused => Interlocked.Read(ref _refused);

    /// <summary>Idle connections closed to make room for new ones.</summary>
    public long Replaced => Interlocked.Read(ref _replaced);

    /// <summary>The listener has more connections than its limit.</summary>
    internal bool IsFull => !HasRoomBeside(Open - 1);

    /// <summary>Raises the limit by one until the result is disposed. Null if the process has no unused file for that.</summary>
    internal IDisposable? TryBorrowFile()
    {
        if (!_files.TryBorrow())
        {
            return null;
        }

        Interlocked.Increment(ref _borrowed);
        return new BorrowedFile(this);
    }

    /// <summary>Makes room for a new connection. False if there is none: the caller closes the connection.</summary>
    internal bool TryMakeRoom()
    {
        lock (_gate)
        {
            if (HasRoomBeside(_connections.Count))
            {
                return true;
            }

            if (TryClaimLogTurn())
            {
                IsAtLimit(Listener, Math.Min(_connections.Count, _maxServed + _borrowed), _effect, _remedy);
            }

            var closed = CloseIdle(MaxVisits, wanted: 1);
            if (closed > 0 || HasRoomBeside(_connections.Count, extra: _maxExtra))
            {
                return true;
            }
        }

        Interlocked.Increment(ref _refused);
        return false;
    }

    /// <summary>Counts an extra connection that is closed immediately after an error reply.</summary>
    public void NoteRefusal() => Interlocked.Increment(ref _refused);

    /// <summary>Counts a connection until it is closed.</summary>
    /// <param name="close">Closes it, when it is idle and another one needs its place. It must not block.</param>
    /// <param name="closed">Cancelled when it is closed.</param>
    public OpenConnection Add(Action close, CancellationToken closed)
    {
        LinkedListNode<OpenConnection> node;
        lock (_gate)
        {
            node = _connections.AddLast(new OpenConnection(this, close, isExtra: !HasRoomBeside(_connections.Count)));
            _files.CountOpen(1);
        }

        closed.UnsafeRegister(_ => Remove(node), null);
        return node.Value;
    }

    /// <summary>
    /// Why the listener could not take a connection within the last seconds, with the remedy; null if there was no such failure.
    /// </summary>
    public string? Problem => Volatile.Read(ref _failure) is { } failure && Machine.Current.NowMs - failure.AtMs < FailureMs
        ? $"{failure.Reason}. {RaiseLimitsAdvice}"
        : null;

    /// <summary>Closes some idle connections, because the process can't open a file or start a thread even below the limit.</summary>
    internal void CannotTake(string reason)
    {
        Volatile.Write(ref _failure, new Failure(reason, Machine.Current.NowMs));
        lock (_gate)
        {
            if (TryClaimLogTurn())
            {
                NotTaken(Listener, reason, RaiseLimitsAdvice);
            }

            _ = CloseIdle(visits: _connections.Count, wanted: MaxVisits);
        }
    }

    // Whether one more connection fits beside the given number, if the limits are exceeded by "extra".
    private bool HasRoomBeside(int connections, int extra = 0)
    {
        var inOwnShare = connections - Volatile.Read(ref _borrowed);
        return inOwnShare < _maxServed + extra && !_files.HaveRunOutFor(inOwnShare, extra);
    }

    // Checks up to "visits" connections round-robin, and closes up to "wanted" idle connections. Returns how many it has closed.
    private int CloseIdle(int visits, int wanted)
    {
        var closed = 0;
        for (visits = Math.Min(visits, _connections.Count); visits > 0 && closed < wanted; visits--)
        {
            var next = _connections.First!;
            _connections.RemoveFirst();
            if (next.Value.CloseIfIdle(IdleMs))
            {
                closed++;
            }
            else
            {
                _connections.AddLast(next);
            }
        }

        _files.CountOpen(-closed);
        Interlocked.Add(ref _replaced, closed);
        return closed;
    }

    private void Remove(LinkedListNode<OpenConnection> node)
    {
        lock (_gate)
        {
            // A connection that was replaced is no longer in the list.
            if (node.List is not null)
            {
                _connections.Remove(node);
                _files.CountOpen(-1);
            }
        }
    }

    // Rate-limits the warnings: returns true at most once per period.
    private bool TryClaimLogTurn()
    {
        var now = Machine.Current.NowMs;
        if (now - _loggedAtMs < LogPeriodMs)
        {
            return false;
        }

        _loggedAtMs = now;
        return true;
    }

    [LoggerMessage(EventId = 5010, Level = LogLevel.Warning, Message =
        "The {Listener} listener has {Most} connections, which is its limit. {Effect}. {Remedy}")]
    private partial void IsAtLimit(string listener, int most, string effect, string remedy);

    [LoggerMessage(EventId = 5011, Level = LogLevel.Warning, Message =
        "The {Listener} listener can't take a connection now: {Reason}. It tries again. {Remedy}.")]
    private partial void NotTaken(string listener, string reason, string remedy);

    private sealed record Failure(string Reason, long AtMs);

    private sealed class BorrowedFile(ConnectionLimit limit) : IDisposable
    {
        public void Dispose()
        {
            Interlocked.Decrement(ref limit._borrowed);
            limit._files.Return();
        }
    }
}
