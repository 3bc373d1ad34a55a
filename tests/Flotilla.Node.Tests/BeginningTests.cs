using Flotilla.Contracts;
using Flotilla.Node.Earlier;
using Flotilla.Node.Tests.Clusters;
using Flotilla.Raft.Membership;
using Flotilla.Shards;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Tests;

/// <summary>How a cluster begins when something is wrong at first, and when it is started again.</summary>
public sealed class BeginningTests
{
    private static readonly TimeSpan Patience = TimeSpan.FromSeconds(30);

    [Fact]
    public async Task A_start_that_fails_for_its_port_begins_no_cluster()
    {
        await using var cluster = await TestCluster.StartAsync(1);
        var node = cluster.AddWaiting();
        var waiting = cluster.OptionsOf(node);
        cluster.Change(node, o => o with { InitialCluster = [new ClusterMember(o.NodeId, o.Rpc.ToString())], Http = cluster[0].Http });
        var failure = await Assert.ThrowsAsync<NodeFailedException>(() => cluster.StartNodeAsync(node));
        Assert.Contains("another process uses the port", failure.Message, StringComparison.Ordinal);

        cluster.Change(node, _ => waiting);
        var started = cluster.StartNodeAsync(node);
        await Eventually.IsTrueAsync(
            async () =>
                (await cluster[0].Changes.AddNodeAsync(TestCluster.Id(node), waiting.Rpc, ShardChoice.All, Patience)).Code
                    == ChangeCode.Done,
            "it waits, and can be added");
        await started;
    }

    [Fact]
    public async Task A_name_without_an_address_is_told_with_the_flag_that_gives_it()
    {
        await using var cluster = TestCluster.Make(1, shards: 1);
        cluster.Change(0, static o => o with { Rpc = o.Rpc with { Host = "no-such-host.invalid" } });
        var failure = await Assert.ThrowsAsync<NodeFailedException>(() => cluster.StartNodeAsync(0));
        Assert.Contains(
            "no-such-host.invalid has no address. Give an address that this machine has",
            failure.Message,
            StringComparison.Ordinal);
    }

    [Fact]
    public async Task A_typing_error_in_one_list_is_shown_with_both_values_and_a_start_without_it_is_enough()
    {
        await using var cluster = TestCluster.Make(3, shards: 1);
        var right = cluster.OptionsOf(2);
        var other = right.InitialCluster[1] with { Rpc = "127.0.0.1:1" };
        cluster.Change(2, o => o with { InitialCluster = [o.InitialCluster[0], other, o.InitialCluster[2]] });
        for (var i = 0; i < 3; i++)
        {
            await cluster.StartNodeAsync(i);
        }

        var (wrong, meant) = ($"n2={other.Rpc},", $"n2={right.InitialCluster[1].Rpc},");
        await Eventually.IsTrueAsync(
            () => cluster.Log.Lines.Any(line =>
                line.Text.Contains(wrong, StringComparison.Ordinal)
                && line.Text.Contains(meant, StringComparison.Ordinal)),
            "both values are shown");

        await cluster.KillAsync(2);
        cluster.Change(2, _ => right);
        await cluster.StartNodeAsync(2);
        await cluster[2].Gateway.PutSurelyAsync("k", "v");
        Assert.Equal("v", await cluster[0].Gateway.ReadSurelyAsync("k"));
    }

