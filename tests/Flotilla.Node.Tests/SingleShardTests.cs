using System.Text.Json;
using Flotilla.Node.Tests.Clusters;
using Flotilla.Raft;
using Flotilla.Topology;
using Flotilla.Wire.Peers;
using static Flotilla.Node.Tests.Clusters.MembershipSteps;

namespace Flotilla.Node.Tests;

/// <summary>
/// Processes with one shard each, as <c>flotilla shard</c> starts them: they form one cluster, and each serves its own shard only.
/// </summary>
public sealed class SingleShardTests
{
    private readonly SimulatedCluster _cluster = SimulatedCluster.Make(0);

    [SimulatedFact(Seeds = "1"), Slow]
    public async Task Shards_that_are_started_one_by_one_in_any_order_are_one_cluster_and_again_after_a_restart_in_any_order()
    {
        MakeFirst(3);
        var others = Task.WhenAll(_cluster[2].StartAsync(), _cluster[1].StartAsync());
        await _cluster.WaitsAsync(others, 2007, "Node 3-1 waits");
        await _cluster.WaitsAsync(others, 2007, "Node 2-1 waits");
        await _cluster[0].StartAsync();
        await others.Within(TimeSpan.FromSeconds(0.5));
        await _cluster.HaveSharesAsync(5, 1, 2, 3);
        await Task.WhenAll(Enumerable.Range(0, 20).Select(i => _cluster[i % 3].Gateway.WriteAsync($"k{i}", $"v{i}")));

        await AddToShardAsync(_cluster[1], Make(2, 2));
        await _cluster.InTurnAsync(static node => node.KillAsync());
        await _cluster.InTurnAsync(static node => node.StartAsync(), 3, 2, 0, 1);
        await _cluster.HaveSharesAsync(1, 1, 2, 3);
        await Task.WhenAll(Enumerable.Range(0, 20).Select(async i => Assert.Equal($"v{i}", await _cluster[2].Gateway.ReadAsync($"k{i}"))));
    }

    [SimulatedFact(Seeds = "1"), Slow]
    public async Task A_process_that_died_on_its_way_goes_on_where_it_was()
    {
        MakeFirst(2);
        var (first, second) = (_cluster[0], _cluster[1]);

        // The first process exited after it had made its data directory, and before it bootstrapped the cluster.
        var whole = first.Options;
        first.Options = whole with { InitialCluster = [], Single = whole.Single! with { Peers = [] } };
        await _cluster.WaitsAsync(first.StartAsync(), 3002, "Node 1-1 belongs to no cluster yet");
        await first.KillAsync();
        first.Options = whole;
        await first.StartAsync();

        // The other process exited after it had joined the cluster, and before its shard was created.
        whole = second.Options;
        second.Options = whole with { Single = null, Join = first.Rpc };
        await second.StartAsync();
        Assert.Empty(second.Gateway.Status.Local);
        second.Options = whole;

        // After another restart the existing shard is not created again.
        for (var i = 0; i < 2; i++)
        {
            await second.KillAsync();
            await second.StartAsync();
            await _cluster.HaveSharesAsync(5, 1, 2);
        }

        await Claim.ThroughoutAsync(3, () => _cluster.Log.Count(2406) == 1, "the shard is created once");
        Assert.Equal(first.Gateway.Status.ClusterId, second.Gateway.Status.ClusterId);
    }

    [SimulatedFact(Seeds = "1"), Trait("Hazard", "17")]
    public async Task A_first_node_that_lost_its_disk_enters_its_old_cluster_by_its_old_command_and_begins_nothing()
    {
        MakeFirst(2);
        await _cluster.InTurnAsync(static node => node.StartAsync());
        var (first, second, third) = (_cluster[0], _cluster[1], Make(1, 2));
        await AddToShardAsync(first, third);
        await AddToShardAsync(first, Make(1, 3));
        await _cluster.HaveSharesAsync(5, 1, 2);
        await second.Gateway.WriteAsync("a", "1");

        await ComesBackEmptyAsync(first, "Shard 1: node 1-1");
        Assert.Equal("1", await first.Gateway.ReadAsync("a"));
        await third.RemoveAsync(first).IsDoneAsync();
        await third.Changes.AddNodeAsync(first.Options.NodeId, first.Rpc, ShardChoice.Hosted, ChangeTimeout).IsDoneAsync();

        // Shard 2 has only one node, so its records are gone for good. The other nodes know the shard, so no empty shard replaces it.
        await ComesBackEmptyAsync(second, "Shard 2: node 2-1");
        Assert.Equal((1, false), (_cluster.Log.Count(2406), _cluster.Log.Has(2400, "number 2:")));

        async Task ComesBackEmptyAsync(WholeNode node, string who)
        {
            await node.LoseDiskAsync();
            await node.StartAsync();
            await Claim.WithinAsync(
                0.2, () => _cluster.Log.Has(2408, $"{who} has no replica of it yet: the shard exists already"), "it says what to do");
            Assert.Equal((third.Gateway.Status.ClusterId, 0), (node.Gateway.Status.ClusterId, node.Gateway.Status.Local.Count));
        }
    }

