namespace Flotilla.Raft.Snapshots;

/// <summary>A follower has installed a snapshot, and now gets the log that was written meanwhile. The leader keeps that log.</summary>
/// <remarks>
/// <list type="number">
/// <item>It ends only when the follower lacks no more than the tail that every replica keeps. So no second snapshot follows.</item>
/// <item>Beyond a lead, writers add at most half as much as the follower gets. So it ends, and the log is bounded.</item>
/// </list>
/// </remarks>
/// <param name="log">The leader's log.</param>
/// <param name="installed">The last entry of the snapshot.</param>
internal sealed class CatchUp(RaftLog log, LogIndex installed)
{
    private readonly LogIndex _lastAtStart = log.LastIndex;
    private readonly long _appendedAtStart = log.AppendedBytes;
    private readonly long _lagAtStart = log.BytesAfter(installed);

    /// <summary><see cref="LeadOver"/> when the follower last stood still. Writers do not wait until all that is made up for.</summary>
    public long LeadAtStandstill { get; set; }

    /// <summary>Whether a follower with the entries up to this one needs no more log than the tail.</summary>
    public bool IsDoneAt(LogIndex match, long tailBytes) => match >= _lastAtStart && log.BytesAfter(match) <= tailBytes;

    /// <summary>The bytes that writers have added, less half of those that a follower with these entries has got.</summary>
    public long LeadOver(LogIndex match)
    {
        var written = log.AppendedBytes - _appendedAtStart;
        var received = _lagAtStart + written - log.BytesAfter(match);
        return written - (received / 2);
    }
}
