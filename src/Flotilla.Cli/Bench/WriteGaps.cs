namespace Flotilla.Cli.Bench;

/// <summary>
/// Measures the longest time without a successful write during a benchmark, overall and for each shard. This is the outage that clients see
/// in a failover. Thread-safe.
/// </summary>
internal sealed class WriteGaps
{
    private readonly GapTracker _all;
    private readonly SortedDictionary<int, GapTracker> _shards = [];

    /// <summary>Starts measuring. Times are in microseconds. Shard 0 stands for an unknown shard, and is not tracked.</summary>
    public WriteGaps(long start, IEnumerable<int> shards)
    {
        Start = start;
        _all = new GapTracker(start);
        foreach (var shard in shards.Where(s => s != 0))
        {
            _shards[shard] = new GapTracker(start);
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

    private sealed class GapTracker(long start)
    {
        private readonly Lock _gate = new();
        private long _lastSuccessAt = start;
        private long _longest;
        private long _longestBeganAt = start;

        public void Success(long at)
        {
            lock (_gate)
            {
                var length = at - _lastSuccessAt;
                if (length > _longest)
                {
                    _longest = length;
                    _longestBeganAt = _lastSuccessAt;
                }

                // Clients may report their successes out of order.
                _lastSuccessAt = Math.Max(_lastSuccessAt, at);
            }
        }

        public (long Length, long Begin) Longest(long now)
        {
            lock (_gate)
            {
                // The gap since the last success is still open, and may already be the longest.
                var openLength = now - _lastSuccessAt;
                return openLength > _longest ? (openLength, _lastSuccessAt) : (_longest, _longestBeganAt);
            }
        }
    }
}
