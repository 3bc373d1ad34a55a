using System.Net;
using Flotilla.Node.Tests.Clusters;
using Flotilla.Testing;
using Flotilla.Topology.Descriptors;
using static Flotilla.Node.Tests.Clusters.LaggingCluster;

namespace Flotilla.Node.Tests;

/// <summary>After a start, a node is ready once its voting replicas have caught up (docs/operate/monitor.md, "Probes").</summary>
[Trait("Hazard", "102")]
public sealed class ReadinessTests
{
    [SimulatedTheory(Seeds = "1"), Slow]
    [InlineData(ShardMode.Raft), InlineData(ShardMode.Sync), InlineData(ShardMode.Chain)]
    [InlineData(ShardMode.Quorum), InlineData(ShardMode.Async)]
    public async Task A_node_that_needs_a_stream_is_ready_only_when_the_next_node_may_stop(ShardMode mode)
    {
        var nodes = await StartAsync();
        await nodes.LeaveBehindAsync();
        await nodes.Leader.SwitchAsync(mode, seconds: 2);
        await Claim.PassAsync(0.1);
        var committed = nodes.Leader.Replica().CommitIndex;

        await nodes.StartLaggingAsync();
        var (status, text) = await nodes.Lagging.HttpGetAsync("/readyz");
        Assert.Equal(HttpStatusCode.ServiceUnavailable, status);
        Assert.Contains("[-]shard-1-caught-up failed: the replica has applied entry", text, StringComparison.Ordinal);
        Assert.Contains($" of {committed}. ", text, StringComparison.Ordinal);

        await Claim.WithinAsync(6, () => IsReadyAsync(nodes.Lagging), "the node is ready");
        Assert.True(nodes.Lagging.Replica().LastApplied >= committed);
        await nodes.Healthy.StopAsync();
        await Claim.PassAsync(mode is ShardMode.Sync or ShardMode.Chain ? 1 : 0); // These modes wait for --heal-after.
        await nodes.Leader.Gateway.WriteAsync("after", "v").TakesAtMost(0.2);
    }

