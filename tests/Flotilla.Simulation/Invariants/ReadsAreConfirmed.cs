using Flotilla.Raft;
using Flotilla.Raft.Quorum;
using Flotilla.Simulation.Nodes;
using Flotilla.Testing;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Simulation.Invariants;

/// <summary>
/// In the modes raft, sync and chain a replica answers a linearizable read only after answers that other replicas sent after the read
/// arrived. A leader needs them from the rest of a majority, and a follower from one replica (hazard 31). For a leader with leases they
/// may be as old as a lease.
/// </summary>
/// <remarks>
/// Without them a read is stale only if another leader has written meanwhile, which few runs bring about. This check needs no such luck.
/// </remarks>
public sealed class ReadsAreConfirmed(Scheduler scheduler) : Invariant
{
    private const long LongestLeaseUs = (long)(Raft.Raft.LeaseMs * 1000 / NodeClock.SlowestRate);

    private readonly Dictionary<HostedReplica, Dictionary<NodeId, long>> _lastSentUs = [];

    /// <summary>A message arrives that was sent at this time.</summary>
    public void Heard(HostedReplica hosted, NodeId from, Message message, long sentUs)
    {
        // A refusal without a conflict answers a request of an earlier term.
        if (message is ReadIndexReply { Ok: true } or (AppendEntriesReply and ({ Success: true } or { ConflictIndex.Value: > 0 })))
        {
            _lastSentUs.TryAdd(hosted, []);
            _lastSentUs[hosted][from] = Math.Max(sentUs, _lastSentUs[hosted].GetValueOrDefault(from));
        }
    }

    /// <summary>A linearizable read arrives. Call the result if the read is served.</summary>
    public Action Arrived(HostedReplica hosted)
    {
        var (arrivedUs, neededThen) = (scheduler.NowUs, Needed(hosted));
        var leaseReads = hosted.Replica.Raft.LeaseReads;
        return () =>
        {
            // Role, members and mode may have changed while the read waited.
            var needed = Math.Min(neededThen, Needed(hosted));
            var sinceUs = arrivedUs - (hosted.ReadsByLease && hosted.Replica.Raft.LeaseReads > leaseReads ? LongestLeaseUs : 0);
            var heard = _lastSentUs.GetValueOrDefault(hosted)?.Values.Count(sentUs => sentUs >= sinceUs) ?? 0;
            if (heard < needed)
            {
                throw Broken($"{hosted.Name} serves a read, but has heard of {heard} other replicas since it arrived, not of {needed}");
            }
        };
    }

    private static int Needed(HostedReplica hosted)
    {
        var raft = hosted.Replica.Raft;
        var others = Majority.Of(raft.Configuration.Voters.Count) - 1;
        return hosted.Replica.Ownership.Mode is ShardMode.Quorum or ShardMode.Async ? 0
            : raft.Role == Role.Leader ? others
            : Math.Min(others, 1);
    }
}
