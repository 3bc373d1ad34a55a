using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards.Requests;
using Flotilla.Topology;

namespace Flotilla.Calls.Sessions;

/// <summary>Whether a write may begin.</summary>
internal enum TicketAnswer : byte
{
    /// <summary>With the ticket.</summary>
    Taken,

    /// <summary>Without a session: the shard has no room for one at this moment. An attempt that ends unclear is its last.</summary>
    Plain,

    /// <summary>Not now: too many writes of this process have no answer.</summary>
    Full,

    /// <summary>Once the session is open that is being opened.</summary>
    Opening,
}

/// <summary>A write's place in a session; default for none.</summary>
/// <param name="Session">The session.</param>
/// <param name="WriteIdentity">What the command carries.</param>
internal readonly record struct Ticket(WriteSession? Session, WriteIdentity.InSession? WriteIdentity)
{
    /// <summary>The write has its answer. To be called once for each ticket.</summary>
    public void End() => Session?.End(WriteIdentity!.Sequence);
}

/// <summary>
/// The sessions of this process at one shard. One is enough as long as none of its writes waits for an answer while more than its window of
/// later ones get theirs; then others are opened beside it, the next one before it is needed.
/// </summary>
/// <param name="shard">The shard.</param>
/// <param name="window">The window of each.</param>
/// <param name="open">Has the shard asked for a session; <see cref="Opened"/> tells what came of it.</param>
internal sealed class ShardSessions(ShardId shard, int window, Action<ShardSessions, Instant> open)
{
    /// <summary>
    /// How many are open at most: with more than 32,768 writes between the first without an answer and the last, new ones are refused.
    /// </summary>
    public const int MaxSessions = 8;

    /// <summary>How long writes go plain after a shard had no room for a session.</summary>
    public const double PlainMs = 1000;

    private readonly List<WriteSession> _sessions = [];
    private WriteSession? _current;
    private bool _isOpening;
    private Instant _plainUntil;
    private bool _closed;

    /// <summary>The shard.</summary>
    public ShardId Shard => shard;

    /// <summary>How many openings have ended.</summary>
    public int Openings { get; private set; }

    /// <summary>Why the last session was not opened, in words for the client; null if it was.</summary>
    public string? LastRefusal { get; private set; }

    /// <summary>The last opening found the shard's registers answering: nothing is opened in its log at this moment.</summary>
    public bool IsInOtherMode { get; private set; }

    /// <summary>Gives a write its place.</summary>
    public TicketAnswer Take(Instant now, out Ticket ticket)
    {
        if (WithSpaceFor(1, now) is { } session)
        {
            ticket = new Ticket(session, session.Begin());
            return TicketAnswer.Taken;
        }

        ticket = default;
        if (_closed || now < _plainUntil)
        {
            return TicketAnswer.Plain;
        }

        Open(now);
        return _isOpening ? TicketAnswer.Opening : TicketAnswer.Full;
    }

    /// <summary>An open session in which so many writes can begin now; null if there is none.</summary>
    public WriteSession? WithSpaceFor(int writes, Instant now)
    {
        if (_current is not null && _current.Fits(writes))
        {
            if (!_current.Fits(writes + (window / 2) + 1) && !_sessions.Exists(IsSpare))
            {
                Open(now); // Before it is needed.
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
            Open(now);
        }
    }

    /// <summary>The shard does not know a session any more, or is to forget it.</summary>
    public void Forget(WriteSession session)
    {
        session.IsForgotten = true;
        _sessions.Remove(session);
    }

    /// <summary>Opens no more, and hands out those that are open, to be closed.</summary>
    public IReadOnlyList<WriteSession> Close()
    {
        _closed = true;
        var left = _sessions.ToArray();
        Array.ForEach(left, Forget);
        return left;
    }

    /// <summary>An opening has ended.</summary>
    public void Opened(in Outcome outcome, ref SplitMix64 chance, Instant now)
    {
        _isOpening = false;
        Openings++;
        LastRefusal = outcome.Code == ResultCode.Ok ? null : outcome.Detail;
        IsInOtherMode = outcome.Code == ResultCode.InOtherMode;
        switch (outcome.Code)
        {
            case ResultCode.Ok when _closed:
                // It is left to expire.
                break;
            case ResultCode.Ok:
                _current = new WriteSession(shard, SessionId.Of(outcome.Result), WriteSession.DrawFirst(ref chance), window);
                _sessions.Add(_current);
                break;
            case ResultCode.NoQuorum or ResultCode.NotLeader or ResultCode.Indeterminate or ResultCode.InOtherMode:
                // Writes can't be carried out either; each goes on asking until its own time is up.
                break;
            default:
                _plainUntil = now.PlusMs(PlainMs);
                break;
        }
    }

    private bool IsSpare(WriteSession session) => session != _current && session.HasCapacity;

    private void Open(Instant now)
    {
        if (!_isOpening && !_closed && _sessions.Count < MaxSessions && now >= _plainUntil)
        {
            _isOpening = true;
            open(this, now);
        }
    }
}