    [SimulatedFact(Seeds = "1")]
    public async Task Steady_writes_move_the_target_only_once_after_a_snapshot()
    {
        var nodes = await StartAsync();
        await nodes.LeaveBehindAsync();
        await nodes.StartLaggingAsync();
        var first = nodes.Lagging.Replica().CatchUpTarget;
        var targets = new HashSet<Raft.LogIndex> { first };
        await Claim.WithinAsync(6, WriteAndProbeAsync, "the node is ready");
        var second = Assert.Single(targets, target => target != first);
        Assert.True(second > first && nodes.Lagging.Replica().LastApplied >= second);

        async Task<bool> WriteAndProbeAsync()
        {
            await nodes.Leader.Gateway.WriteAsync("steady", "v");
            var isReady = await IsReadyAsync(nodes.Lagging);
            targets.Add(nodes.Lagging.Replica().CatchUpTarget);
            return isReady;
        }
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_node_that_catches_up_forwards_linearizable_reads_and_answers_stale_ones_itself()
    {
        var nodes = await StartAsync();
        await nodes.LeaveBehindAsync();
        await nodes.StartLaggingAsync();
        using var redis = await RedisConnection.OpenAsync(nodes.Lagging.Options.Resp!.Value);
        Assert.Equal(Value, await nodes.Lagging.Gateway.ReadAsync("k1"));
        Assert.Equal(":1000", await redis.CallAsync("STRLEN", "k1"));
        Assert.Null(await nodes.Lagging.Gateway.ReadAsync("k1", Steps.OwnReplica));
        Assert.True(nodes.Lagging.Replica().IsCatchingUp);
    }

    [SimulatedFact]
    public async Task Each_node_of_a_quiet_cluster_is_ready_soon_after_its_restart()
    {
        var cluster = await SimulatedCluster.StartAsync(3);
        await cluster[0].Gateway.WriteKeysAsync(10, "v");
        await cluster.InTurnAsync(async node =>
        {
            await cluster.AllSeeAsync(5, static status => status.Local.All(static replica => replica.IsQuiet), "all shards are quiet");
            await node.StopAsync();
            await node.StartAsync();
            await Claim.WithinAsync(0.5, () => IsReadyAsync(node), "the node is ready");
        });
    }

    [SimulatedFact]
    public async Task After_a_power_loss_of_all_nodes_a_majority_gets_ready_and_a_lagging_node_only_with_all_writes()
    {
        var nodes = await StartAsync();
        await nodes.LeaveBehindAsync();
        await nodes.Leader.Gateway.WriteAsync("last", "v");
        await Task.WhenAll(nodes.Leader.KillAsync(losesPower: true), nodes.Healthy.KillAsync(losesPower: true));

        // The leader can't even commit its first entry before the stream has arrived.
        await Task.WhenAll(nodes.Leader.StartAsync(), nodes.Lagging.StartAsync());
        await Claim.WithinAsync(8, () => IsReadyAsync(nodes.Lagging), "the lagging node is ready");
        Assert.Equal("v", await nodes.Lagging.Gateway.ReadAsync("last", Steps.OwnReplica));
        Assert.True(await IsReadyAsync(nodes.Leader));
    }

    [SimulatedFact(Seeds = "1")]
    public async Task All_nodes_get_ready_after_a_restart_with_full_disks()
    {
        var cluster = await SimulatedCluster.StartAsync(3);
        await cluster[0].Gateway.WriteKeysAsync(10, "v");
        var nodes = cluster.Nodes();
        await Task.WhenAll(nodes.Select(static node => node.StopAsync()));
        Array.ForEach(nodes, static node => node.Host.Disk.FreeBytes = node.Options.DiskReserveBytes / 4);
        await Task.WhenAll(nodes.Select(static node => node.StartAsync()));
        await cluster.InTurnAsync(static node => Claim.WithinAsync(3, () => IsReadyAsync(node), "the node is ready"));
        await cluster.AllSeeAsync(1, static status => status.Local.All(static replica => replica.IsDiskFull), "all disks are full");
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_recovery_from_a_lagging_node_makes_it_ready_although_it_never_reaches_its_first_target()
    {
        var nodes = await StartAsync();
        await nodes.LeaveBehindAsync();
        await nodes.StartLaggingAsync();
        await Task.WhenAll(nodes.Leader.KillAsync(), nodes.Healthy.KillAsync());
        await Claim.PassAsync(3);
        using var http = SimulatedCluster.HttpTo(nodes.Lagging.Http);
        using var answer = await http.PostAsync("/raft/recover?shard=1&confirm=true&waitSeconds=5", content: null);
        Assert.Equal(HttpStatusCode.OK, answer.StatusCode);
        await Claim.WithinAsync(1, () => IsReadyAsync(nodes.Lagging), "the survivor is ready");
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_node_that_lost_its_disk_is_ready_once_it_is_a_learner()
    {
        var nodes = await StartAsync();
        var wiped = nodes.Lagging;
        await nodes.WriteAsync();
        await wiped.LoseDiskAsync();
        wiped.Options = wiped.Options with { InitialCluster = [], Join = nodes.Leader.Rpc };
        await wiped.StartAsync();
        await Claim.PassAsync(1);
        Assert.False(await IsReadyAsync(wiped));

        await nodes.Leader.RemoveAsync(wiped).IsDoneAsync();
        var added = nodes.Leader.AddAsync(wiped);
        await Claim.WithinAsync(2, () => IsReadyAsync(wiped), "the learner is ready");
        Assert.True(wiped.Replica().IsCatchingUp);
        Assert.Contains(wiped.Options.NodeId, nodes.Leader.Replica().Learners);
        await added;
        await nodes.Cluster.VotesAsync(6, wiped);
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_voter_that_joins_again_without_its_replicas_is_not_ready()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        var node = await cluster.JoinThroughAsync(0);
        await cluster[0].AddAsync(node).IsDoneAsync();
        await node.LoseDiskAsync();
        await node.StartAsync();
        for (var probe = 0; probe < 200; probe++)
        {
            var (status, text) = await node.HttpGetAsync("/readyz?verbose");
            Assert.True(status == HttpStatusCode.ServiceUnavailable, text);
            await Claim.PassAsync(0.01);
        }
    }
}
