using Flotilla.Node.Cluster;
using Flotilla.Node.Network;
using Flotilla.Raft;
using Flotilla.Shards.Drivers.Recovery;
using Flotilla.Topology.Ownership;

namespace Flotilla.Node.Operations.Admin;

/// <summary>The holdings of a shard, and the node whose replica has them.</summary>
internal sealed record CountedShard(NodeId Node, SlotHoldings Holdings);

/// <summary>What all shards had of the slots at one moment, and the repair that follows from it.</summary>
/// <param name="Shards">The shards of which a replica has answered, in order.</param>
/// <param name="View">What the shards have published.</param>
/// <param name="Absent">The nodes that have not described all their replicas.</param>
internal sealed record SlotCensus(IReadOnlyList<CountedShard> Shards, OwnershipView View, IReadOnlyList<NodeId> Absent)
{
    /// <summary>The plan for these holdings.</summary>
    public SlotRepair Repair { get; } = new(Shards.Select(static shard => shard.Holdings), View, Absent);

    /// <summary>Asks all nodes that are up. Returns null if slots or leaders have changed meanwhile, or if a copy may be unseen.</summary>
    /// <remarks>
    /// The shards answer at different times, so a slot that moves could be missed at both its shards. The nodes are therefore asked twice.
    /// Epochs only rise, so equal answers show that all of them held between the two rounds.
    /// </remarks>
    public static async Task<SlotCensus?> TakeAsync(ClusterState cluster, PeerCalls calls, Gossip gossip)
    {
        var (first, _) = await SurveyAsync(cluster, calls);
        var (second, absent) = await SurveyAsync(cluster, calls);
        var isStable = first.Length == second.Length
            && first.Zip(second).All(static pair => pair.First.Holdings.IsSameAs(pair.Second.Holdings));

        // The repair waits for any other shard that has not answered, but it would pass over a retired one.
        var missesRetiredShard = second.Any(shard => !IsReady(shard.Holdings) && cluster.IsRetired(shard.Holdings.Key));
        return isStable && !missesRetiredShard
            ? new SlotCensus([.. second.Where(static shard => IsReady(shard.Holdings))], gossip.View, absent)
            : null;
    }

    private static bool IsReady(SlotHoldings holdings) => holdings.Source != HoldingsSource.NotReady;

    // For each shard, takes the answer of its leader, or else that of the replica from which the shard would be recovered.
    private static async Task<(CountedShard[] Shards, NodeId[] Absent)> SurveyAsync(ClusterState cluster, PeerCalls calls)
    {
        NodeId[] nodes = [.. cluster.Nodes.Keys.Order()];
        var results = await calls.CallAllAsync(
            nodes.Where(cluster.IsAlive), PeerCalls.AnyShard, new SurveySlots(), AdminClient.CallTimeout);
        var answers =
            from result in results
            from holdings in (result.Reply as HoldingsReply)?.Replicas ?? []
            group new CountedShard(result.Peer, holdings) by holdings.Key into replicas
            orderby replicas.Key
            select replicas.MaxBy(static one => (one.Holdings.Source == HoldingsSource.Leader, IsReady(one.Holdings), one.Holdings.LogEnd));
        var present = results.Where(static result => result.Reply is HoldingsReply reply && reply.Replicas.All(IsReady));
        return ([.. answers], [.. nodes.Except(present.Select(static result => result.Peer))]);
    }
}
