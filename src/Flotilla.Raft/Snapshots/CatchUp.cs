namespace Flotilla.Raft.Snapshots;

/// <summary>
/// Tracks a follower that has installed a snapshot, and now receives the entries written meanwhile. The leader must keep those entries, and
/// throttles writes if the follower cannot keep up. The <i>lead</i> measures how far the writers are ahead of the follower.
/// </summary>
/// <remarks>
/// <list type="number">
/// <item>The catch-up ends only when the follower lacks no more than the log tail that every replica keeps. So no second snapshot
/// follows.</item>
/// <item>The <i>lead</i> says how far the writers are ahead of the follower (<see cref="LeadOver"/>). Once it reaches
/// <c>StreamLeadBytes</c>, they add at most half as much as the follower receives. So the catch-up ends, and the log is bounded.</item>
/// </list>
/// </remarks>
/// <param name="log">The leader's log.</param>
/// <param name="installed">The last entry of the snapshot.</param>
internal sealed class CatchUp(RaftLog log, LogIndex installed)
{
    private readonly LogIndex _lastAtStart = log.LastIndex;
    private readonly long _appendedAtStart = log.AppendedBytes;
    private readonly long _lagAtStart = log.BytesAfter(installed);

    /// <summary>
    /// <see cref="LeadOver"/> when the follower last stalled. Writes are held back only while the lead also exceeds this.
    /// </summary>
    public long LeadAtStandstill { get; set; }

    /// <summary>Whether a follower with the entries up to this one needs no more log than the tail.</summary>
    public bool IsDoneAt(LogIndex match, long tailBytes) => match >= _lastAtStart && log.BytesAfter(match) <= tailBytes;

    /// <summary>
    /// The bytes written since the catch-up began, minus half of the bytes that a follower at this match index has received.
    /// </summary>
    public long LeadOver(LogIndex match)
    {
        var written = log.AppendedBytes - _appendedAtStart;
        var received = _lagAtStart + written - log.BytesAfter(match);
        return written - (received / 2);
    }
}
