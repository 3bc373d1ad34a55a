using Flotilla.Raft;

namespace Flotilla.Node.Replicas.Pacing;

/// <summary>How long some requests have waited at the replicas of this node.</summary>
/// <param name="Count">The number of requests.</param>
/// <param name="SumUs">The sum of their times, in microseconds.</param>
internal readonly record struct Latencies(long Count, long SumUs)
{
    /// <summary>A longer wait counts as this, so that one request behind a lock does not outweigh all others.</summary>
    private const long LongestUs = 250_000;

    public double MeanMs => SumUs / 1000.0 / Count;

    /// <summary>The requests that were added to earlier totals.</summary>
    public Latencies Since(Latencies earlier) => new(Count - earlier.Count, SumUs - earlier.SumUs);

    /// <summary>Returns the totals with one more request. A request whose beginning is "never" is left out.</summary>
    public Latencies With(Instant began, Instant ended) =>
        began == Instant.Never ? this : new(Count + 1, SumUs + Math.Min(ended.Microseconds - began.Microseconds, LongestUs));
}
