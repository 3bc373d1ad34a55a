using Flotilla.Calls;
using Flotilla.Node.Cluster;
using Flotilla.Node.Tests.Clusters;
using Flotilla.Raft;
using Flotilla.Shards.Requests;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Peers;
using Flotilla.Wire.Peers.Reports;

namespace Flotilla.Node.Tests;

/// <summary>The modes sync and chain. A replica is missed after 100 ms, and leaves the in-sync set after <see cref="HealAfter"/>.</summary>
public sealed class ModeTests
{
    private const double HealAfter = 2;
    private static readonly TimeSpan Second = TimeSpan.FromSeconds(1);

    [SimulatedFact]
    public async Task A_switch_to_sync_is_done_once_writes_are_taken_and_until_then_names_the_node_that_is_missing()
    {
        var (_, queried, dead) = (await StartAsync(ShardMode.Raft)).Roles();
        await dead.KillAsync();
        var begun = await queried.Changes.SetModeAsync(ShardMode.Sync, shards: null, force: false, Second);
        Assert.Equal(ChangeCode.UnderWay, begun.Code);
        Assert.Contains($"writes are refused: {dead.Options.NodeId} does not answer", begun.Shards[0].Detail, StringComparison.Ordinal);
        await queried.SwitchAsync(ShardMode.Sync, HealAfter - 0.5);
        await queried.Gateway.WriteAsync("a", "1");

        Incident? pause = null;
        await Claim.WithinAsync(
            1,
            () =>
            {
                queried.Reports.Request();
                pause = queried.Reports.All.SelectMany(static process => process.Report.Incidents)
                    .FirstOrDefault(incident => incident.Kind == IncidentKind.Pause && incident.Node == dead.Options.NodeId);
                return pause is not null;
            },
            "the time without writes is told, with the dead node's name");
        Assert.InRange(pause!.PauseMs!.Value / 1000.0, HealAfter - 0.3, HealAfter + 0.3);
    }

    [SimulatedTheory(Seeds = "1"), Slow, Trait("Hazard", "46"), Trait("Hazard", "47")]
    [InlineData(ShardMode.Sync, false), InlineData(ShardMode.Sync, true)]
    [InlineData(ShardMode.Chain, false), InlineData(ShardMode.Chain, true)]
    public async Task A_replica_that_is_away_has_writes_refused_at_once_by_its_name_until_it_is_out_of_the_set_and_it_comes_back(
        ShardMode mode, bool isPartitioned)
    {
        // n4 has no replica, so in a chain it reads at the tail, which is n3.
        var cluster = await StartAsync(ShardMode.Raft, nodes: 4);
        var outsider = cluster[3].Gateway;
        await cluster[3].SwitchAsync(mode);
        Assert.Equal(ChangeCode.Done, (await cluster[3].Changes.TransferAsync(new ShardId(1), SimulatedCluster.Id(0), Second)).Code);
        Assert.DoesNotContain(SimulatedCluster.Id(3), outsider.Status.Shards[0].Voters);
        await InSyncAsync(0.1, 3);
        foreach (var node in cluster.Running)
        {
            await cluster[node].Gateway.WriteAsync("k", $"{node}");
            Assert.Equal($"{node}", await outsider.ReadAsync("k"));
        }

        if (isPartitioned)
        {
            cluster.Isolate(2);
        }
        else
        {
            await cluster[2].KillAsync();
        }

        await Claim.PassAsync(0.2);
        foreach (var gateway in new[] { cluster[0].Gateway, cluster[1].Gateway, outsider })
        {
            await gateway.RefusesAsync(ResultCode.ReplicaUnavailable, mode == ShardMode.Chain ? "n2 → n3" : "n3");
            Assert.Equal("3", await gateway.ReadAsync("k").Within(TimeSpan.FromSeconds(0.45))); // A tail has 300 ms, and 100 of grace.
        }

        await InSyncAsync(HealAfter, 2);
        await outsider.WriteAsync("k", "without it");
        cluster.World.Network.HealAll();
        await (isPartitioned ? Task.CompletedTask : cluster[2].StartAsync());
        await InSyncAsync(1, 3);
        Assert.Equal("without it", await cluster[2].Gateway.ReadAsync("k", Steps.OwnReplica));
        await cluster[2].Gateway.WriteAsync("k", "with it");
        Assert.Equal(("with it", null), (await outsider.ReadAsync("k"), await outsider.ReadAsync("refused")));

        Task InSyncAsync(double seconds, int replicas) => Claim.WithinAsync(
            seconds,
            () => outsider.Status.Shards is [{ Voters.Count: 3 } shard] && shard.InSync.Count == replicas
                && shard.Mode.Equals($"{mode}", StringComparison.OrdinalIgnoreCase),
            $"{replicas} of the three voters are in sync");
    }

