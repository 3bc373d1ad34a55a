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
    /// <summary>A byte of small records passes the log of every replica, and so costs about as much as 32 bytes of a snapshot.</summary>
    private const int Weight = 32;

    /// <summary>After a longer pause, the missed bytes are not sent later.</summary>
    private const double MaxStepMs = 20;

    private Instant _lastGrantAt;
    private Instant _nextGrantAt;
    private long _unpaid;

    /// <summary>Pays for what the replicas have spent, and divides a new allowance among them.</summary>
    public void Grant(IReadOnlyList<HostedReplica> moving)
    {
        var now = NodeClock.Now;
        if (now < _nextGrantAt)
        {
            return;
        }

        var stepBytes = (long)(throttle.Rate * Math.Min(now.MsSince(_lastGrantAt), MaxStepMs) / 1000 / Weight);
        _lastGrantAt = now;

        // Charge at most one step now, and the rest with the next steps. A replica that has overspent pauses by itself meanwhile.
        var paid = Math.Min(Volatile.Read(ref _unpaid), stepBytes);
        Interlocked.Add(ref _unpaid, -paid);
        _nextGrantAt = throttle.Pay(Weight * paid);
        var bytes = stepBytes / moving.Count;

        // AllowMoveBytes gives a replica its new allowance, and returns what the replica has spent.
        foreach (var hosted in moving)
        {
            hosted.Loop.Inbox.Post(
                LoopInput.ForAct(hosted, (replica, _) => Interlocked.Add(ref _unpaid, replica.Moves.AllowMoveBytes(bytes))));
        }
    }
}
