using Flotilla.Shards.Admission.Reads;
using Flotilla.Shards.Apply;

namespace Flotilla.Shards;

/// <summary>
/// Shares the time for applying log entries fairly among the replicas of one event loop. It bounds their total <see cref="Work"/> in each
/// pass of the loop, however many of them have entries to apply. Only for the loop's thread.
/// <para>Replicas with a backlog share one budget and are served round-robin: each has a ticket number, <see cref="Replica.Turn"/>, and the
/// lowest goes first. Replicas without a backlog have the number 0. They share a second budget, so that a backlog elsewhere does not delay
/// them.</para>
/// </summary>
/// <param name="workPerPass">The size of each of the two budgets. The replica that exhausts a budget may exceed it.</param>
public sealed class ApplyTurns(long workPerPass = 64 << 10)
{
    private const long NoBacklog = 0;

    private long _lastTurn;
    private long _workWithBacklog;
    private long _workWithoutBacklog;

    /// <summary>The turn for long reads, which the replicas of a loop also share.</summary>
    internal LongReadTurn LongReads { get; } = new();

    /// <summary>Begins a pass, and puts its replicas into the order in which to flush them.</summary>
    public void Begin<T>(List<T> flushed, Func<T, Replica> replicaOf)
    {
        ArgumentNullException.ThrowIfNull(flushed);
        ArgumentNullException.ThrowIfNull(replicaOf);
        _workWithBacklog = 0;
        _workWithoutBacklog = 0;

        // The order only matters if some replica has a backlog.
        foreach (var item in flushed)
        {
            if (replicaOf(item).Turn != NoBacklog)
            {
                Sort(flushed, replicaOf);
                return;
            }
        }
    }

    /// <summary>Whether a replica may apply entries in this pass.</summary>
    internal bool MayApply(Replica replica) => (replica.Turn == NoBacklog ? _workWithoutBacklog : _workWithBacklog) < workPerPass;

    /// <summary>Accounts for a replica's flush. If it has had its turn and is still behind, it goes to the end of the queue.</summary>
    internal void Applied(Replica replica, long work)
    {
        var wasQueued = replica.Turn != NoBacklog;
        if (wasQueued)
        {
            _workWithBacklog += work;
        }
        else
        {
            _workWithoutBacklog += work;
        }

        if (!replica.IsBehind)
        {
            replica.Turn = NoBacklog;
        }
        else if (!wasQueued || work > 0)
        {
            _lastTurn++;
            replica.Turn = _lastTurn;
        }
    }

    // A method of its own, so that passes without a sort do not allocate the lambda's closure.
    private static void Sort<T>(List<T> flushed, Func<T, Replica> replicaOf) =>
        flushed.Sort((a, b) => replicaOf(a).Turn.CompareTo(replicaOf(b).Turn));
}
