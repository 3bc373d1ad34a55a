using System.Net;
using Flotilla.Node.Tests.Clusters;
using Flotilla.Topology;
using Flotilla.Wire.Peers;
using Flotilla.Wire.Rpc;

namespace Flotilla.Node.Tests;

/// <summary>What a node answers while it starts, and just after.</summary>
public sealed class StartTests
{
    [SimulatedFact]
    public async Task A_node_that_reads_its_data_answers_probes_and_says_what_it_does()
    {
        var node = (await SimulatedCluster.StartAsync(1, shards: 1))[0];
        await node.KillAsync();
        node.Host.DiskHangs = true;
        var start = node.StartAsync();
        await Claim.PassAsync(0.01);
        Assert.Equal((HttpStatusCode.OK, "ok\n"), await node.HttpGetAsync("/livez"));
        var (ready, status) = (await node.HttpGetAsync("/readyz"), await node.HttpGetAsync("/status"));
        Assert.Equal((HttpStatusCode.ServiceUnavailable, HttpStatusCode.ServiceUnavailable), (ready.Status, status.Status));
        Assert.Contains("reading its log", ready.Text, StringComparison.Ordinal);
        Assert.Contains("\"not_joined\"", status.Text, StringComparison.Ordinal);
        Assert.DoesNotContain("\"node\"", status.Text, StringComparison.Ordinal); // Nobody may take it for a node that waits to be added.
        Assert.Equal("not_joined", (await Assert.ThrowsAsync<RpcException>(() => node.GrpcGetAsync("k"))).Status.FlotillaCode);
        node.Host.DiskHangs = false;
        await start;
        await Claim.WithinAsync(0.7, async () => (await node.HttpGetAsync("/readyz")).Status == HttpStatusCode.OK, "it is ready");
    }

    [SimulatedFact]
    public async Task A_node_whose_disk_is_full_when_it_joins_says_so_and_joins_at_its_next_start()
    {
        var cluster = await SimulatedCluster.StartAsync(1, shards: 1);
        var node = cluster[cluster.Add(contact: 0)];
        cluster.Isolate(1);
        var start = node.StartAsync();
        await Claim.PassAsync(0.1);
        node.Host.Disk.CapacityBytes = node.Host.Disk.UsedBytes;
        cluster.World.Network.HealAll();
        var failure = await Assert.ThrowsAsync<NodeFailedException>(() => start);
        Assert.Contains("/data can't be used: the file system has no space", failure.Message, StringComparison.Ordinal);
        node.Host.Disk.CapacityBytes = 100L << 30;
        await node.StartAsync();
        await node.Gateway.WriteAsync("k", "v");
    }

    [SimulatedFact]
    public async Task A_disk_that_fails_while_its_node_is_added_is_no_defect()
    {
        var cluster = await SimulatedCluster.StartAsync(1, shards: 1);
        var node = cluster[cluster.Add(contact: null)];
        var start = node.StartAsync();
        await Claim.PassAsync(0.1);
        node.Host.Disk.Fail(Testing.DiskOperation.Sync, times: 1);
        var added = await cluster[0].Changes.AddNodeAsync(node.Options.NodeId, node.Rpc, ShardChoice.All, TimeSpan.FromSeconds(1));
        Assert.Equal(ChangeCode.Unreachable, added.Code);
        await Assert.ThrowsAsync<NodeFailedException>(() => start);
        Assert.DoesNotContain(cluster.Log.Lines, static line => line.Text.Contains("defect", StringComparison.Ordinal));
    }

    [SimulatedFact, Slow]
    public async Task The_warning_about_a_shard_that_a_node_could_not_create_ends_when_nobody_asks_again()
    {
        var node = (await SimulatedCluster.StartAsync(1, shards: 1))[0];
        node.Host.Disk.Fail(Testing.DiskOperation.Rename, times: 1);
        Assert.Equal(ChangeCode.Unreachable, (await node.Changes.AddShardAsync(new ShardId(2), address: null)).Code);
        Assert.True(Warns());
        await Claim.WithinAsync(7.1, () => !Warns(), "the warning ends");

        bool Warns() =>
            node.Gateway.Status.Problems?.Any(static one => one.Text.Contains("which shards", StringComparison.Ordinal)) == true;
    }

    [SimulatedFact]
    public async Task Calls_of_a_node_that_has_just_joined_wait_until_it_serves()
    {
        var cluster = await SimulatedCluster.StartAsync(1, shards: 1);
        await cluster[0].Gateway.WriteAsync("k", "v");
        var node = cluster[cluster.Add(contact: 0)];
        node.Host.DiskHangs = true;
        await cluster.WaitsAsync(node.StartAsync(), 3001, "has joined");
        var (overHttp, overRpc) = (node.HttpGetAsync("/kv/k"), node.GrpcGetAsync("k"));
        await Claim.ThroughoutAsync(1, () => !overHttp.IsCompleted && !overRpc.IsCompleted, "both wait");
        node.Host.DiskHangs = false;
        Assert.Contains("\"v\"", (await overHttp).Text, StringComparison.Ordinal);
        Assert.Equal("v", await overRpc);
    }

    [SimulatedFact]
    public async Task A_shard_can_be_added_at_once_at_and_to_a_node_that_has_just_joined()
    {
        var cluster = await SimulatedCluster.StartAsync(1, shards: 1);
        foreach (var (shard, requested) in new[] { (2, 1), (3, 0) })
        {
            var joined = await cluster.JoinThroughAsync(0);
            var born = await cluster[requested].Changes.AddShardAsync(new ShardId(shard), joined.Http);
            Assert.Equal((ChangeCode.Done, joined.Options.NodeId), (born.Code, born.Node));
        }
    }
}
