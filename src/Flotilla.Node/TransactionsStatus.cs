using Flotilla.Contracts.Http;
using Flotilla.Raft;
using Flotilla.Topology;

namespace Flotilla.Node;

/// <summary>The state of a replica's cross-shard transactions (two-phase commit): see <see cref="TransactionsDocument"/>.</summary>
/// <param name="Committed">The transactions that the shard decided to commit while this process was its leader.</param>
/// <param name="Conflicts">The attempts that the shard rejected while this process was its leader.</param>
/// <param name="Open">The number of transactions that hold locks on keys of this shard.</param>
/// <param name="Oldest">Since when the oldest open transaction has waited, and the shard that decides its outcome; null for none.</param>
public sealed record TransactionsStatus(long Committed, long Conflicts, int Open, (Instant Since, ShardId WaitsFor)? Oldest)
{
    /// <summary>A transaction counts as stuck after this long. An election followed by its abort would take less time.</summary>
    private const int StuckMs = 5_000;

    /// <summary>The status as a document, with the age computed now, because an idle replica publishes no new status.</summary>
    public TransactionsDocument Now => Oldest is var (since, waitsFor)
        ? new(Committed, Conflicts, Open, (long)Math.Max(0, NodeClock.Now.MsSince(since)), waitsFor.Value)
        : new(Committed, Conflicts, Open);

    /// <summary>The stuck transactions. Only leaders report them, because a follower may just be behind.</summary>
    internal static IEnumerable<StatusProblem> Problems(IEnumerable<ReplicaStatus> replicas) =>
        from replica in replicas
        let doc = replica.Transactions?.Now
        where replica.Role == Role.Leader && doc?.OldestMs >= StuckMs
        select new StatusProblem(
            StatusProblem.Bad,
            $"Shard {replica.Shard} has keys locked by a transaction that has waited for shard {doc.WaitsFor} for over {StuckMs / 1000} s. "
                + "They become free once both shards take writes and reach each other.")
        { Kind = StatusKinds.StuckTransaction, Shard = replica.Shard.Value };
}
