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
internal sealed record SlotCensus(IReadOnlyList<CountedShard> Shards, OwnershipView View)
{
    /// <summary>The plan for these holdings.</summary>
    public SlotRepair Repair { get; } = new(Shards.Select(static shard => shard.Holdings), View);

    /// <summary>Asks all nodes that are up. Returns null if slots or leaders have changed meanwhile.</summary>
    /// <remarks>
    /// The shards answer at different times, so a slot that moves could be missed at both its shards. The nodes are therefore asked twice.
    /// Epochs only rise, so equal answers show that all of them held between the two rounds.
    /// </remarks>
    public static async Task<SlotCensus?> TakeAsync(ClusterState cluster, PeerCalls calls, Gossip gossip)
    {
        var first = await SurveyAsync(cluster, calls);
        var second = await SurveyAsync(cluster, calls);
        var isStable = first.Length == second.Length
            && first.Zip(second).All(static pair => pair.First.Holdings.IsSameAs(pair.Second.Holdings));
        return isStable ? new SlotCensus(second, gossip.View) : null;
    }

    // For each shard, takes the answer of its leader, or else that of the replica from which the shard would be recovered.
    private static async Task<CountedShard[]> SurveyAsync(ClusterState cluster, PeerCalls calls)
    {
        var nodes = cluster.Nodes.Keys.Where(cluster.IsAlive);
        var results = await calls.CallAllAsync(nodes, PeerCalls.AnyShard, new SurveySlots(), AdminClient.CallTimeout);
        var answers =
            from result in results
            from holdings in (result.Reply as HoldingsReply)?.Replicas ?? []
            group new CountedShard(result.Peer, holdings) by holdings.Key into replicas
            orderby replicas.Key
            select replicas.MaxBy(static one => (one.Holdings.Source == HoldingsSource.Leader, one.Holdings.LogEnd));
        return [.. answers];
    }
}
