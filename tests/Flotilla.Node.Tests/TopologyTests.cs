using Flotilla.Node.Tests.Clusters;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using Flotilla.Topology.Gossip;

namespace Flotilla.Node.Tests;

/// <summary>What nodes and routers know about the cluster, and how they learn it.</summary>
public sealed class TopologyTests
{
    private static readonly ShardId Shard = new(1);

    [SimulatedFact]
    public async Task A_node_that_hosts_nothing_and_a_router_are_told_of_another_leader()
    {
        var cluster = await SimulatedCluster.StartAsync(4, shards: 1);
        var (process, host) = await cluster.StartRouterAsync(options => options with { Nodes = [cluster[3].Http] });
        var router = WholeNode.In(process, host.Gateway);
        await Claim.WithinAsync(0.05, () => router.Status.Shards is [{ Leader.IsNone: false }], "the router knows the shard");
        var before = router.Status.Shards[0];
        Assert.True(before is { State: "active", Ranges: [(0, 16383)] });
        Assert.StartsWith($"{before.Term.Value}.", before.Version, StringComparison.Ordinal);

        await cluster[cluster.LeaderOf(Shard)].StopAsync();
        Assert.All(
            [cluster[3].Gateway.Status.Shards[0], router.Status.Shards[0]],
            now => Assert.Equal((SimulatedCluster.Id(cluster.LeaderOf(Shard)), true), (now.Leader, now.Term > before.Term)));
        await router.WriteAsync("k", "v");
        Assert.Equal("v", await cluster[3].Gateway.ReadAsync("k"));

        // An exchange with a node that has no replica does not count, so that node must go.
        await cluster[3].StopAsync();
        await Claim.PassAsync(1.25);
        await Claim.ThroughoutAsync(3, () => router.Status.AgeMs < 1300, "the router compares what it knows each second");
    }

    [SimulatedFact]
    public async Task What_no_broadcast_brought_comes_with_an_exchange()
    {
        var cluster = SimulatedCluster.Make(3, shards: 1, change: Steps.WithoutBootstrapId);
        await using var peer = await FakePeer.StartAsync(cluster[1].Options);
        peer.IsTalkative = false;
        await cluster[0].StartAsync();
        await Claim.WithinAsync(0.02, () => peer.Heard.OfType<GossipMessage.Digest>().Any(), "the node asks as the stream begins");

        // The peer changes its descriptor, and tells nobody. In the same exchange the node sends what the peer lacks: its own record.
        peer.Describe(static shard => shard with { Version = new DescriptorVersion(9, 40), Leader = "n2", State = ShardState.Leaving });
        await Claim.WithinAsync(
            1.5, () => cluster[0].Gateway.Status.Shards is [{ State: "leaving", Version: "9.40", Leader.Value: "n2" }],
            "the node pulls it");
        var pushed = peer.Heard.OfType<GossipMessage.News>().SelectMany(static news => news.Items);
        await Claim.WithinAsync(0.01, () => pushed.Any(static item => item is NodeItem { Record.Node: "n1" }), "the node pushes its own");
    }

    [SimulatedFact]
    public async Task A_node_that_was_down_while_the_leader_changed_knows_it_as_soon_as_a_stream_stands()
    {
        var cluster = await SimulatedCluster.StartAsync(4, shards: 1);
        await cluster.InTurnAsync(static node => node.StopAsync(), 3, cluster.LeaderOf(Shard));
        var now = cluster[cluster.LeaderOf(Shard)].Gateway.Status.Shards[0];
        await cluster[3].StartAsync();
        await cluster.AllSeeAsync(0.02, status => (status.Shards[0].Leader, status.Shards[0].Term) == (now.Leader, now.Term), "it knows");
    }

    [SimulatedFact, Trait("Hazard", "53")]
    public async Task A_node_keeps_what_it_knows_on_its_disk_and_does_without_if_that_is_damaged()
    {
        var cluster = await SimulatedCluster.StartAsync(4, shards: 1);
        var node = cluster[3];
        await Claim.PassAsync(1.5); // It saves once a second.
        var version = node.Gateway.Status.Shards[0].Version;
        await cluster.InTurnAsync(static one => one.KillAsync(), 3, 2, 1, 0);
        await node.StartAsync();
        Assert.Equal((version, true), (node.Gateway.Status.Shards[0].Version, version != "0.0"));

        await node.StopAsync();
        var bytes = node.Host.Disk.Content("topology");
        bytes[bytes.Length / 2] ^= 1;
        node.Host.Disk.SetContent("topology", bytes);
        await node.StartAsync();
        Assert.True(cluster.Log.Has(2405, "was ignored"));
        Assert.True(node.Gateway.Status.Shards is [{ Version: "0.0", Ranges: [(0, 16383)] }]);
        await cluster.InTurnAsync(static one => one.StartAsync(), 0, 1, 2);
        await node.Gateway.WriteAsync("k", "v");
    }
}
