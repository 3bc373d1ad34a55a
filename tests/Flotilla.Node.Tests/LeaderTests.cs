using System.Collections.Concurrent;
using System.Diagnostics;
using Flotilla.Node.Tests.Clusters;
using Flotilla.Raft;
using Flotilla.Topology;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Tests;

/// <summary>Real nodes keep their leaders together, and spread them by load or by a flag.</summary>
public sealed class LeaderTests
{
    [Fact]
    public async Task A_new_cluster_has_its_leaders_on_one_node_and_a_transferred_one_returns_there()
    {
        await using var cluster = await TestCluster.StartAsync(3, change: static o => o with { SpreadsLeaders = false, SteadyMs = 1000 });
        var shard = new ShardId(2);
        var other = (await TogetherAsync(cluster) + 1) % 3;
        var answer = await cluster[other].Changes.TransferAsync(shard, TestCluster.Id(other), TimeSpan.FromSeconds(60));
        Assert.Equal(ChangeCode.Done, answer.Code);
        await Eventually.IsTrueAsync(() => cluster.Log.Has(2202, "leaders cost less on one node"), "a leader is handed over");
        await TogetherAsync(cluster);
        Assert.False(cluster.Log.Has(2202, "--leaders spread"));
    }

    [Fact]
    public async Task A_busy_node_gives_shards_to_their_preferred_nodes_but_not_to_a_busy_one()
    {
        var loads = new ConcurrentDictionary<NodeId, double>();
        await using var cluster = await TestCluster.StartAsync(
            3, change: o => o with { SpreadsLeaders = false, SteadyMs = 3000, Load = () => loads.GetValueOrDefault(o.NodeId) });
        var first = await TogetherAsync(cluster);
        var (busy, idle) = ((first + 1) % 3, (first + 2) % 3);
        loads[TestCluster.Id(busy)] = loads[TestCluster.Id(first)] = 1;
        await Eventually.IsTrueAsync(() => cluster.LeaderOf(new ShardId(idle + 1)) == idle, "the idle node leads its shard");
        Assert.False(cluster.Log.Has(2202, $"node {TestCluster.Id(busy)}, because this node is busy"));

        // Both other nodes are busy now, because on an overloaded machine an election may have given the shard to either.
        (loads[TestCluster.Id(busy)], loads[TestCluster.Id(idle)]) = (0.5, 1);
        await Eventually.IsTrueAsync(() => cluster.LeaderOf(new ShardId(busy + 1)) == busy, "the other node leads its shard");
    }

    [Fact]
    public async Task One_node_that_keeps_leaders_spread_makes_all_do_so()
    {
        await using var cluster = await TestCluster.StartAsync(
            3, change: static o => o with { SteadyMs = 1000, SpreadsLeaders = o.NodeId == TestCluster.Id(2) });
        await Eventually.IsTrueAsync(
            () => cluster[0].Gateway.View.Shards.All(s => s.Leader == s.Voters[0]), "every shard is led by its first voter");
        Assert.False(cluster.Log.Has(2202, "leaders cost less on one node"));
    }

    [Fact]
    public async Task Whoever_a_shard_is_born_at_leads_it_for_its_time_at_least_and_then_another_one_if_that_is_meant_to()
    {
        const int steadyMs = 4000;
        await using var cluster = await TestCluster.StartAsync(3, shards: 1, change: static o => o with { SteadyMs = steadyMs });
        var (first, born) = (new ShardId(1), new ShardId(2));
        await Eventually.IsTrueAsync(
            () => cluster[0].Gateway.View.Shards.All(s => s.Leader == s.Voters[0]),
            "the first shard is led by its first voter", seconds: 90);
        var there = await cluster.LeaderAsync(first);

        // The new shard begins on the node that leads the other shard. Its leadership should move away once it has more voters.
        var began = Stopwatch.StartNew();
        Assert.Equal(ChangeCode.Done, (await cluster[there].Changes.AddShardAsync(born, cluster.OptionsOf(there).Http)).Code);
        var isHandedOver = false;
        await Eventually.IsTrueAsync(
            () => (isHandedOver |= cluster.Log.Has(2202, $"Shard {born}:"))
                || (cluster.LeaderOf(born) is >= 0 and var leader && leader != there),
            "it is handed over", seconds: 90);

        // On a busy machine the node may have lost the leadership in an election before.
        Assert.True(!isHandedOver || began.Elapsed.TotalMilliseconds >= steadyMs, $"after {began.Elapsed}");
        await Eventually.IsTrueAsync(
            () => cluster.LeaderOf(born) is >= 0 and var leader && leader != cluster.LeaderOf(first),
            "each node leads one of the two", seconds: 120);
    }

    [Fact]
    public async Task A_node_that_comes_back_leads_again_what_it_is_meant_to_lead_first_and_not_before_its_disk_has_room()
    {
        const int steadyMs = 1000;
        await using var cluster = await TestCluster.StartAsync(3, change: static o => o with { SteadyMs = steadyMs });
        await cluster.StopAsync(0);
        await cluster.LeadersAsync();
        int Handovers() => cluster.Log.Lines.Count(static l => l.Id.Id == 2202 && l.Text.Contains("n1", StringComparison.Ordinal));
        var earlier = Handovers();
        TrickyDisk? disk = null;
        await cluster.StartNodeAsync(0, inner => disk = new TrickyDisk(inner) { FreeBytesLeft = 1000 });
        await cluster.LeadersAsync();
        await cluster[1].Gateway.PutSurelyAsync("k", "v");

        // The present leader knows that the preferred node's disk is full, and does not hand over to it.
        var meant = cluster[1].Gateway.View.Shards.Where(s => s.Voters[0] == TestCluster.Id(0)).Select(s => s.Shard).ToArray();
        Assert.NotEmpty(meant);
        var deadline = DateTime.UtcNow.AddMilliseconds(steadyMs + 3000);
        await Eventually.IsTrueAsync(() => DateTime.UtcNow > deadline || Handovers() > earlier, "longer than a fit one would wait");
        Assert.Equal(earlier, Handovers());
        disk!.FreeBytesLeft = null;
        await Eventually.IsTrueAsync(() => meant.All(s => cluster.LeaderOf(s) == 0), "it leads again");
        await Eventually.IsTrueAsync(
            () => cluster[0].Gateway.View.Shards.All(s => s.Leader == s.Voters[0]), "every shard is led by its first voter");
        Assert.Equal("v", await cluster[0].Gateway.ReadAsync("k"));
    }

    private static async Task<int> TogetherAsync(TestCluster cluster)
    {
        var node = -1;
        await Eventually.IsTrueAsync(
            () => (node = cluster.LeaderOf(new ShardId(1))) >= 0
                && cluster[node].Gateway.View.Local.All(static replica => replica.Role == Role.Leader),
            "one node leads all shards");
        return node;
    }
}
