using Flotilla.Shards.Admission.Reads;
using Flotilla.Shards.Apply;

namespace Flotilla.Shards;

/// <summary>
/// Bounds the <see cref="Work"/> of all replicas in one pass of a loop, however many of them have entries to apply. Those that are behind
/// take turns. The others have a budget of their own, so a backlog elsewhere does not delay them. Only for the loop's thread.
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
        (replica.Turn == 0 ? ref _workOfOthers : ref _workBehind) += work;
        replica.Turn = !replica.IsBehind ? 0 : replica.Turn == 0 || work > 0 ? ++_lastTurn : replica.Turn;
    }

    // A method of its own, so that other passes allocate no closure.
    private static void Sort<T>(List<T> flushed, Func<T, Replica> replicaOf) =>
        flushed.Sort((a, b) => replicaOf(a).Turn.CompareTo(replicaOf(b).Turn));
}
