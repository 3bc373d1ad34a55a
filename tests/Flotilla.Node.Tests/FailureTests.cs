using System.Net;
using Flotilla.Node.Tests.Clusters;
using Flotilla.Raft;
using Flotilla.Server;
using Flotilla.Shards.Requests;
using Flotilla.Testing;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Node.Tests;

/// <summary>Nodes die, lose their disks or do not fit the cluster.</summary>
public sealed class FailureTests
{
    private static readonly CallOptions ForASecond = new(true, false, TimeoutMs: 1000);

    [SimulatedFact]
    public async Task A_killed_leader_is_replaced_and_nothing_acknowledged_is_lost()
    {
        var cluster = await SimulatedCluster.StartAsync(3);
        var (dead, alive, _) = cluster.Roles();
        await dead.Gateway.WriteKeysAsync(20, "before");
        var term = alive.TermOfFirst();
        await dead.KillAsync();
        await Claim.WithinAsync(0.06, () => alive.TermOfFirst() > term, "the others vote");

        // If both stand at once, an election timeout follows.
        Assert.True(await alive.Gateway.HasKeysAsync(20, "before").Within(TimeSpan.FromSeconds(0.65)));
        await alive.Gateway.WriteKeysAsync(20, "after");
        Assert.True(cluster.Log.Has(2104, dead.Options.NodeId.Value), "the dead-leader hint was given");

        await dead.StartAsync();
        await Claim.WithinAsync(0.3, () => dead.Applied().SequenceEqual(alive.Applied()), "the restarted node has applied everything");
        Assert.True(await dead.Gateway.HasKeysAsync(20, "after"));
    }

    /// <summary>The opening of its session must end too, or no more time passes.</summary>
    [SimulatedFact]
    public async Task A_first_write_at_a_node_that_has_just_ended_is_refused_and_leaves_no_work_behind()
    {
        var node = (await SimulatedCluster.StartAsync(1, shards: 1))[0];
        var gateway = node.Gateway;
        await node.KillAsync();
        Assert.NotEqual(ResultCode.Ok, (await gateway.PutAsync("k", "v")).Result.Code);
        await Claim.PassAsync(1);
    }

