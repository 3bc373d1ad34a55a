using Flotilla.Node.Tests.Clusters;
using Flotilla.Raft;
using Flotilla.Topology;
using Flotilla.Wire.Peers;
using static Flotilla.Node.Tests.Fleets.FleetSteps;
using static Flotilla.Simulation.WholeNodes.Fleet.PlacementChecks;

namespace Flotilla.Node.Tests.Fleets;

/// <summary>Which nodes count as healthy, which are replaced, and what comes first.</summary>
[Trait("Hazard", "106")]
public sealed class RepairTests
{
    private const int CopyYieldsToRepair = 2217;

    [SimulatedFact(Seeds = "1"), Slow]
    public async Task All_leaders_finish_their_repairs_before_any_begins_a_voluntary_move()
    {
        var cluster = await StartAsync("aaaaa", shards: 10, change: static options => options with { SpreadsLeaders = true });
        await cluster.RestsAsync(10);
        await cluster[0].Changes.PausePlacementAsync(true, MembershipSteps.ChangeTimeout).IsDoneAsync();
        var lost = cluster[0].VotesOf(cluster[4]);
        await cluster[4].KillAsync();
        await cluster.JoinInAsync('b');
        await cluster.JoinInAsync('c');
        await Claim.PassAsync(2 * ReplaceAfter);
        var before = cluster.Log.Count(SwapBegins);
        await cluster[0].Changes.PausePlacementAsync(false, MembershipSteps.ChangeTimeout).IsDoneAsync();
        await cluster.RestsAsync(30);

        var swaps = cluster.Log.Lines.FindAll(static line => line.Id.Id == SwapBegins)[before..];
        Assert.True(swaps.Count > lost, "zone steps follow");
        Assert.All(swaps[..lost], static line => Assert.Contains("n5 is gone", line.Text, StringComparison.Ordinal));
    }

    [SimulatedTheory(Seeds = "1"), Slow, InlineData(1), InlineData(2)]
    public async Task A_voluntary_copy_under_way_yields_to_a_repair_of_its_own_shard_or_of_another(int degraded)
    {
        // With the default --replace-after, a copy may stall for a minute.
        var cluster = await SimulatedCluster.StartAsync(nodes: 3, shards: 2);
        var leader = cluster[0];
        await Claim.PassAsync(3);
        await leader.Changes.TransferAsync(new ShardId(1), leader.Options.NodeId, MembershipSteps.ChangeTimeout).IsDoneAsync();
        await leader.Changes.TransferAsync(new ShardId(2), leader.Options.NodeId, MembershipSteps.ChangeTimeout).IsDoneAsync();
        var slow = await cluster.JoinSpareAsync();
        slow.Host.DiskTime = TimeSpan.FromSeconds(10); // An operation takes a tenth of this at least, so the copy outlasts the repair.
        await leader.Changes.RemoveNodeAsync(cluster[1].Options.NodeId, ShardChoice.One(new ShardId(1)), TimeSpan.Zero)
            .EndsAsync(ChangeCode.UnderWay);
        await Claim.WithinAsync(2, () => leader.Gateway.Status.Shards[0].Learners.Count == 1, "the voluntary copy begins");
        await cluster.JoinSpareAsync();
        await cluster[2].KillAsync();
        await leader.Changes.RemoveNodeAsync(
            cluster[2].Options.NodeId, ShardChoice.One(new ShardId(degraded)), MembershipSteps.ChangeTimeout)
            .IsDoneAsync();

        await Claim.WithinAsync(2, () => cluster.Log.Has(CopyYieldsToRepair, "Shard 1:"), "the voluntary copy is dropped");
        slow.Host.DiskTime = TimeSpan.FromMilliseconds(1);
        await Claim.WithinAsync(
            20,
            () => leader.VotesOf(cluster[1]) == 1 && leader.Gateway.Status.Shards.All(static shard => shard.Voters.Count == 3),
            "the repair and the removal both end");
    }

    [SimulatedFact(Seeds = "1")]
    public async Task The_status_names_a_mistyped_zone_beside_two_real_ones()
    {
        var cluster = await StartAsync("aaabbbz", shards: 1);
        await cluster.RestsAsync(10);
        await Claim.PassAsync(2);
        Assert.StartsWith("Zone z has only n7,", Assert.Single(cluster[0].Placement().Obstacles), StringComparison.Ordinal);
    }

    [SimulatedFact(Seeds = "1"), Slow]
    public async Task A_node_in_a_crash_loop_is_replaced_and_gets_replicas_again_only_once_it_runs_stably()
    {
        var cluster = await StartAsync("aaaa", shards: 4);
        await cluster.RestsAsync(10);
        var looping = cluster[3];
        await CrashRepeatedlyAsync(looping, times: 5);
        Assert.Equal(0, cluster[0].VotesOf(looping));
        await cluster.CopiesNothingAsync(() => CrashRepeatedlyAsync(looping, times: 3));
        await cluster.RestsAsync(ReplaceAfter + 10);
        Assert.Equal(3, cluster[0].VotesOf(looping));
    }

