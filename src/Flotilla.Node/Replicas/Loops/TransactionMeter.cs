using Flotilla.Raft;
using Flotilla.Shards;
using Flotilla.Shards.State.Transactions;

namespace Flotilla.Node.Replicas.Loops;

/// <summary>Counts a replica's cross-shard transactions for operators. Only for its loop.</summary>
internal sealed class TransactionMeter
{
    private (TransactionTable? Table, long Commits, bool Led) _seen; // The state at the last call.
    private (LogIndex Index, Instant Since) _oldest;
    private long _committed;

    /// <summary>
    /// Returns the counts; null if the replica has seen no transactions. Call it often, and when the role changes. The age of the oldest
    /// prepared write (part) counts from the first call that finds it the oldest.
    /// </summary>
    public TransactionsStatus? Measure(Replica replica, Instant now)
    {
        var table = replica.Transactions;
        var oldest = table.Oldest;

        // Only leaders count, so that the counts of all nodes add up. A new leader may first apply what others have counted.
        if (_seen.Led && _seen.Table == table)
        {
            _committed += table.Commits - _seen.Commits;
        }

        _seen = (table, table.Commits, replica.Raft.Role == Role.Leader);
        if (oldest is not null && oldest.Index != _oldest.Index)
        {
            _oldest = (oldest.Index, now);
        }

        var hasSeenNothing = _committed + replica.Admission.Conflicts + table.Commits + table.Ended + table.Parts.Count == 0;
        if (hasSeenNothing)
        {
            return null;
        }

        return new(
            _committed, replica.Admission.Conflicts, table.Parts.Count,
            oldest is null ? null : (_oldest.Since, oldest.Attempt.Anchor.Shard));
    }
}