    [SimulatedFact, Trait("Hazard", "31")]
    public async Task A_node_that_is_partitioned_answers_a_get_by_HTTP_only_if_it_may_be_stale()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        await cluster[0].Gateway.WriteAsync("k", "v");
        await Claim.PassAsync(0.1);
        cluster.Isolate(2);
        Assert.Equal(HttpStatusCode.OK, (await cluster[2].HttpGetAsync("/kv/k?consistency=stale")).Status);
        Assert.Equal(HttpStatusCode.ServiceUnavailable, (await cluster[2].HttpGetAsync("/kv/k")).Status);
    }

    [SimulatedFact]
    public async Task A_node_that_missed_more_than_memory_holds_catches_up_from_its_leaders_disk()
    {
        var cluster = await SimulatedCluster.StartAsync(
            3, shards: 1, change: o => o with { Replica = o.Replica with { Raft = o.Replica.Raft with { LogCacheBytes = 64 << 10 } } });
        var ((leader, behind, _), value) = (cluster.Roles(), new string('x', 20_000));
        await behind.KillAsync();
        await leader.Gateway.WriteKeysAsync(60, value);
        await behind.StartAsync();
        await Claim.WithinAsync(0.15, () => behind.Gateway.HasKeysAsync(60, value, options: Steps.OwnReplica), "all values have arrived");
        Assert.Equal(LogIndex.Zero, behind.Replica().SnapshotIndex);
    }

    [SimulatedFact, Trait("Hazard", "7")]
    public async Task When_the_majority_is_gone_every_waiting_call_is_answered_in_its_time()
    {
        var (leader, second, third) = (await SimulatedCluster.StartAsync(3, shards: 1)).Roles();
        await leader.Gateway.WriteAsync("k", "acknowledged");
        await Task.WhenAll(second.KillAsync(), third.KillAsync());
        var puts = Task.WhenAll(Enumerable.Range(0, 100).Select(k => leader.Gateway.PutAsync($"w{k}", "v", ForASecond).AsTask()));
        var gets = Task.WhenAll(Enumerable.Range(0, 20).Select(_ => leader.Gateway.GetAsync("k"u8.ToArray(), ForASecond).AsTask()));
        await Task.WhenAll(puts, gets).TakesAtMost(1.05);
        Assert.All(await puts, static put => Assert.True(put.Result.Code is ResultCode.Indeterminate or ResultCode.NoQuorum));
        Assert.All(await gets, static get => Assert.Equal(ResultCode.NoQuorum, get.Result.Code));
    }

    [SimulatedTheory, InlineData(3, ShardMode.Raft), InlineData(1, ShardMode.Raft), InlineData(1, ShardMode.Quorum), Trait("Hazard", "9")]
    public async Task A_failed_sync_stops_the_node_acknowledges_nothing_and_is_never_retried(int nodes, ShardMode mode)
    {
        var cluster = await SimulatedCluster.StartAsync(nodes, change: options => options with { Mode = mode });
        var (node, syncs) = (cluster[0], 0);
        await node.Gateway.WriteAsync("k", "before");
        node.Host.Disk.Observer = (operation, file) =>
        {
            if (operation == DiskOperation.Sync && file.StartsWith("wal/", StringComparison.Ordinal) && syncs++ == 0)
            {
                node.Host.Disk.Fail(operation);
            }
        };
        var write = node.Gateway.PutAsync("k", "while it fails", ForASecond).AsTask();
        var reason = Assert.IsType<NodeFailedException>(await node.Failed.Within(TimeSpan.FromSeconds(0.02)));
        Assert.Matches("Input/output error.* The node stops at once and never retries", reason.Message);
        await Claim.ThroughoutAsync(2, () => syncs == 1, "the log is not synced again");
        Assert.True((await write).Result.Code != ResultCode.Ok || nodes > 1, "only the disks of other nodes can acknowledge it");

        await node.KillAsync(losesPower: true);
        await (nodes == 1 ? node.StartAsync() : Task.CompletedTask);
        var gateway = cluster[nodes - 1].Gateway;
        Assert.True(await gateway.ReadAsync("k") is "before" or "while it fails");
        await gateway.WriteAsync("k", "after");
    }

    [SimulatedFact, Trait("Hazard", "17")]
    public async Task A_wiped_node_neither_votes_nor_acknowledges_nor_disturbs_the_others()
    {
        var cluster = await SimulatedCluster.StartAsync(3);
        var wiped = cluster[2];
        await cluster[0].Gateway.WriteAsync("k", "kept");
        await wiped.KillAsync();
        wiped.Host.Disk = SimulatedHost.NewDisk();
        await wiped.StartAsync();
        await cluster[0].Gateway.WriteAsync("k", "still kept");
        await Claim.WithinAsync(0.15, () => cluster[0].Gateway.Status.Nodes.All(static node => node.Alive), "the wiped node is connected");

        // The wiped node serves by asking the nodes that hold the data.
        Assert.Equal("still kept", await wiped.Gateway.ReadAsync("k"));

        // One of the two nodes that remember is gone, so there is no majority: the wiped node must not count for one.
        await cluster[1].KillAsync();
        var write = cluster[0].Gateway.PutAsync("k", "must not be", ForASecond).AsTask();
        await Claim.ThroughoutAsync(
            1, () => wiped.Gateway.Status.Local.All(static replica => replica is { Admitted: false, LastLogIndex.Value: 0 }),
            "it is empty");
        Assert.True((await write).Result.Code is ResultCode.Indeterminate or ResultCode.NoQuorum);
        await cluster[1].StartAsync();
        await cluster[0].Gateway.WriteAsync("k", "again");
    }

    [SimulatedFact]
    public async Task A_node_of_another_cluster_is_refused_and_both_logs_say_why()
    {
        var cluster = await SimulatedCluster.StartAsync(3);
        await cluster[2].KillAsync();
        (cluster[2].Host.Disk, cluster[2].Options) = (SimulatedHost.NewDisk(), cluster[2].Options with { Shards = 4 });
        cluster.Change(2, static options => options with { InitialCluster = [options.InitialCluster[2]] });
        await cluster[2].StartAsync();
        await cluster[0].Gateway.WriteAsync("k", "two of three");
        await Claim.WithinAsync(
            0.15, () => cluster.Log.Has(2103, "belongs to cluster") && cluster.Log.Has(2102, "belongs to cluster"), "both sides log it");
        Assert.True(cluster.Log.Has(2103, " lost its data directory, start it with an empty one and --join 10.0.0."));
        Assert.False(cluster[0].Gateway.Status.Nodes.Single(static node => node.Node == SimulatedCluster.Id(2)).Alive);
    }

    [SimulatedFact]
    public async Task Too_many_calls_are_answered_overloaded_at_once()
    {
        var cluster = await SimulatedCluster.StartAsync(
            1, shards: 1, change: o => o with { Replica = o.Replica with { MaxWaiting = 100 } });
        var gateway = cluster[0].Gateway;
        var answers = await Task.WhenAll(Enumerable.Range(0, 1000).Select(k => gateway.PutAsync($"k{k}", "v").AsTask()))
            .Within(TimeSpan.FromSeconds(0.01));
        Assert.Equal([ResultCode.Ok, ResultCode.Overloaded], answers.Select(static answer => answer.Result.Code).Distinct().Order());
        await gateway.WriteAsync("after", "the storm");
    }

    [SimulatedFact]
    public async Task A_shard_that_has_not_begun_names_the_nodes_that_it_waits_for()
    {
        var cluster = SimulatedCluster.Make(3, shards: 1, change: Steps.WithoutBootstrapId);
        foreach (var (started, missing) in new[] { (0, "n2, n3"), (1, "n3") })
        {
            await cluster[started].StartAsync();
            foreach (var node in cluster.Running)
            {
                var words = $"waiting for first contact with node {missing}";
                await cluster[node].Gateway.RefusesAsync(ResultCode.NoQuorum, words, seconds: 5.05);
                using var ready = await cluster.HttpTo(node).GetAsync("/readyz");
                Assert.Equal(HttpStatusCode.ServiceUnavailable, ready.StatusCode);
                Assert.Contains(words, await ready.Content.ReadAsStringAsync(), StringComparison.Ordinal);
            }
        }

        await cluster[2].StartAsync();
        await cluster[0].Gateway.WriteAsync("k", "v").TakesAtMost(1);
        await Claim.WithinAsync(0.2, () => cluster.Nodes().All(static node => node.Replica().Admitted), "every voter may vote");
        await cluster[2].KillAsync();
        await cluster[0].Gateway.WriteAsync("k", "a majority is enough from now on");
    }

    [SimulatedFact]
    public async Task A_node_says_why_it_cannot_start()
    {
        var cluster = SimulatedCluster.Make(1);
        var node = cluster[0];
        await FailsAsync(node.Options with { NodeId = new NodeId("stranger") }, "--initial-cluster");
        var other = node.Host.Start().Listen(new IPEndPoint(node.Host.Address, node.Http.Port), awaitsBytes: false);
        await FailsAsync(node.Options, "port");
        other.Close();

        await node.StartAsync();
        await FailsAsync(node.Options with { Http = new(node.Http.Host, 0), Rpc = new(node.Rpc.Host, 0) }, "/data is in use");

        async Task FailsAsync(NodeOptions options, string words)
        {
            var process = node.Host.Start();
            var failure = await Assert.ThrowsAsync<NodeFailedException>(
                () => process.Pool.Run(() => NodeHost.StartAsync(options, cluster.Log.Of(process))));
            Assert.Contains(words, failure.Message, StringComparison.Ordinal);
        }
    }
}
