namespace Flotilla.Shards.Hosting.Moves;

/// <summary>
/// The time of a shard at one moment, as its leader knows it. Records expire by their shard's <em>log time</em>, which may differ between
/// shards. So when slots move, the two shards exchange their times, to convert the expiry times of the records.
/// </summary>
/// <param name="LogTimeMs">The timestamp that a log entry would get.</param>
/// <param name="OffsetMs">The log time minus the wall time (<see cref="Primitives.ShardTime"/>).</param>
public readonly record struct ShardClock(long LogTimeMs, long OffsetMs)
{
    /// <summary>What a move must add to the source's log times, so that its records keep their remaining lifetimes at the target.</summary>
    /// <remarks>
    /// Normally the shift is the difference of the two offsets, which also keeps the records' wall times exactly. But after the wall
    /// clocks were set, one shard may have corrected its offset while the other has not. To detect that, the difference is compared with
    /// the log times: the target has read its log time after the source made the offer, and before the answer arrived. If the difference
    /// of the offsets does not fit into that interval, the difference of the log times is used. A later correction changes neither log
    /// time, so the result holds for the whole move.
    /// </remarks>
    /// <param name="offeredAtMs">The source's log time before it offered the slots.</param>
    /// <param name="source">The source when the answer had arrived.</param>
    /// <param name="target">The target when it answered.</param>
    public static long ShiftMs(long offeredAtMs, ShardClock source, ShardClock target)
    {
        var byOffsetsMs = target.OffsetMs - source.OffsetMs;
        var leastMs = target.LogTimeMs - source.LogTimeMs;
        var mostMs = target.LogTimeMs - offeredAtMs;
        var isPossible = byOffsetsMs >= leastMs - PeerClocks.ToleranceMs && byOffsetsMs <= mostMs + PeerClocks.ToleranceMs;
        return isPossible ? byOffsetsMs : leastMs;
    }
}
