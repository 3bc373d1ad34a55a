using Flotilla.Node.Compatibility;
using Flotilla.Node.Tests.Clusters;
using Flotilla.Shards.Requests;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Tests;

/// <summary>How a cluster begins when something is wrong at first, and when it is started again.</summary>
public sealed class BeginningTests
{
    private static readonly CallOptions Brief = new(Forward: true, Stale: false, TimeoutMs: 1000);

    [SimulatedFact]
    public async Task A_start_that_fails_for_its_port_or_its_host_name_says_why_and_begins_no_cluster()
    {
        var cluster = await SimulatedCluster.StartAsync(1);
        var node = cluster[cluster.Add(contact: null)];
        var waiting = node.Options;
        var first = waiting with { InitialCluster = [new(waiting.NodeId, $"{waiting.Rpc}")] };
        node.Host.Start().Listen(new(node.Host.Address, 80), awaitsBytes: false);
        await FailsAsync(first with { Http = first.Http with { Port = 80 } }, "another process uses the port");
        await FailsAsync(first with { Rpc = new("nowhere", 1) }, "nowhere has no address. Give an address that this machine has");

        node.Options = waiting;
        await cluster.WaitsAsync(node.StartAsync(), 3002, "Node n2");
        await cluster[0].AddAsync(node).IsDoneAsync();

        async Task FailsAsync(NodeOptions options, string why)
        {
            node.Options = options;
            Assert.Contains(why, (await Assert.ThrowsAsync<NodeFailedException>(node.StartAsync)).Message, StringComparison.Ordinal);
        }
    }

    [SimulatedFact]
    public async Task A_typing_error_in_one_list_is_shown_with_both_values_and_a_start_without_it_is_enough()
    {
        var cluster = SimulatedCluster.Make(3, shards: 1);
        var (right, members) = (cluster[2].Options, cluster[2].Options.InitialCluster);
        cluster[2].Options = right with { InitialCluster = [members[0], members[1] with { Rpc = "n2:1" }, members[2]] };
        var others = Task.WhenAll(cluster[0].StartAsync(), cluster[1].StartAsync());
        var mistyped = cluster[2].StartAsync();
        await Claim.WithinAsync(
            0.05,
            () => cluster.Log.Lines.Exists(line => line.Text.Contains("n2=n2:1,", StringComparison.Ordinal)
                && line.Text.Contains($"n2={members[1].Rpc},", StringComparison.Ordinal)),
            "both values are shown");

        await cluster[2].KillAsync();
        await mistyped.Quietly();
        cluster[2].Options = right;
        await Task.WhenAll(others, cluster[2].StartAsync());
        await cluster[2].Gateway.WriteAsync("k", "v");
        Assert.Equal("v", await cluster[0].Gateway.ReadAsync("k"));
    }

    [SimulatedFact]
    public async Task Without_a_majority_the_answer_names_the_nodes_that_are_missing()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        var left = (cluster.LeaderOf(new ShardId(1)) + 1) % 3;
        int[] killed = [.. cluster.Running.Except([left])];
        await cluster.InTurnAsync(static node => node.KillAsync(), killed);

        // A client that wants to ask the leader itself is not sent to a dead one.
        var gateway = cluster[left].Gateway;
        Answer[] puts = [await gateway.PutAsync("k", "v", Brief), await gateway.PutAsync("k", "v", Brief with { Forward = false })];
        Assert.All(puts, static put => Assert.Equal(ResultCode.NoQuorum, put.Result.Code));
        var get = await gateway.GetAsync(GatewayText.Bytes("k"), Brief);
        var scan = await gateway.ScanAsync(new ScanRequest(default, default, 10, 1 << 20), Brief);
        Assert.All(
            [puts[0].Detail, puts[1].Detail, get.Detail, scan.Detail],
            detail => Assert.EndsWith($"No answer from n{killed[0] + 1}, n{killed[1] + 1}", detail, StringComparison.Ordinal));
    }

    [SimulatedTheory(Seeds = "1"), InlineData(true), InlineData(false)]
    public async Task A_new_cluster_that_lacks_a_node_says_which(bool forward)
    {
        var cluster = SimulatedCluster.Make(3, shards: 1, change: Steps.WithoutBootstrapId);
        await cluster.InTurnAsync(static node => node.StartAsync(), 0, 1);
        var put = await cluster[0].Gateway.PutAsync("k", "v", Brief with { Forward = forward });
        Assert.Equal(ResultCode.NoQuorum, put.Result.Code);
        Assert.Contains("n3", put.Detail, StringComparison.Ordinal);
    }

    [SimulatedFact]
    public async Task A_new_shard_is_not_born_at_a_node_that_was_removed()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        await cluster[0].RemoveAsync(cluster[2]).IsDoneAsync();
        foreach (var requested in cluster.Running)
        {
            var born = await cluster[requested].Changes.AddShardAsync(new ShardId(requested + 2), address: null);
            Assert.Equal(ChangeCode.Done, born.Code);
            Assert.NotEqual(SimulatedCluster.Id(2), born.Node);
        }
    }

    [SimulatedFact, Slow]
    public async Task A_master_that_starts_again_does_not_wait_for_a_worker_that_is_gone()
    {
        var cluster = SimulatedCluster.Make(0);
        WholeNode[] workers = [.. Enumerable.Range(0, 3).Select(_ => cluster[cluster.Add(contact: null)])];
        var started = Task.WhenAll(workers.Select(static worker => worker.StartAsync()));
        await await FormAsync();
        await started;
        await Claim.WithinAsync(0.7, cluster.HasLeaders, "the workers have leaders");
        await cluster.VotesAsync(0.1, workers[2]);

        // The node comes back without its disk, and is told where to join.
        await workers[2].LoseDiskAsync();
        var late = await FormAsync();
        await Claim.ThroughoutAsync(3, () => !late.IsCompleted, "the master waits for the worker");
        await Task.WhenAll(workers[2].StartAsync(), late).Within(TimeSpan.FromSeconds(0.5));
        Assert.Equal(workers[0].Gateway.Status.ClusterId, workers[2].Gateway.Status.ClusterId);

        Task<Task> FormAsync() => ClusterFormer
            .FormAsync([.. workers.Select(static worker => (worker.Rpc, worker.Http))], ShardMode.Raft, new StringWriter(), default)
            .Within(TimeSpan.FromSeconds(0.5));
    }
}
