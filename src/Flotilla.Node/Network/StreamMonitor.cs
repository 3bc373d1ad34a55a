using Flotilla.Machines.Connections;
using Flotilla.Raft;

namespace Flotilla.Node.Network;

/// <summary>
/// The periodic checks of the connections to other nodes, which are called streams. It closes streams that are silent or no longer trusted,
/// and gives up on forwarded requests that get no answer. Thread-safe.
/// </summary>
internal sealed class StreamMonitor : IAsyncDisposable
{
    /// <summary>The interval of the checks while requests wait for answers, in milliseconds.</summary>
    private const int BusyIntervalMs = 50;

    /// <summary>The interval of the checks while no request waits, in milliseconds.</summary>
    private const int IdleIntervalMs = 500;

    /// <summary>One of several streams to a peer is pinged after this many milliseconds of silence.</summary>
    private const int ProbeAfterMs = 1000;

    /// <summary>A removed node keeps its open streams for this long, to finish its clients' requests and to delete its replicas.</summary>
    private const int RemovalGraceMs = 30_000;

    private readonly TransportContext _context;
    private readonly PeriodicCheck _streams;
    private readonly PeriodicCheck _certificates;
    private readonly Func<PeerSession, AwaitedReply, bool> _shouldGiveUp;
    private volatile bool _isIdle;
    private Instant _checkedAt;

    /// <summary>Creates the checks. None runs before <see cref="Start"/>.</summary>
    public StreamMonitor(TransportContext context)
    {
        _context = context;
        _shouldGiveUp = ShouldGiveUp;
        _streams = new PeriodicCheck("the check of the connections to other nodes", CheckStreams);
        _certificates = new PeriodicCheck("the check for new certificates", RenewCertificates);
    }

    /// <inheritdoc cref="Access.Revocations.IsOnlyRemoved"/>
    public Func<ConnectionSecurity, bool> IsOnlyRemoved { get; set; } = static _ => false;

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

    private bool HasLostAccess(PeerSession session, Instant now)
    {
        var isRefused = session.Security is { IsTls: true, Identity: null };
        session.RefusedAt = isRefused ? session.RefusedAt ?? now : null;
        return session.RefusedAt is { } since && (now.MsSince(since) >= RemovalGraceMs || !IsOnlyRemoved(session.Security));
    }

    /// <summary>Checks the streams. Returns the milliseconds until the next check.</summary>
    private double CheckStreams()
    {
        var now = NodeClock.Now;
        var sinceLastCheckMs = now.MsSince(_checkedAt);
        if (sinceLastCheckMs < BusyIntervalMs)
        {
            return BusyIntervalMs - sinceLastCheckMs; // A new request woke this check from its idle interval.
        }

        _checkedAt = now;
        var hasWaitingRequests = false;
        foreach (var link in _context.Links.All)
        {
            if (link.Session is not { } session)
            {
                continue;
            }

            hasWaitingRequests |= HasForwards(link);
            if (_context.Options.IsPartitioned() || HasLostAccess(session, now) || _context.Guard.IsOtherBootstrap(session.Remote))
            {
                session.Close();
            }
            else if (session.IsSilent(_context.Options.SilenceMs) || ProbeSilentStreams(session, now))
            {
                if (session.Close())
                {
                    _context.Log.PeerSilent(link.Peer, (long)_context.Options.SilenceMs);
                }
            }
            else
            {
                foreach (var stream in session.AllStreams)
                {
                    stream.Sweep(_shouldGiveUp);
                }
            }
        }

        // A request may have begun meanwhile and seen the old value of _isIdle, so check again after the barrier.
        _isIdle = !hasWaitingRequests;
        Interlocked.MemoryBarrier();
        _isIdle = _isIdle && !_context.Links.All.Any(HasForwards);
        return _isIdle ? IdleIntervalMs : BusyIntervalMs;

        static bool HasForwards(PeerLink link) => link.Streams.Any(static stream => stream.HasForwards);
    }

    /// <summary>
    /// One of several streams to a peer may be silent because no shard uses it, or because it has failed. This method pings such streams,
    /// and returns true if a ping has gone unanswered. The peer's event loop answers, so a busy thread pool there does no harm.
    /// </summary>
    private bool ProbeSilentStreams(PeerSession main, Instant now)
    {
        if (main.LoopStreams.Length == 0)
        {
            return false;
        }

        foreach (var stream in main.AllStreams.Where(static stream => stream.Activity.IsSilent(ProbeAfterMs)))
        {
            var activity = stream.Activity;
            var awaitsAnswer = activity.ProbedAt > activity.LastHeard;
            if (!awaitsAnswer)
            {
                activity.ProbedAt = now;
                stream.CompareClocks();
            }
            else if (now.MsSince(activity.ProbedAt) > _context.Options.SilenceMs && activity.IsSilent(_context.Options.SilenceMs))
            {
                return true;
            }
        }

        return false;
    }

    /// <summary>
    /// Closes one stream that was opened with an earlier certificate of this process, so that the streams are reopened one at a time.
    /// Returns the milliseconds until the next check.
    /// </summary>
    private double RenewCertificates()
    {
        var certificate = _context.Credentials!.Set.Thumbprint;
        var outdated = _context.Links.All.FirstOrDefault(link => link.Session is not null && link.Shown != certificate);
        _ = outdated?.Session?.Close();
        return IdleIntervalMs;
    }

    /// <summary>
    /// Whether to stop waiting for the answer to a request: either its deadline has passed, or it was sent to a leader that has since been
    /// replaced. Both cases have a grace period. This method also records in <c>DeposedAt</c> when it first saw another leader.
    /// </summary>
    private bool ShouldGiveUp(PeerSession session, AwaitedReply call)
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
