using Flotilla.Node.Tests.Clusters;
using Flotilla.Raft;
using Flotilla.Topology;
using Flotilla.Wire.Peers;
using static Flotilla.Simulation.WholeNodes.SimulatedCluster;

namespace Flotilla.Node.Tests;

/// <summary>
/// Nodes keep their leaders together, and spread them by load or by a flag. A node checks once a second, and hands a shard over after it
/// has wanted that for ten seconds.
/// </summary>
public sealed class LeaderTests
{
    private static readonly ShardId Shard = new(1);

    [SimulatedFact(Seeds = "1"), Slow]
    public async Task A_new_cluster_has_its_leaders_on_one_node_and_a_transferred_one_returns_there()
    {
        var (cluster, first) = await StartTogetherAsync();
        var other = (first + 1) % 3;
        await Claim.PassAsync(30); // No node hands a shard over twice within this time.
        await cluster[other].Changes.TransferAsync(new ShardId(first + 1), Id(other), MembershipSteps.ChangeTimeout).IsDoneAsync();
        await MovesInDueTimeAsync(cluster, new ShardId(first + 1), first);
        Assert.True(cluster.Log.Has(2202, "leaders cost less on one node") && !cluster.Log.Has(2202, "--leaders spread"));
    }

    [SimulatedFact(Seeds = "1"), Slow]
    public async Task A_busy_node_gives_shards_to_their_preferred_nodes_but_not_to_a_busy_one()
    {
        // A load counts as its mean over five seconds.
        var (cluster, first) = await StartTogetherAsync();
        var (busy, idle) = ((first + 1) % 3, (first + 2) % 3);
        cluster[busy].Host.Load = cluster[first].Host.Load = 1;
        await Claim.WithinAsync(18, () => cluster.LeaderOf(new ShardId(idle + 1)) == idle, "the idle node leads its shard");
        await Claim.PassAsync(12);
        Assert.False(cluster.Log.Has(2202, $"node {Id(busy)}, because this node is busy"));
        cluster[busy].Host.Load = 0.5;
        await Claim.WithinAsync(18, () => cluster.LeaderOf(new ShardId(busy + 1)) == busy, "the other node leads its shard");
    }

    [SimulatedFact(Seeds = "1")]
    public async Task One_node_that_keeps_leaders_spread_makes_all_do_so()
    {
        var cluster = await StartAsync(3, change: static options => options with { SpreadsLeaders = options.NodeId == Id(2) });
        await Claim.PassAsync(14);
        Assert.True(IsSpread(cluster[0]) && !cluster.Log.Has(2202, "leaders cost less on one node"));
    }

    [SimulatedFact(Seeds = "1")]
    public async Task The_node_at_which_a_shard_is_born_leads_it_for_ten_seconds_and_then_the_preferred_one()
    {
        var (cluster, born) = (await StartAsync(3, shards: 1), new ShardId(2));
        await Claim.WithinAsync(9.9 + 4.5, () => IsSpread(cluster[0]), "the first shard is led by its first voter");
        var there = cluster.LeaderOf(Shard);
        Assert.Equal(ChangeCode.Done, (await cluster[there].Changes.AddShardAsync(born, cluster[there].Http)).Code);
        await Claim.ThroughoutAsync(10, () => !cluster.Log.Has(2202, $"Shard {born}:"), "it is not handed over");
        await Claim.WithinAsync(6, () => cluster.LeaderOf(born) is >= 0 and var leader && leader != there, "another node leads it");
        Assert.Equal((there, true), (cluster.LeaderOf(Shard), cluster.Log.Has(2202, $"Shard {born}:")));
    }

    [SimulatedFact(Seeds = "1"), Slow]
    public async Task A_node_that_comes_back_leads_again_what_it_should_lead_first_and_not_before_its_disk_has_space()
    {
        var cluster = await StartAsync(3);
        var (disk, firsts) = (cluster[0].Host.Disk, cluster[0].Gateway.Status.Shards.Select(static shard => shard.Voters[0]).ToList());
        await cluster[0].StopAsync();
        disk.CapacityBytes = disk.UsedBytes + 1000;
        await cluster[0].StartAsync();
        await cluster[1].Gateway.WriteAsync("k", "v");
        await Claim.ThroughoutAsync(15, () => !cluster.Log.Has(2202, "node n1"), "no shard is handed over to a full disk");
        disk.CapacityBytes = 100L << 30;
        await MovesInDueTimeAsync(cluster, Shard, 0);
        await Claim.WithinAsync(
            0.01, () => cluster[0].Gateway.Status.Shards.Select(static shard => shard.Leader).SequenceEqual(firsts),
            "the first voters lead");
        Assert.Equal("v", await cluster[0].Gateway.ReadAsync("k"));
    }

    private static bool IsSpread(WholeNode node) => node.Gateway.Status.Shards.All(static shard => shard.Leader == shard.Voters[0]);

    private static async Task MovesInDueTimeAsync(SimulatedCluster cluster, ShardId shard, int to)
    {
        await Claim.PassAsync(9.9);
        Assert.NotEqual(to, cluster.LeaderOf(shard));
        await Claim.WithinAsync(4.5, () => cluster.LeaderOf(shard) == to, "the leader moves");
    }

    private static async Task<(SimulatedCluster Cluster, int Leader)> StartTogetherAsync()
    {
        var cluster = await StartAsync(3, change: static options => options with { SpreadsLeaders = false });
        await Claim.WithinAsync(
            2.5,
            () => cluster.Running.Any(node => cluster[node].Gateway.Status.Local.All(static replica => replica.Role == Role.Leader)),
            "one node leads all shards");
        return (cluster, cluster.LeaderOf(Shard));
    }
}
