using Flotilla.Node.Replicas.Loops;
using Flotilla.Raft;

namespace Flotilla.Node.Replicas.Pacing;

/// <summary>
/// Throttles slot moves and purges (deletions of the records that have moved away). They run on the event loops, which must not block. So
/// this class gives each replica an allowance of bytes, charges the <see cref="BulkThrottle"/> for what was spent, and gives the next
/// allowance only when the throttle permits. One thread at a time.
/// </summary>
internal sealed class MoveAllowances(BulkThrottle throttle)
{
    /// <summary>The throttle counts a moved byte as this many, because moved records go through the log of every replica.</summary>
    private const int Weight = 32;

    /// <summary>One grant covers at most this much time, so that a long pause between two grants is not followed by a burst.</summary>
    private const double MaxGrantMs = 20;

    private Instant _lastGrantAt;
    private Instant _nextGrantAt;
    private long _unpaidBytes;

    /// <summary>Pays for what the replicas have spent, and divides a new allowance among them.</summary>
    public void Grant(IReadOnlyList<HostedReplica> moving)
    {
        var now = NodeClock.Now;
        if (now < _nextGrantAt)
        {
            return;
        }

        var grantMs = Math.Min(now.MsSince(_lastGrantAt), MaxGrantMs);
        var grantBytes = (long)(throttle.Rate * grantMs / 1000 / Weight);
        _lastGrantAt = now;

        // Pay at most one grant now, and the rest with the next grants. A replica that has overspent pauses by itself meanwhile.
        var paid = Math.Min(Volatile.Read(ref _unpaidBytes), grantBytes);
        Interlocked.Add(ref _unpaidBytes, -paid);
        _nextGrantAt = throttle.Pay(Weight * paid);
        var bytesPerReplica = grantBytes / moving.Count;

        // AllowMoveBytes gives a replica its new allowance, and returns what the replica has spent.
        foreach (var hosted in moving)
        {
            hosted.Loop.Inbox.Post(
                LoopInput.ForAct(hosted, (replica, _) => Interlocked.Add(ref _unpaidBytes, replica.Moves.AllowMoveBytes(bytesPerReplica))));
        }
    }
}
