using Flotilla.Raft;

namespace Flotilla.Node.Replicas.Loops;

/// <summary>
/// The deadlines of a loop's replicas, so that a pass of the loop can step the replicas that are due without scanning all of them. Only the
/// loop uses it.
/// </summary>
/// <remarks>
/// Most deadlines move to a later time before they are reached, so the heap is updated lazily. The replica keeps its old entry, and gets a
/// later one only when that entry reaches the top. Only an earlier deadline adds an entry at once. A replica may therefore have several
/// entries, of which only the one at <see cref="HostedReplica.TimerAt"/> is valid.
/// </remarks>
internal sealed class Deadlines
{
    private readonly PriorityQueue<HostedReplica, Instant> _heap = new();

    /// <summary>The next deadline; <see cref="Instant.Never"/> if there is none.</summary>
    public Instant Next => PeekEarliest()?.Deadline ?? Instant.Never;

    /// <summary>Sets the deadline of a replica after a step.</summary>
    public void Set(HostedReplica hosted, Instant deadline)
    {
        var needsEarlierEntry = hosted.SetDeadline(deadline);
        if (needsEarlierEntry)
        {
            _heap.Enqueue(hosted, deadline);
        }
    }

    /// <summary>Returns a replica that is due, and removes it until its next deadline is set; null if none is due.</summary>
    public HostedReplica? TakeDue(Instant now)
    {
        if (PeekEarliest() is not { } hosted || hosted.Deadline > now)
        {
            return null;
        }

        _heap.Dequeue();
        hosted.ClearTimer();
        return hosted;
    }

    /// <summary>The replica with the earliest deadline, or null. On the way it drops or renews outdated entries.</summary>
    private HostedReplica? PeekEarliest()
    {
        while (_heap.TryPeek(out var hosted, out var entryAt))
        {
            var isCurrentEntry = hosted.TimerAt == entryAt && !hosted.IsGone;
            if (isCurrentEntry && hosted.Deadline <= entryAt)
            {
                return hosted;
            }

            _heap.Dequeue();
            if (isCurrentEntry)
            {
                // The deadline was postponed after this entry was made, so queue the replica again at the later time.
                hosted.ClearTimer();
                Set(hosted, hosted.Deadline);
            }
        }

        return null;
    }
}
