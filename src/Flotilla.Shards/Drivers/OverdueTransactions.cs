using Flotilla.Raft;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Hosting.Modes;
using Flotilla.Shards.Requests.Transactions;
using Flotilla.Shards.State.Transactions;

namespace Flotilla.Shards.Drivers;

/// <summary>
/// Finds the transactions over several shards that their gateway has not finished in time, perhaps because it has crashed. The leader then
/// finishes them itself (docs/internals/transactions.md).
/// <para>A two-phase commit can leave two things behind: a <em>part</em>, which is a prepared write whose keys stay locked, and a
/// <em>decision</em>, which is the stored outcome at the shard that coordinates the transaction.</para>
/// </summary>
internal sealed class OverdueTransactions(ReplicaContext context, SyncModes modes) : ReplicaPart(context)
{
    /// <summary>
    /// The applied index at each recent call of <see cref="Find"/>. It tells for how long an entry has been applied, at least.
    /// </summary>
    private readonly List<(Instant At, LogIndex Applied)> _samples = [];

    /// <summary>
    /// The parts and decisions that have exceeded their timeout. Call it regularly, because their age counts from the first call that has
    /// seen them. A part from before a restart is also overdue once it is twice as old as its timeout by the log time. If the log time
    /// jumps, that only aborts one attempt of the transaction. In the modes sync and chain, nothing is reported before all in-sync members
    /// have stored it.
    /// </summary>
    public (Part[] Parts, Decision[] Decisions) Find(Instant now)
    {
        var storedByAll = modes.HeldByAll ?? LastApplied;
        _samples.Add((now, LastApplied));

        // Of the samples that are older than the longest possible timeout, only the newest is still needed.
        var oldestNeeded = _samples.FindLastIndex(sample => now.MsSince(sample.At) >= TransactionAttempt.MaxTimeoutMs);
        _samples.RemoveRange(0, Math.Max(0, oldestNeeded));
        if (!Leads || Context.IsConverting)
        {
            return ([], []);
        }

        Part[] parts = [.. Machine.Transactions.Parts.Where(part => IsOverdue(part.Attempt, part.Index) || IsOld(part))];
        Decision[] decisions = [.. Machine.Transactions.Decisions.Where(decision => IsOverdue(decision.Attempt, decision.Index))];
        return (parts, decisions);

        // An entry is overdue if it was already applied at a sample that is at least one timeout old. Without such a sample, FindLast
        // returns the index 0, so nothing is overdue.
        bool IsOverdue(TransactionAttempt attempt, LogIndex index) =>
            index <= storedByAll && index <= _samples.FindLast(sample => now.MsSince(sample.At) >= attempt.TimeoutMs).Applied;

        // The samples are lost in a restart, but the log time is not.
        bool IsOld(Part part) => part.Index <= storedByAll && Machine.LogTimeMs - part.LogTimeMs >= 2 * part.Attempt.TimeoutMs;
    }
}
