namespace Flotilla.Cli.Bench;

/// <summary>
/// Measures the longest time without a successful write during a benchmark, overall and for each shard. This is the outage that clients see
/// in a failover. Thread-safe.
/// </summary>
internal sealed class WriteGaps
{
    private readonly Gap _all;
    private readonly SortedDictionary<int, Gap> _shards = [];

    /// <summary>Starts at a moment, in microseconds of any clock. Shard 0 means unknown and is not tracked.</summary>
    public WriteGaps(long start, IEnumerable<int> shards)
    {
        Start = start;
        _all = new Gap(start);
        foreach (var shard in shards.Where(s => s != 0))
        {
            _shards[shard] = new Gap(start);
        }
    }

    /// <summary>When measuring started.</summary>
    public long Start { get; }

    /// <summary>Records that a shard acknowledged a write at this moment.</summary>
    public void Success(int shard, long at)
    {
        _all.Success(at);
        if (_shards.TryGetValue(shard, out var gap))
        {
            gap.Success(at);
        }
    }

    /// <summary>The longest gap until now: its length, and its beginning relative to the start, both in microseconds.</summary>
    public (long Length, long Begin) Longest(long now)
    {
        var (length, begin) = _all.Longest(now);
        return (length, begin - Start);
    }

    /// <summary>The longest gap of each shard.</summary>
    public IReadOnlyList<(int Shard, long Length, long Begin)> LongestByShard(long now)
    {
        var gaps = new List<(int Shard, long Length, long Begin)>();
        foreach (var (shard, gap) in _shards)
        {
            var (length, begin) = gap.Longest(now);
            gaps.Add((shard, length, begin - Start));
        }

        return gaps;
    }

    private sealed class Gap(long start)
    {
        private readonly Lock _gate = new();
        private long _lastSuccessAt = start;
        private long _longest;
        private long _longestBeganAt = start;

        public void Success(long at)
        {
            lock (_gate)
            {
                if (at - _lastSuccessAt > _longest)
                {
                    (_longest, _longestBeganAt) = (at - _lastSuccessAt, _lastSuccessAt);
                }

                _lastSuccessAt = Math.Max(_lastSuccessAt, at);
            }
        }

        public (long Length, long Begin) Longest(long now)
        {
            lock (_gate)
            {
                return now - _lastSuccessAt > _longest ? (now - _lastSuccessAt, _lastSuccessAt) : (_longest, _longestBeganAt);
            }
        }
    }
}
