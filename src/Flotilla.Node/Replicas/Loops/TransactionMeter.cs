using Flotilla.Raft;
using Flotilla.Shards;
using Flotilla.Shards.State.Transactions;

namespace Flotilla.Node.Replicas.Loops;

/// <summary>Counts a replica's cross-shard transactions for operators. Only for its loop.</summary>
internal sealed class TransactionMeter
{
    private (TransactionTable? Table, long Commits, bool WasLeader) _lastCall;
    private (LogIndex Index, Instant Since) _oldest; // The oldest open transaction's log entry, and when it became the oldest.
    private long _committed;

    /// <summary>
    /// Returns the counts; null if the replica has seen no transactions. Call it often, and when the role changes. The age of the oldest
    /// open transaction counts from the first call that finds it the oldest.
    /// </summary>
    public TransactionsStatus? Measure(Replica replica, Instant now)
    {
        var table = replica.Transactions;
        var oldest = table.Oldest;

        // Commits are counted only while this replica leads, so that the counts of all nodes can be added up. A new leader may still count
        // a few that its predecessor has counted too. If the table was replaced, as by a snapshot, the two totals can't be compared.
        if (_lastCall.WasLeader && _lastCall.Table == table)
        {
            _committed += table.Commits - _lastCall.Commits;
        }

        _lastCall = (table, table.Commits, replica.Raft.Role == Role.Leader);
        if (oldest is not null && oldest.Index != _oldest.Index)
        {
            _oldest = (oldest.Index, now);
        }

        var hasSeenNothing = _committed + replica.Admission.Conflicts + table.Commits + table.Ended + table.Parts.Count == 0;
        if (hasSeenNothing)
        {
            return null;
        }

        // A transaction's parts are its prepared writes in each shard. Its anchor is the shard that decides its outcome.
        return new(
            _committed, replica.Admission.Conflicts, Open: table.Parts.Count,
            oldest is null ? null : (_oldest.Since, oldest.Attempt.Anchor.Shard));
    }
}
