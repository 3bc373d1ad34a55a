using Flotilla.Node.Cluster;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Shards.Drivers.Placement;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Node.Operations.Placement;

/// <summary>
/// A shard as the routing table shows it. This process uses it to estimate which replica the shard's leader will move next.
/// </summary>
/// <param name="Shard">The shard's members and size.</param>
/// <param name="IsAsync">The shard runs in mode async, where a change of members needs an answer from every voter.</param>
internal sealed record SurveyedShard(ShardMembership Shard, bool IsAsync)
{
    /// <summary>The shard can change its members now.</summary>
    public bool CanChange => Shard.HasMajority && !(IsAsync && Shard.Silent.Count > 0);

    /// <summary>All shards. One without a replica here gets the mean size of the others, since shards are of similar size.</summary>
    public static List<SurveyedShard> All(ClusterState cluster, FleetSurvey survey)
    {
        var routes = cluster.Table.Shards.Where(static route => route.Voters.Count > 0).ToList();
        var meanBytes = (long)(routes.Average(BytesOf) ?? 0);
        return routes.ConvertAll(route => new SurveyedShard(
            Shard: survey.Of(route) with { Bytes = BytesOf(route) ?? meanBytes },
            IsAsync: route.Facts is { Mode: ShardMode.Async, IsOpen: true }));

        static long? BytesOf(ShardRoute route) => route.ReadsHere && route.Local is { } local ? MemoryMonitor.BytesOf(local.Status) : null;
    }
}
