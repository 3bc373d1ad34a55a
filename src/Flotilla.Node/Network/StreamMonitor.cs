using Flotilla.Raft;

namespace Flotilla.Node.Network;

/// <summary>Closes streams that are silent or no longer trusted, and gives up requests that get no answer. Thread-safe.</summary>
internal sealed class StreamMonitor : IAsyncDisposable
{
    /// <summary>The interval of the checks while requests wait for answers, in milliseconds.</summary>
    private const int BusyIntervalMs = 50;

    /// <summary>The interval of the checks while no request waits, in milliseconds.</summary>
    private const int IdleIntervalMs = 500;

    private readonly TransportContext _context;
    private readonly PeriodicCheck _streams;
    private readonly PeriodicCheck _certificates;
    private readonly Func<PeerSession, AwaitedReply, bool> _giveUp;
    private volatile bool _isIdle;
    private Instant _checkedAt;

    /// <summary>Creates the checks. None runs before <see cref="Start"/>.</summary>
    public StreamMonitor(TransportContext context)
    {
        _context = context;
        _giveUp = GiveUp;
        _streams = new PeriodicCheck("the check of the connections to other nodes", CheckStreams);
        _certificates = new PeriodicCheck("the check for new certificates", Renew);
    }

    /// <summary>Starts the checks.</summary>
    public void Start(Obstacles obstacles, Action<Exception>? fatal)
    {
        _streams.Start(obstacles, fatal);
        if (_context.Credentials is not null)
        {
            _certificates.Start(obstacles, fatal);
        }
    }

    /// <inheritdoc/>
    public async ValueTask DisposeAsync()
    {
        await _streams.DisposeAsync();
        await _certificates.DisposeAsync();
    }

    /// <summary>A request begins to wait for an answer.</summary>
    public void OnForward()
    {
        if (_isIdle)
        {
            _isIdle = false;
            _streams.Wake();
        }
    }

    /// <summary>Checks the streams. Returns the milliseconds until the next check.</summary>
    private double CheckStreams()
    {
        var now = NodeClock.Now;
        if (now.MsSince(_checkedAt) is var passed and < BusyIntervalMs)
        {
            return BusyIntervalMs - passed; // A new request woke this check from its idle interval.
        }

        _checkedAt = now;
        var waits = false;
        foreach (var link in _context.Links.All)
        {
            if (link.Session is not { } session)
            {
                continue;
            }

            waits |= session.HasForwards;
            if (_context.Options.IsPartitioned() || session.IsRevoked || _context.Guard.IsOtherBootstrap(session.Remote))
            {
                session.Close();
            }
            else if (session.IsSilent(_context.Options.SilenceMs))
            {
                if (session.Close())
                {
                    _context.Log.PeerSilent(link.Peer, (long)_context.Options.SilenceMs);
                }
            }
            else
            {
                session.Sweep(_giveUp);
            }
        }

        // A request may have begun meanwhile and seen the old value of _isIdle, so check again after the barrier.
        _isIdle = !waits;
        Interlocked.MemoryBarrier();
        _isIdle = _isIdle && !_context.Links.All.Any(static link => link.Session is { HasForwards: true });
        return _isIdle ? IdleIntervalMs : BusyIntervalMs;
    }

    /// <summary>Reopens the streams, one at a time, after this process's certificate was replaced.</summary>
    private double Renew()
    {
        var certificate = _context.Credentials!.Set.Thumbprint;
        _ = _context.Links.All.FirstOrDefault(link => link.Session is not null && link.Shown != certificate)?.Session?.Close();
        return IdleIntervalMs;
    }

    private bool GiveUp(PeerSession session, AwaitedReply call)
    {
        var now = NodeClock.Now;
        if (now >= call.Deadline.PlusMs(_context.Options.AnswerGraceMs))
        {
            return true;
        }

        var leader = call.LeaderOf?.Leader.Node ?? default;
        if (leader.IsNone || leader == session.Remote.Node)
        {
            call.DeposedAt = default;
            return false;
        }

        if (call.DeposedAt == default)
        {
            call.DeposedAt = now;
        }

        return now.MsSince(call.DeposedAt) > _context.Options.DeposedGraceMs;
    }
}
