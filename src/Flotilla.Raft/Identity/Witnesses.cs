namespace Flotilla.Raft.Identity;

/// <summary>What the host has found out about the process of another node.</summary>
public enum Presence
{
    /// <summary>The host is calling it, and will report the result.</summary>
    Unknown = 0,

    /// <summary>It runs: its port has accepted a connection, its stream is open, or it says that it starts.</summary>
    Present = 1,

    /// <summary>A call has failed without proving anything, for example for lack of a route. The host calls again.</summary>
    Doubtful = 2,

    /// <summary>Its machine says that no process listens, or has not answered for <see cref="RaftOptions.ListenMs"/>.</summary>
    Absent = 3,
}

/// <summary>
/// The voters that have not said yet what they remember of a restarted replica, and how long it still waits for each
/// (<c>Raft.Promises.cs</c>, invariant 5). Every voter begins as <see cref="Presence.Doubtful"/>.
/// </summary>
internal sealed class Witnesses(RaftOptions options)
{
    /// <summary>The time between two questions. Milliseconds.</summary>
    public const int QueryIntervalMs = 50;

    private readonly SortedDictionary<NodeId, double> _leftMs = [];
    private int _requested;
    private Instant _countedUntil;

    /// <summary>The voters that have not answered, ordered.</summary>
    public IReadOnlyCollection<NodeId> Unheard => _leftMs.Keys;

    /// <summary>Those of them whose answer may still come.</summary>
    public IEnumerable<NodeId> Awaited => _leftMs.Where(static voter => voter.Value > 0).Select(static voter => voter.Key);

    /// <summary>Some voter is awaited.</summary>
    public bool AreAwaited { get; private set; }

    /// <summary>Begins to wait for these voters.</summary>
    public void Begin(IEnumerable<NodeId> voters, Instant now)
    {
        foreach (var voter in voters)
        {
            _leftMs[voter] = options.ListenMs;
        }

        (_requested, _countedUntil) = (_leftMs.Count, now);
        Update();
    }

    /// <summary>A voter has answered.</summary>
    public void Heard(NodeId voter)
    {
        if (_leftMs.Count > 0 && _leftMs.Remove(voter))
        {
            Update();
        }
    }

    /// <summary>Takes over what the host reports of a voter. Returns false if its answer is not needed.</summary>
    public bool Note(NodeId voter, Presence presence)
    {
        if (!_leftMs.TryGetValue(voter, out var leftMs))
        {
            return false;
        }

        _leftMs[voter] = presence switch
        {
            Presence.Unknown => double.PositiveInfinity,
            Presence.Present => options.ListenToPresentMs,
            Presence.Doubtful => Math.Min(leftMs, options.ListenMs),
            _ => 0,
        };
        Update();
        return true;
    }

    /// <summary>
    /// Counts the time since the last questions. A pause of this process does not count: it has neither asked nor read answers meanwhile.
    /// </summary>
    public void Count(Instant now)
    {
        var ms = Math.Min(now.MsSince(_countedUntil), 2 * QueryIntervalMs);
        _countedUntil = now;
        foreach (var voter in _leftMs.Keys.ToArray())
        {
            _leftMs[voter] -= ms;
        }

        Update();
    }

    /// <summary>Ends the check for good, unless a voter is awaited.</summary>
    public void End()
    {
        if (!AreAwaited && _leftMs.Count > 0)
        {
            _leftMs.Clear();
        }
    }

    private void Update()
    {
        AreAwaited = Awaited.Any();

        // The replica and those that have answered are a majority.
        if (2 * _leftMs.Count <= _requested)
        {
            End();
        }
    }
}
