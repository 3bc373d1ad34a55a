using Flotilla.Node.Cluster;
using Flotilla.Topology;
using Microsoft.Extensions.Logging;

namespace Flotilla.Node.Gateways.Watching;

/// <summary>What all watches of a process share.</summary>
/// <param name="Cluster">The shards.</param>
/// <param name="Sources">Asks their replicas.</param>
/// <param name="Feed">The feed of the process.</param>
/// <param name="Log">Gets internal errors.</param>
internal sealed record WatchServices(ClusterState Cluster, IWatchSources Sources, CurrentFeed Feed, ILogger Log)
{
    /// <summary>Limits the watches that read by themselves.</summary>
    public Turns ReaderTurns { get; } = new(256);

    /// <summary>Ends the waits of the watches at their timeouts.</summary>
    public WatchAlarms Alarms { get; } = new();

    /// <summary>The shards that have no leader, or whose leader is not alive, in ascending order.</summary>
    public IReadOnlyList<ShardId> LeaderlessShards() =>
        ShardsWhere(static (cluster, route) => route.Leader.Leader is var leader && (leader.IsNone || !cluster.IsAlive(leader)));

    /// <summary>The shards that can't write the expiry of their records, in ascending order.</summary>
    public IReadOnlyList<ShardId> OverdueShards() => ShardsWhere(static (_, route) => route.IsOverdue);

    /// <summary>Whether a watch at a position can continue with a subscription.</summary>
    public bool CanJoin(WatchPosition position, FeedSubscription subscription)
    {
        // The feed would never report the end of a shard that was retired before it started. The watch must read that end by itself.
        var awaitsRetiredShard = position.Shards.Any(
            shard => !shard.IsOver && !subscription.Start.Has(shard.Shard) && Cluster.Table.Of(shard.Shard) is null);
        return position.HasReached(subscription.Start) && !awaitsRetiredShard;
    }

    // Every heartbeat of every watch asks for these shards, so the usual answer allocates nothing.
    private IReadOnlyList<ShardId> ShardsWhere(Func<ClusterState, ShardRoute, bool> isListed)
    {
        List<ShardId>? listed = null;
        var shards = Cluster.Table.Shards;
        for (var i = 0; i < shards.Count; i++)
        {
            if (isListed(Cluster, shards[i]))
            {
                listed ??= [];
                listed.Add(shards[i].Shard);
            }
        }

        return listed is null ? [] : [.. listed.Order()];
    }
}
