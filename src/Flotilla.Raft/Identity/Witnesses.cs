namespace Flotilla.Raft.Identity;

/// <summary>What the host has found out about the process of another node.</summary>
public enum Presence
{
    /// <summary>The host is trying to connect to the process, and will report the result.</summary>
    Unknown = 0,

    /// <summary>The process is running: its port accepted a connection, its stream is open, or it reports that it is starting.</summary>
    Present = 1,

    /// <summary>A connection attempt failed without proving anything, for example because there was no route. The host retries.</summary>
    Doubtful = 2,

    /// <summary>
    /// The node's machine reports that no process is listening, or has not answered for <see cref="RaftOptions.ListenMs"/>.
    /// </summary>
    Absent = 3,
}

/// <summary>
/// After a restart, a replica asks the other voters (its <i>witnesses</i>) what it had acknowledged to them, to detect that its disk was
/// restored from an older image. This class tracks the voters that have not answered yet, and how much longer the replica waits for each
/// (<c>Raft.Promises.cs</c>, invariant 5). Every voter begins as <see cref="Presence.Doubtful"/>.
/// </summary>
internal sealed class Witnesses(RaftOptions options)
{
    /// <summary>The interval at which the voters are queried, in milliseconds.</summary>
    public const int QueryIntervalMs = 50;

    private readonly SortedDictionary<NodeId, double> _leftMs = []; // For each voter that has not answered, the remaining wait.
    private int _askedCount; // The number of voters that were asked.
    private Instant _countedUntil;

    /// <summary>The voters that have not answered, ordered.</summary>
    public IReadOnlyCollection<NodeId> Unheard => _leftMs.Keys;

    /// <summary>The voters that have not answered, and for which the replica is still waiting.</summary>
    public IEnumerable<NodeId> Awaited => _leftMs.Where(static voter => voter.Value > 0).Select(static voter => voter.Key);

    /// <summary>The replica is still waiting for at least one voter.</summary>
    public bool AreAwaited { get; private set; }

    /// <summary>Begins to wait for these voters.</summary>
    public void Begin(IEnumerable<NodeId> voters, Instant now)
    {
        foreach (var voter in voters)
        {
            _leftMs[voter] = options.ListenMs;
        }

        _askedCount = _leftMs.Count;
        _countedUntil = now;
        Update();
    }

    /// <summary>A voter has answered.</summary>
    public void Heard(NodeId voter)
    {
        if (_leftMs.Count == 0)
        {
            return;
        }

        var wasUnheard = _leftMs.Remove(voter);
        if (wasUnheard)
        {
            Update();
        }
    }

    /// <summary>Adjusts the wait for a voter to the presence that the host reports. Returns false if its answer is not needed.</summary>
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
    /// Subtracts the time since the last queries from each voter's remaining wait. A pause of this process does not count, because it
    /// neither sent queries nor read answers during the pause.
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

    /// <summary>Ends the rollback check permanently, unless the replica is still waiting for a voter.</summary>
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

        // Once half of the other voters have answered, they form a majority with this replica. The check may then end.
        var halfHaveAnswered = 2 * _leftMs.Count <= _askedCount;
        if (halfHaveAnswered)
        {
            End();
        }
    }
}
