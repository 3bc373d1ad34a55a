using Flotilla.Raft;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Hosting.Modes;
using Flotilla.Shards.Requests.Transactions;
using Flotilla.Shards.State.Transactions;

namespace Flotilla.Shards.Drivers;

/// <summary>Finds the transactions of a shard that their gateways have not ended (docs/internals/transactions.md).</summary>
internal sealed class OverdueTransactions(ReplicaContext context, SyncModes modes) : ReplicaPart(context)
{
    private readonly List<(Instant At, LogIndex Applied)> _samples = [];

    /// <summary>
    /// The parts and decisions that have exceeded their timeout. Call it regularly: their age counts from the first call that has seen
    /// them. The age of a part from before a restart is measured in log time; a jump of the log time only costs an attempt. In sync and
    /// chain
    /// a decision is not reported before all in-sync members hold it.
    /// </summary>
    public (Part[] Parts, Decision[] Decisions) Find(Instant now)
    {
        var held = modes.HeldByAll ?? LastApplied;
        _samples.Add((now, LastApplied));
        _samples.RemoveRange(0, Math.Max(0, _samples.FindLastIndex(sample => now.MsSince(sample.At) >= TransactionAttempt.MaxTimeoutMs)));
        return !Leads ? ([], []) : (
            [.. Machine.Transactions.Parts.Where(part => IsOverdue(part.Attempt, part.Index) || IsOld(part))],
            [.. Machine.Transactions.Decisions.Where(decision => IsOverdue(decision.Attempt, decision.Index))]);

        bool IsOverdue(TransactionAttempt attempt, LogIndex index) =>
            index <= held && index <= _samples.FindLast(sample => now.MsSince(sample.At) >= attempt.TimeoutMs).Applied;

        bool IsOld(Part part) => part.Index <= held && Machine.LogTimeMs - part.LogTimeMs >= 2 * part.Attempt.TimeoutMs;
    }
}