    [Fact]
    public async Task Without_a_majority_the_answer_names_the_nodes_that_are_missing()
    {
        await using var cluster = await TestCluster.StartAsync(3, shards: 1);
        var leader = await cluster.LeaderAsync(new ShardId(1));
        var left = (leader + 1) % 3;
        int[] killed = [.. Enumerable.Range(0, 3).Where(i => i != left)];
        foreach (var node in killed)
        {
            await cluster.KillAsync(node);
        }

        var missing = $"No answer from {TestCluster.Id(killed[0])}, {TestCluster.Id(killed[1])}";
        var options = new CallOptions(Forward: true, Stale: false, TimeoutMs: 1000);
        var put = await cluster[left].Gateway.PutAsync("k", "v", options);
        Assert.Equal(ResultCode.NoQuorum, put.Result.Code);
        Assert.EndsWith(missing, put.Detail, StringComparison.Ordinal);
        var get = await cluster[left].Gateway.GetAsync(GatewayText.Bytes("k"), options);
        Assert.EndsWith(missing, get.Detail, StringComparison.Ordinal);
        var scan = await cluster[left].Gateway.ScanAsync(new ScanRequest(default, default, 10, 1 << 20), options);
        Assert.EndsWith(missing, scan.Detail, StringComparison.Ordinal);

        // A client that wants to ask the leader itself is not sent to a dead one.
        var alone = await cluster[left].Gateway.PutAsync("k", "v", options with { Forward = false });
        Assert.Equal(ResultCode.NoQuorum, alone.Result.Code);
        Assert.EndsWith(missing, alone.Detail, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task A_new_cluster_that_lacks_a_node_says_which(bool forward)
    {
        await using var cluster = TestCluster.Make(3, shards: 1);
        await cluster.StartNodeAsync(0);
        await cluster.StartNodeAsync(1);
        var put = await cluster[0].Gateway.PutAsync("k", "v", new CallOptions(forward, Stale: false, TimeoutMs: 1000));
        Assert.Equal(ResultCode.NoQuorum, put.Result.Code);
        Assert.Contains("n3", put.Detail, StringComparison.Ordinal);
    }

    [Fact]
    public async Task A_new_shard_is_not_born_at_a_node_that_was_removed()
    {
        await using var cluster = await TestCluster.StartAsync(3, shards: 1);
        Assert.Equal(ChangeCode.Done, (await cluster[0].Changes.RemoveNodeAsync(TestCluster.Id(2), ShardChoice.All, Patience)).Code);

        // The joint configuration shows two voters too, but names nobody as removed. A quiet group is past it.
        await Eventually.IsTrueAsync(
            () => cluster[0].Gateway.View is { Local: [{ IsQuiet: true }], Shards: [var settled] }
                && cluster.Running.All(i => cluster[i].Gateway.View.Shards is [{ Voters.Count: 2 } seen]
                    && string.Equals(seen.Version, settled.Version, StringComparison.Ordinal)),
            "all know that it was removed");
        foreach (var asked in cluster.Running)
        {
            var born = await cluster[asked].Changes.AddShardAsync(new ShardId(asked + 2), address: null);
            Assert.Equal(ChangeCode.Done, born.Code);
            Assert.NotEqual(TestCluster.Id(2), born.Node);
        }
    }

    [Fact]
    public async Task A_master_that_starts_again_does_not_wait_for_a_worker_that_is_gone()
    {
        await using var cluster = TestCluster.Make(0);
        int[] workers = [cluster.AddWaiting(), cluster.AddWaiting(), cluster.AddWaiting()];
        var started = workers.Select(worker => cluster.StartNodeAsync(worker)).ToArray();
        (HostPort Rpc, HostPort Http)[] addresses =
        [
            .. workers.Select(worker => (cluster.OptionsOf(worker).Rpc, cluster.OptionsOf(worker).Http)),
        ];
        using var log = new StringWriter();
        await await ClusterFormer.FormAsync(addresses, ShardMode.Raft, log, TestContext.Current.CancellationToken);
        await Task.WhenAll(started);
        await cluster.LeadersAsync();
        await cluster.VotersAsync();

        await cluster.KillAsync(2);
        var late = await ClusterFormer.FormAsync(addresses, ShardMode.Raft, log, TestContext.Current.CancellationToken);
        Assert.False(late.IsCompleted);

        // The node may come back without its disk. It is then told where to join.
        Directory.Delete(cluster.OptionsOf(2).DataDir, recursive: true);
        await cluster.StartNodeAsync(2);
        await late;
        Assert.Equal(cluster[0].Gateway.View.ClusterId, cluster[2].Gateway.View.ClusterId);
    }
}
