using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards.Requests;
using Flotilla.Topology;

namespace Flotilla.Calls.Sessions;

/// <summary>Whether a write may begin.</summary>
internal enum TicketAnswer : byte
{
    /// <summary>The write may begin, with the ticket that it got.</summary>
    Taken,

    /// <summary>
    /// The write may begin without a session, because the shard has no capacity for one. Without deduplication, it is not retried once an
    /// attempt may have been executed.
    /// </summary>
    Plain,

    /// <summary>The write may not begin, because too many writes of this process are unanswered.</summary>
    Full,

    /// <summary>The write must wait for the session that is being opened.</summary>
    Opening,
}

/// <summary>A write's session and its sequence number there; default if it has none.</summary>
/// <param name="Session">The session.</param>
/// <param name="WriteIdentity">The identity that the command carries.</param>
internal readonly record struct Ticket(WriteSession? Session, WriteIdentity.InSession? WriteIdentity)
{
    /// <summary>The write has its answer. To be called once for each ticket.</summary>
    public void End() => Session?.End(WriteIdentity!.Sequence);
}

/// <summary>
/// The write sessions of this process at one shard. A <i>session</i> lets a shard deduplicate retries: each write carries the session's id
/// and a sequence number, and the shard remembers its result.
/// <para>A session's <i>window</i> limits the distance between its oldest unanswered write and its newest write. One session is enough
/// unless a write stays unanswered while a whole window of later writes complete. Then additional sessions are opened, each before it is
/// needed.</para>
/// </summary>
/// <param name="shard">The shard.</param>
/// <param name="window">The window of each session.</param>
/// <param name="open">Requests a session from the shard. The result arrives through <see cref="Opened"/>.</param>
internal sealed class ShardSessions(ShardId shard, int window, Action<ShardSessions, Instant> open)
{
    /// <summary>
    /// The maximum number of open sessions. So new writes are refused if more than 32,768 lie between the oldest unanswered write and the
    /// newest.
    /// </summary>
    public const int MaxSessions = 8;

    /// <summary>How long writes are sent without a session after a shard had no capacity for one.</summary>
    public const double PlainMs = 1000;

    private readonly List<WriteSession> _sessions = [];
    private WriteSession? _current;
    private bool _isOpening;
    private Instant _sessionlessUntil; // Until this time, writes that find no session are sent without one.
    private bool _closed;

    /// <summary>The shard.</summary>
    public ShardId Shard => shard;

    /// <summary>The number of requests to open a session that have finished, successfully or not.</summary>
    public int Openings { get; private set; }

    /// <summary>A message for the client that says why the last session could not be opened; null if it was opened.</summary>
    public string? LastRefusal { get; private set; }

    /// <summary>The last request to open a session found the shard in a leaderless mode, which has no sessions.</summary>
    public bool IsInOtherMode { get; private set; }

    /// <summary>Assigns a write a session and a sequence number, if possible.</summary>
    public TicketAnswer Take(Instant now, out Ticket ticket)
    {
        if (WithSpaceFor(1, now) is { } session)
        {
            ticket = new Ticket(session, session.Begin());
            return TicketAnswer.Taken;
        }

        ticket = default;
        if (_closed || now < _sessionlessUntil)
        {
            return TicketAnswer.Plain;
        }

        OpenIfAllowed(now);
        return _isOpening ? TicketAnswer.Opening : TicketAnswer.Full;
    }

    /// <summary>An open session in which so many writes can begin now; null if there is none.</summary>
    public WriteSession? WithSpaceFor(int writes, Instant now)
    {
        if (_current is not null && _current.Fits(writes))
        {
            // Open the next session before it is needed: if these writes fill half of the window, and no other session has much free space.
            var isHalfFull = !_current.Fits(writes + (window / 2) + 1);
            if (isHalfFull && !_sessions.Exists(IsSpare))
            {
                OpenIfAllowed(now);
            }

            return _current;
        }

        foreach (var session in _sessions)
        {
            if (session.Fits(writes))
            {
                _current = session;
                return session;
            }
        }

        return null;
    }

    /// <summary>Opens a first session, so that the first write finds one.</summary>
    public void GetReady(Instant now)
    {
        if (_sessions.Count == 0)
        {
            OpenIfAllowed(now);
        }
    }

    /// <summary>Stops using a session that the shard no longer knows, or that is about to be closed.</summary>
    public void Forget(WriteSession session)
    {
        session.IsForgotten = true;
        _sessions.Remove(session);
    }

    /// <summary>Stops opening sessions, and returns the open ones so that the caller can close them.</summary>
    public IReadOnlyList<WriteSession> Close()
    {
        _closed = true;
        var openSessions = _sessions.ToArray();
        Array.ForEach(openSessions, Forget);
        return openSessions;
    }

    /// <summary>Processes the outcome of a request to open a session.</summary>
    public void Opened(in Outcome outcome, ref SplitMix64 chance, Instant now)
    {
        _isOpening = false;
        Openings++;
        LastRefusal = outcome.Code == ResultCode.Ok ? null : outcome.Detail;
        IsInOtherMode = outcome.Code == ResultCode.InOtherMode;
        switch (outcome.Code)
        {
            case ResultCode.Ok when _closed:
                // The new session is not needed any more, and is left to expire.
                break;
            case ResultCode.Ok:
                _current = new WriteSession(shard, SessionId.Of(outcome.Result), WriteSession.DrawFirst(ref chance), window);
                _sessions.Add(_current);
                break;
            case ResultCode.NoQuorum or ResultCode.NotLeader or ResultCode.Indeterminate or ResultCode.InOtherMode:
                // The shard can't execute writes now either. Each write keeps requesting a session until its own deadline.
                break;
            default:
                _sessionlessUntil = now.PlusMs(PlainMs);
                break;
        }
    }

    private bool IsSpare(WriteSession session) => session != _current && session.HasCapacity;

    private void OpenIfAllowed(Instant now)
    {
        if (_isOpening || _closed)
        {
            return;
        }

        if (_sessions.Count < MaxSessions && now >= _sessionlessUntil)
        {
            _isOpening = true;
            open(this, now);
        }
    }
}