    [SimulatedTheory(Seeds = "1"), Slow, InlineData(ShardMode.Raft), InlineData(ShardMode.Sync), InlineData(ShardMode.Chain)]
    [InlineData(ShardMode.Quorum), Trait("Hazard", "48"), Trait("Hazard", "50")]
    public async Task Whichever_node_is_stopped_or_partitioned_the_others_write_on_and_it_never_reads_an_old_value(ShardMode mode)
    {
        var cluster = await StartAsync(mode);
        foreach (var (node, isPartitioned) in cluster.Running.SelectMany(static node => new[] { (node, false), (node, true) }))
        {
            var (away, other, value) = (cluster[node], cluster[(node + 1) % 3], $"{node} {isPartitioned}");
            await away.Gateway.WriteAsync("k", "old");
            away.Process.IsFrozen = !isPartitioned;
            cluster.Isolate(node);
            await Claim.PassAsync(mode is ShardMode.Sync or ShardMode.Chain ? HealAfter + 1 : 0);
            await other.Gateway.WriteAsync("k", value).TakesAtMost(1);
            away.Process.IsFrozen = false;
            var read = away.Gateway.ReadAsync("k");
            await Claim.ThroughoutAsync(0.5, () => !read.IsCompleted, "it can't know the value");
            cluster.World.Network.HealAll();
            Assert.Equal(value, await read);
            await Claim.PassAsync(1);
        }
    }

    [SimulatedFact(Seeds = "1"), Slow]
    public async Task A_cluster_begins_in_the_mode_of_its_first_start_keeps_it_over_restarts_and_gives_it_to_new_shards_and_nodes()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 2, change: static options => options with { Mode = ShardMode.Chain });
        await cluster[0].Gateway.WriteAsync("k", "1");
        Assert.All(cluster.Nodes(), static node => Assert.Equal("chain chain", ModesOf(node)));
        var stale = await cluster[0].Gateway.GetAsync("k"u8.ToArray(), Steps.OwnReplica);
        Assert.Equal((ShardMode.Chain, true), (stale.Mode, stale.IsStale));

        // A node that joins learns the first mode with the rest of the genesis. Otherwise its replicas would begin in another mode.
        var fourth = cluster[cluster.Add(contact: 0)];
        await fourth.StartAsync();
        var added = await fourth.Changes.AddShardAsync(new ShardId(3), null);
        Assert.Equal((ChangeCode.Done, "joining"), (added.Code, added.State));
        await Claim.WithinAsync(
            5, () => cluster[0].Gateway.Status.Shards is [_, _, { State: "active", Ranges.Count: > 0 }], "it has slots");

        // The flag has no effect at a later start.
        await cluster[1].StopAsync();
        cluster.Change(1, static options => options with { Mode = ShardMode.Raft });
        await cluster[1].StartAsync();
        await Claim.PassAsync(1);
        await cluster[1].Gateway.WriteAsync("k", "2");
        Assert.All(cluster.Nodes(), static node => Assert.Equal("chain chain chain", ModesOf(node)));
        Assert.Equal("2", await fourth.Gateway.ReadAsync("k"));

        Assert.Equal(ChangeCode.Done, (await cluster[0].Changes.SetModeAsync(ShardMode.Raft, [new ShardId(1)], force: false, Second)).Code);
        await Claim.WithinAsync(0.1, () => cluster.Nodes().All(static node => ModesOf(node) == "raft chain chain"), "one shard switches");
    }

    [Fact]
    public void Only_in_mode_chain_reads_are_sent_to_the_tail_and_never_to_one_that_leads_or_is_unknown()
    {
        NodeId[] voters = [.. Enumerable.Range(0, 3).Select(SimulatedCluster.Id)];
        var route = new ShardRoute(new ShardId(1), new GroupId(7), new ShardMembers(new LogIndex(1), voters, [], []), SlotSet.Empty, null);
        Assert.True(Targets.TailFor(route, voters[0]).IsNone);
        route.Facts = route.Facts with { Mode = ShardMode.Chain };
        Assert.Equal(voters[2], Targets.TailFor(route, voters[0]));
        Assert.Equal(voters[0], Targets.TailFor(route, voters[1]));
        Assert.True(Targets.TailFor(route, default).IsNone);
        route.Facts = route.Facts with { InSync = [voters[0], voters[1]] };
        Assert.Equal(voters[1], Targets.TailFor(route, voters[0]));
        route.Facts = route.Facts with { InSync = [voters[0]] };
        Assert.True(Targets.TailFor(route, voters[0]).IsNone);
    }

    [SimulatedFact, Slow]
    public async Task A_shard_that_is_not_there_and_a_removal_that_leaves_too_few_in_sync_are_refused()
    {
        var cluster = await StartAsync(ShardMode.Raft);
        var node = cluster[0];
        Assert.Equal(ChangeCode.Unknown, (await node.Changes.SetModeAsync(ShardMode.Sync, [new ShardId(9)], force: false, Second)).Code);
        var mixed = await node.Changes.SetModeAsync(ShardMode.Chain, [new ShardId(1), new ShardId(9)], force: false, Second);
        Assert.Equal((ChangeCode.Unknown, 0, "raft"), (mixed.Code, mixed.Shards.Count, ModesOf(node)));
        await node.SwitchAsync(ShardMode.Sync);
        await cluster[2].KillAsync();
        await Claim.WithinAsync(HealAfter + 0.5, () => node.Gateway.Status.Shards[0].InSync.Count == 2, "n3 is out of sync");
        var refused = await node.Changes.RemoveNodeAsync(SimulatedCluster.Id(1), ShardChoice.All, 3 * Second);
        Assert.Equal(ChangeCode.WouldStop, refused.Code);
        await node.Gateway.WriteAsync("k", "v");
    }

    private static Task<SimulatedCluster> StartAsync(ShardMode mode, int nodes = 3) =>
        SimulatedCluster.StartAsync(nodes, shards: 1, change: options => options with { Mode = mode, HealAfter = HealAfter * Second });

    private static string ModesOf(WholeNode node) => string.Join(' ', node.Gateway.Status.Shards.Select(static shard => shard.Mode));
}
