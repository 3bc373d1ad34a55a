using Flotilla.Node.Tests.Clusters;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Tests;

/// <summary>A shard is added while a node is partitioned.</summary>
public sealed class NewShardTests
{
    [SimulatedFact]
    public async Task A_command_for_all_shards_includes_one_of_which_its_node_had_not_heard()
    {
        var cluster = await SimulatedCluster.StartAsync(nodes: 3, shards: 1);
        var (leader, away, _) = cluster.Roles();
        cluster.Isolate(Array.IndexOf(cluster.Nodes(), away));
        await Claim.PassAsync(3);
        await leader.AddShardAsync(2);
        var switching = away.Changes.SetModeAsync(ShardMode.Quorum, shards: null, force: false, TimeSpan.FromSeconds(20));
        await Claim.PassAsync(1);
        cluster.World.Network.HealAll();
        await switching.IsDoneAsync();
        Assert.Equal([1, 2], (await switching).Shards.Select(static progress => progress.Shard.Value));
    }

    [SimulatedFact]
    public async Task A_node_that_was_just_partitioned_adds_no_shard()
    {
        var cluster = await SimulatedCluster.StartAsync(nodes: 3, shards: 1);
        cluster.Isolate(0);
        var answer = await cluster[0].Changes.AddShardAsync(new ShardId(2), address: null);
        Assert.Equal(ChangeCode.NotReady, answer.Code);
        Assert.Contains("no majority", answer.Detail, StringComparison.Ordinal);
        Assert.Single(cluster[0].Gateway.Status.Shards);
    }

    [SimulatedFact]
    public async Task A_router_adds_no_shard_at_a_node_that_the_other_nodes_cannot_reach()
    {
        var cluster = await SimulatedCluster.StartAsync(nodes: 3, shards: 1);
        var (process, router) = await cluster.StartRouterAsync();
        var (_, partitioned, _) = cluster.Roles();
        await Claim.PassAsync(1);
        cluster.Isolate(Array.IndexOf(cluster.Nodes(), partitioned));

        var refusal = await AddShardAsync();
        Assert.Equal(ChangeCode.Unreachable, refusal.Code);
        Assert.False(refusal.IsInDoubt);
        Assert.Contains("no majority", refusal.Detail, StringComparison.Ordinal);
        Assert.Single(partitioned.Gateway.Status.Shards);

        cluster.World.Network.HealAll();
        var answer = await AddShardAsync();
        Assert.Equal(ChangeCode.Done, answer.Code);

        Task<ShardAnswer> AddShardAsync() => process.Enter(() => router.Changes.AddShardAsync(new ShardId(2), partitioned.Rpc));
    }
}