    [SimulatedFact(Seeds = "1"), Trait("Hazard", "17")]
    public async Task A_first_node_that_lost_its_disk_waits_for_a_peer_that_still_reads_its_log()
    {
        MakeFirst(2);
        await _cluster.InTurnAsync(static node => node.StartAsync());
        await _cluster.HaveSharesAsync(5, 1, 2);
        var began = _cluster[1].Gateway.Status.ClusterId;
        await _cluster[0].LoseDiskAsync();
        await _cluster[1].KillAsync();
        _cluster[1].Host.DiskHangs = true;
        _ = _cluster[1].StartAsync();
        await Claim.PassAsync(0.01);
        var start = _cluster[0].StartAsync();
        await Claim.ThroughoutAsync(15, () => !start.IsCompleted, "it waits longer than for a silent peer");
        _cluster[1].Host.DiskHangs = false;
        await start.Within(TimeSpan.FromSeconds(0.25));
        Assert.Equal(began, _cluster[0].Gateway.Status.ClusterId);
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_shard_without_peers_is_added_at_its_address_and_a_process_keeps_to_its_shard()
    {
        await Make(1, 1).StartAsync();
        var (changes, fourth, four, five) = (_cluster[0].Changes, Make(4, 1), new ShardId(4), new ShardId(5));
        var nobody = await changes.AddShardAsync(four, fourth.Http);
        Assert.Equal(ChangeCode.Unknown, nobody.Code);
        Assert.Contains($"No node is known at {fourth.Http}", nobody.Detail, StringComparison.Ordinal);
        nobody = await changes.AddShardAsync(four, address: null);
        Assert.Contains("flotilla shard --shard-id 4 --node-id 1", nobody.Detail, StringComparison.Ordinal);

        var start = fourth.StartAsync();
        await _cluster.WaitsAsync(start, 3002, "Node 4-1 belongs to no cluster yet");
        var node = JsonElement.Parse((await fourth.HttpGetAsync("/status")).Text).GetProperty("node");
        Assert.Equal($"4-1 {fourth.Rpc} 4", $"{node.GetProperty("id")} {node.GetProperty("rpc")} {node.GetProperty("shard").GetInt32()}");
        Assert.Equal(ChangeCode.OtherShard, (await changes.AddShardAsync(five, fourth.Http)).Code);
        Assert.False(start.IsCompleted);

        var born = await changes.AddShardAsync(four, fourth.Http);
        Assert.Equal((ChangeCode.Done, "joining", new NodeId("4-1")), (born.Code, born.State, born.Node));
        await start;
        await _cluster.HaveSharesAsync(5, 1, 4);
        Assert.True(await changes.AddShardAsync(four, fourth.Http) is { Code: ChangeCode.Done, State: "active" });
        Assert.Equal(ChangeCode.Refused, (await changes.AddShardAsync(four, _cluster[0].Http)).Code);
        Assert.Equal(ChangeCode.OtherShard, (await changes.AddShardAsync(five, fourth.Http)).Code);

        // The node refuses to join another shard. Asked to join all shards, it joins its own.
        await changes.AddNodeAsync(born.Node, null, ShardChoice.One(new ShardId(1)), ChangeTimeout).EndsAsync(ChangeCode.OtherShard);
        var all = await changes.AddNodeAsync(born.Node, null, ShardChoice.All, ChangeTimeout).IsDoneAsync();
        Assert.Equal(four, Assert.Single(all.Shards).Shard);
    }

    [SimulatedFact(Seeds = "1"), Slow]
    public async Task Nobody_adds_such_a_process_by_himself_but_a_node_with_join_asks_for_it()
    {
        var (first, second) = (Make(1, 1), Make(1, 2));
        second.Options = second.Options with { Join = first.Rpc };
        await _cluster.InTurnAsync(static node => node.StartAsync());
        await _cluster.VotesAsync(2, second);

        // An ordinary node joins the same cluster. The shard that it creates wants three replicas, but no other node is free.
        await _cluster.JoinThroughAsync(0);
        await _cluster.AreConnectedAsync();
        Assert.True(await first.Changes.AddShardAsync(new ShardId(7), address: null) is { Code: ChangeCode.Done, Node.Value: "n3" });
        await _cluster.HaveSharesAsync(5, 1, 7);
        Assert.Equal(("1-1 1-2, n3", 0), (Voters(), _cluster.Log.Count(2205)));

        // A removed node does not come back by itself.
        await first.RemoveAsync(second).IsDoneAsync();
        await second.StopAsync();
        await second.StartAsync();
        await Claim.WithinAsync(
            0.02, () => second.Gateway.Status.Local is [{ Standing: Standing.Removed }], "it knows that it was removed");
        await Claim.ThroughoutAsync(6, () => Voters() == "1-1, n3", "it stays out");

        string Voters() => string.Join(", ", first.Gateway.Status.Shards.Select(static shard => string.Join(' ', shard.Voters)));
    }

    /// <summary>Makes a node, which does not run yet.</summary>
    private WholeNode Make(int shard, int number)
    {
        var single = new SingleShard(new ShardId(shard), number, []);
        return _cluster[_cluster.Add(contact: null, options => options with
        {
            NodeId = single.Name,
            Single = single,
            Shards = 1,
            InitialCluster = (shard, number) == (1, 1) ? [new(single.Name, $"{options.Rpc}")] : [],
        })];
    }

    /// <summary>Makes the first node of so many shards. Each has all others as its peers.</summary>
    private void MakeFirst(int shards)
    {
        var nodes = Enumerable.Range(1, shards).Select(shard => Make(shard, 1)).ToList();
        nodes.ForEach(node => node.Options = node.Options with
        {
            Single = node.Options.Single! with { Peers = [.. nodes.Except([node]).Select(static peer => peer.Http)] },
        });
    }

    private async Task AddToShardAsync(WholeNode member, WholeNode node)
    {
        await _cluster.WaitsAsync(node.StartAsync(), 3002, $"Node {node.Options.NodeId} belongs");
        var added = await member.Changes.AddNodeAsync(node.Options.NodeId, node.Rpc, ShardChoice.Hosted, ChangeTimeout).IsDoneAsync();
        Assert.Single(added.Shards);
    }
}
