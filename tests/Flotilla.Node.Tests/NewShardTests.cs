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
}
