namespace Flotilla.Raft;

/// <summary>
/// An immutable snapshot of the event loop lag that each process of the cluster last reported, in milliseconds. On an overloaded machine a
/// process may wait for the CPU longer than an election timeout. Each election then causes more work, and the next election begins before
/// it ends. So the election timeout grows with the lag (<see cref="RaftOptions.LongestElectionTimeoutMs"/>).
/// </summary>
/// <remarks>
/// <list type="number">
/// <item>The lag that counts is the lowest one that a majority of the voters does not exceed. Slow nodes in the minority change no timeout,
/// so the others replace a dead leader as fast as they would without them.</item>
/// <item>No safety guarantee depends on a timeout. Wrong or outdated values only cause a needless election, or delay one.</item>
/// </list>
/// </remarks>
/// <param name="processes">The event loop lag of each process. A process that is not listed has no lag.</param>
public sealed class LoopLag(IReadOnlyDictionary<NodeId, int> processes)
{
    /// <summary>No process has any event loop lag.</summary>
    public static LoopLag None { get; } = new(new Dictionary<NodeId, int>());

    /// <summary>The event loop lag of one process, in milliseconds.</summary>
    public int Of(NodeId process) => processes.GetValueOrDefault(process);

    /// <summary>The lowest event loop lag that a majority of these voters does not exceed, in milliseconds.</summary>
    public int OfMajority(IReadOnlyList<NodeId> voters)
    {
        ArgumentNullException.ThrowIfNull(voters);
        if (processes.Count == 0 || voters.Count == 0)
        {
            return 0;
        }

        Span<int> lagsMs = voters.Count <= 16 ? stackalloc int[voters.Count] : new int[voters.Count];
        for (var i = 0; i < lagsMs.Length; i++)
        {
            lagsMs[i] = processes.GetValueOrDefault(voters[i]);
        }

        lagsMs.Sort();
        return lagsMs[Quorum.Majority.Of(lagsMs.Length) - 1];
    }
}

/// <summary>
/// Measures the event loop lag of one process as its second longest delay in the last 15 to 30 s, so that a single pause does not count as
/// overload. The value is rounded up to a power of two, so that it seldom changes. Not thread-safe.
/// </summary>
public sealed class LoopLagMeter
{
    /// <summary>The highest lag that another process may report, in milliseconds.</summary>
    public const int LongestMs = 8192;

    /// <summary>Shorter delays count as none, since they would not stretch the default election timeout. Milliseconds.</summary>
    public const int NormalMs = 32;

    /// <summary>
    /// A delay above this many milliseconds means that the process was frozen, and is ignored. No election timeout is long enough to cover
    /// such a delay, so raising the timeout would only delay the next failover.
    /// </summary>
    private const int FrozenMs = RaftOptions.LongestByDefaultMs;

    private const int PeriodMs = 15_000;

    private Instant _periodEnds;
    private Instant _delayEnded = Instant.LongAgo;

    // The two longest delays of the previous period, and of the current one.
    private (int Longest, int Second) _previous;
    private (int Longest, int Second) _current;

    /// <summary>The present value in milliseconds; 0 while the process reacts in time.</summary>
    public int Ms { get; private set; }

    /// <summary>Until this time, a delay of at most <see cref="NormalMs"/> changes nothing, so it need not be noted.</summary>
    public Instant PeriodEnds => _periodEnds;

    /// <summary>
    /// Records that the process did something this many milliseconds later than scheduled. Returns whether <see cref="Ms"/> has changed.
    /// Call it for each step, even if there was no delay.
    /// </summary>
    public bool Note(double ms, Instant now)
    {
        if (now >= _periodEnds)
        {
            var skippedWholePeriod = now >= _periodEnds.PlusMs(PeriodMs);
            _previous = skippedWholePeriod ? default : _current;
            _current = default;
            _periodEnds = now.PlusMs(PeriodMs);
        }

        if (ms is > NormalMs and <= FrozenMs)
        {
            var delayBegan = now.PlusMs(-ms);
            AddDelay(RoundUpToPowerOfTwo(ms), overlapsLastDelay: delayBegan < _delayEnded);
            _delayEnded = now;
        }

        // The second longest delay of both periods together: a period's second longest, or the shorter of the two longest.
        var lagMs = Math.Max(Math.Min(_previous.Longest, _current.Longest), Math.Max(_previous.Second, _current.Second));
        var hasChanged = lagMs != Ms;
        Ms = lagMs;
        return hasChanged;
    }

    /// <summary>
    /// Updates the two longest delays of the current period. Several threads may notice the same delay. So a delay that overlaps the
    /// previous one may raise the longest, but never counts as a second delay.
    /// </summary>
    private void AddDelay(int delayMs, bool overlapsLastDelay)
    {
        if (!overlapsLastDelay)
        {
            _current.Second = delayMs > _current.Longest ? _current.Longest : Math.Max(delayMs, _current.Second);
        }

        _current.Longest = Math.Max(delayMs, _current.Longest);
    }

    private static int RoundUpToPowerOfTwo(double ms)
    {
        var roundedMs = 2 * NormalMs;
        while (roundedMs < ms)
        {
            roundedMs *= 2;
        }

        return roundedMs;
    }
}
