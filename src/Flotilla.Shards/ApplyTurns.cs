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
/// <param name="workPerPass">The budget of each of the two groups. The flush that exceeds it is the last one that applies.</param>
public sealed class ApplyTurns(long workPerPass = 64 << 10)
{
    private long _lastTurn;
    private long _workBehind;
    private long _workOfOthers;

    /// <summary>The turn for long reads, which the replicas of a loop also share.</summary>
    internal LongReadTurn LongReads { get; } = new();

    /// <summary>Begins a pass, and puts its replicas into the order in which to flush them.</summary>
    public void Begin<T>(List<T> flushed, Func<T, Replica> replicaOf)
    {
        ArgumentNullException.ThrowIfNull(flushed);
        ArgumentNullException.ThrowIfNull(replicaOf);
        (_workBehind, _workOfOthers) = (0, 0);

        // The order only matters if some replica has a backlog.
        foreach (var one in flushed)
        {
            if (replicaOf(one).Turn != 0)
            {
                Sort(flushed, replicaOf);
                return;
            }
        }
    }

    /// <summary>Whether a replica may apply entries in this pass.</summary>
    internal bool MayApply(Replica replica) => (replica.Turn == 0 ? _workOfOthers : _workBehind) < workPerPass;

    /// <summary>Accounts for a replica's flush. If it has had its turn and is still behind, it goes to the end of the queue.</summary>
    internal void Applied(Replica replica, long work)
    {
        var wasQueued = replica.Turn != 0;
        if (wasQueued)
        {
            _workBehind += work;
        }
        else
        {
            _workOfOthers += work;
        }

        if (!replica.IsBehind)
        {
            replica.Turn = 0;
        }
        else if (!wasQueued || work > 0)
        {
            _lastTurn++;
            replica.Turn = _lastTurn;
        }
    }

    // A method of its own, so that other passes allocate no closure.
    private static void Sort<T>(List<T> flushed, Func<T, Replica> replicaOf) =>
        flushed.Sort((a, b) => replicaOf(a).Turn.CompareTo(replicaOf(b).Turn));
}
