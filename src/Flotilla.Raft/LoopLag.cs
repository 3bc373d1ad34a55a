namespace Flotilla.Raft;

/// <summary>
/// How late the processes of a cluster react, in milliseconds, as they last said. On an overloaded machine a process may wait for a
/// processor longer than an election timeout. Each election then makes more work, and the next one begins before it ends. So the
/// election timeout grows with the lateness (<see cref="RaftOptions.LongestElectionTimeoutMs"/>). An immutable snapshot.
/// </summary>
/// <remarks>
/// <list type="number">
/// <item>What counts is the lateness that a majority of the voters keeps within. Slow nodes in the minority change no timeout, so
/// the others replace a dead leader as fast as without them.</item>
/// <item>No promise depends on a timeout. Wrong or old values cost an election too many, or a later one.</item>
/// </list>
/// </remarks>
/// <param name="processes">The lateness of each process; others have none.</param>
public sealed class LoopLag(IReadOnlyDictionary<NodeId, int> processes)
{
    /// <summary>Nobody is late.</summary>
    public static LoopLag None { get; } = new(new Dictionary<NodeId, int>());

    /// <summary>The lateness of one process.</summary>
    public int Of(NodeId process) => processes.GetValueOrDefault(process);

    /// <summary>The lateness that a majority of these voters keeps within.</summary>
    public int OfMajority(IReadOnlyList<NodeId> voters)
    {
        ArgumentNullException.ThrowIfNull(voters);
        if (processes.Count == 0 || voters.Count == 0)
        {
            return 0;
        }

        Span<int> all = voters.Count <= 16 ? stackalloc int[voters.Count] : new int[voters.Count];
        for (var i = 0; i < all.Length; i++)
        {
            all[i] = processes.GetValueOrDefault(voters[i]);
        }

        all.Sort();
        return all[Quorum.Majority.Of(all.Length) - 1];
    }
}

/// <summary>
/// Measures how late one process reacts: its second longest delay in the last 15 to 30 s. A single pause, after which all is well, is no
/// overload. The value has steps that double, so that it seldom changes. Not thread-safe.
/// </summary>
public sealed class LoopLagMeter
{
    /// <summary>The highest value that another process may tell. Milliseconds.</summary>
    public const int LongestMs = 8192;

    /// <summary>Shorter delays count as none, since they would not stretch the default election timeout. Milliseconds.</summary>
    private const int NormalMs = 32;

    /// <summary>
    /// A longer delay is a frozen process, and counts as none. No election timeout bridges it, so a longer one would only delay the next
    /// failover. Milliseconds.
    /// </summary>
    private const int FrozenMs = RaftOptions.LongestByDefaultMs;

    private const int PeriodMs = 15_000;

    private Instant _periodEnds;
    private Instant _delayEnded = new(long.MinValue / 2);
    private (int Longest, int Second) _before;
    private (int Longest, int Second) _now;

    /// <summary>The present value in milliseconds; 0 while the process reacts in time.</summary>
    public int Ms { get; private set; }

    /// <summary>
    /// The process did something this many milliseconds later than it meant to. Returns whether <see cref="Ms"/> has changed. Call
    /// it for each step, also if there was no delay.
    /// </summary>
    public bool Note(double ms, Instant now)
    {
        if (now >= _periodEnds)
        {
            _before = now < _periodEnds.PlusMs(PeriodMs) ? _now : default;
            _now = default;
            _periodEnds = now.PlusMs(PeriodMs);
        }

        if (ms is > NormalMs and <= FrozenMs)
        {
            Add(StepOf(ms), isSame: now.PlusMs(-ms) < _delayEnded);
            _delayEnded = now;
        }

        var value = Math.Max(Math.Min(_before.Longest, _now.Longest), Math.Max(_before.Second, _now.Second));
        var isNews = value != Ms;
        Ms = value;
        return isNews;
    }

    /// <summary>Adds a delay. Several threads may notice the same one.</summary>
    private void Add(int step, bool isSame) =>
        _now = step <= _now.Longest ? (_now.Longest, isSame ? _now.Second : Math.Max(step, _now.Second))
            : (step, isSame ? _now.Second : _now.Longest);

    private static int StepOf(double ms)
    {
        var step = 2 * NormalMs;
        while (step < ms)
        {
            step *= 2;
        }

        return step;
    }
}
