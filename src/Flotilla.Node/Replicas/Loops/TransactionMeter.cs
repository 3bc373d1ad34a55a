using Flotilla.Raft;
using Flotilla.Shards;
using Flotilla.Shards.State.Transactions;

namespace Flotilla.Node.Replicas.Loops;

/// <summary>Counts a replica's transactions for operators. Only for its loop.</summary>
internal sealed class TransactionMeter
{
    private (TransactionTable? Table, long Commits, bool Led) _seen;
    private (LogIndex Index, Instant Since) _oldest;
    private long _committed;

    /// <summary>Call it often, and when the role changes. A part's age counts from the first call that finds it the oldest.</summary>
    public TransactionsStatus? Measure(Replica replica, Instant now)
    {
        var (table, oldest) = (replica.Transactions, replica.Transactions.Oldest);

        // Only leaders count, so that the counts of all nodes add up. A new leader may first apply what others have counted.
        _committed += _seen.Led && _seen.Table == table ? table.Commits - _seen.Commits : 0;
        _seen = (table, table.Commits, replica.Raft.Role == Role.Leader);
        _oldest = oldest is null || oldest.Index == _oldest.Index ? _oldest : (oldest.Index, now);
        return _committed + replica.Admission.Conflicts + table.Commits + table.Ended + table.Parts.Count == 0
            ? null
            : new(
                _committed, replica.Admission.Conflicts, table.Parts.Count,
                oldest is null ? null : (_oldest.Since, oldest.Attempt.Anchor.Shard));
    }
}