    [SimulatedTheory(Seeds = "1,2"), InlineData(0), InlineData(1.5)]
    public async Task Graceful_restarts_are_no_crash_loop_and_do_not_hide_a_later_one(double downSeconds)
    {
        var cluster = await StartAsync("aaa", shards: 1);
        await Claim.PassAsync(2);
        for (var restart = 0; restart < 3; restart++)
        {
            await cluster[2].StopAsync();
            await Claim.PassAsync(downSeconds);
            await cluster[2].StartAsync();
            await Claim.PassAsync(2);
        }

        Assert.Equal(0, cluster[0].Redundancy().UnderReplicated);
        await CrashRepeatedlyAsync(cluster[2], times: 3);
        Assert.Equal(1, cluster[0].Redundancy().UnderReplicated);
    }

    [SimulatedFact(Seeds = "1"), Slow]
    public async Task A_node_in_maintenance_is_not_replaced_until_that_expires_and_other_nodes_are()
    {
        var cluster = await StartAsync("aaaaa", shards: 5);
        await cluster.RestsAsync(10);
        var serviced = cluster[3];
        var votes = cluster[0].VotesOf(serviced);
        await cluster[0].Changes.SetMaintenanceAsync(new NodeId("n9"), TimeSpan.FromSeconds(40), MembershipSteps.ChangeTimeout)
            .EndsAsync(ChangeCode.Unknown);
        await cluster[0].Changes.SetMaintenanceAsync(serviced.Options.NodeId, TimeSpan.FromSeconds(40), MembershipSteps.ChangeTimeout)
            .IsDoneAsync();
        await cluster[4].KillAsync();
        await Claim.WithinAsync(ReplaceAfter + 5, () => cluster[0].VotesOf(cluster[4]) == 0, "the other node is replaced");
        Assert.Equal(votes, cluster[0].VotesOf(serviced));

        await serviced.KillAsync();
        await cluster.CopiesNothingAsync(() => Claim.PassAsync(3 * ReplaceAfter));
        Assert.Contains("n4 is in maintenance for 1 min more, and is not replaced.", cluster[1].Placement().Next, StringComparer.Ordinal);
        await Claim.WithinAsync(25, () => cluster[0].VotesOf(serviced) == 0, "it is replaced after its maintenance");
    }

    [SimulatedFact(Seeds = "1")]
    public async Task Five_voters_copy_nothing_while_one_of_three_zones_is_down()
    {
        var cluster = await StartAsync("aabbcc", shards: 3, replicas: 5);
        await cluster.RestsAsync(15);
        await cluster.CopiesNothingAsync(async () =>
        {
            await cluster.InTurnAsync(static node => node.KillAsync(), 0, 1);
            await Claim.PassAsync(3 * ReplaceAfter);
        });
        Assert.Equal(new Redundancy(UnderReplicated: 3, WithoutZoneTolerance: 3, Zones: 3), cluster[2].Redundancy());
    }

    [SimulatedFact(Seeds = "1")]
    public async Task The_status_names_a_mistyped_zone_and_takes_another_case_for_the_same_zone()
    {
        var cluster = await StartAsync("aaA", shards: 1);
        await Claim.PassAsync(2);
        Assert.Equal(1, cluster[0].Redundancy().Zones);
        await cluster.JoinInAsync('z');
        await Claim.PassAsync(2);
        Assert.StartsWith("Zone z has only n4,", Assert.Single(cluster[0].Placement().Obstacles), StringComparison.Ordinal);
    }

    [SimulatedFact(Seeds = "1")]
    public async Task Each_node_that_is_added_to_a_cluster_without_zones_votes_in_every_shard_although_it_has_a_zone()
    {
        var cluster = await StartAsync("...", shards: 3);
        await cluster.CopiesNothingAsync(async () =>
        {
            for (var added = 0; added < 3; added++)
            {
                var node = await cluster.JoinInAsync('m');
                await Claim.PassAsync(3);
                Assert.False((await cluster[0].AddAsync(node).IsDoneAsync()).IsAdmitted);
            }

            await Claim.PassAsync(3);
        });
        Assert.All(cluster[0].Gateway.Status.Shards, static shard => Assert.Equal(6, shard.Voters.Count));
    }

    private static async Task CrashRepeatedlyAsync(WholeNode node, int times)
    {
        for (var crash = 0; crash < times; crash++)
        {
            await node.KillAsync();
            await Claim.PassAsync(1);
            await node.StartAsync();
            await Claim.PassAsync(2);
        }
    }
}
