using Flotilla.Node.Cluster;
using Flotilla.Topology;
using Flotilla.Topology.Ownership;

namespace Flotilla.Node.Operations.Shards;

/// <summary>
/// Finds the slots that a recovery may take from their owner, or that have no owner. An old copy of such a slot may be the last one, so
/// nobody deletes it: neither the shard that the slot has left, nor a node with the replica of a retired shard.
/// </summary>
internal static class SlotsAtRisk
{
    /// <summary>The slots without an owner that has a leader and a majority; all slots during a recovery.</summary>
    public static SlotSet Of(ClusterState cluster, OwnershipView view) => view.IsRecovering
        ? SlotSet.All
        : cluster.Table.Shards.Where(route => !IsAvailable(route, cluster))
            .Aggregate(view.Unowned, static (slots, route) => slots.Union(route.Slots));

    private static bool IsAvailable(ShardRoute route, ClusterState cluster) =>
        !route.Leader.Leader.IsNone && route.Voters.Count(cluster.IsAlive) * 2 > route.Voters.Count;
}
