using Flotilla.Node.Tests.Clusters;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using static Flotilla.Node.Tests.Fleets.FleetSteps;
using static Flotilla.Simulation.WholeNodes.Fleet.PlacementChecks;

namespace Flotilla.Node.Tests.Fleets;

/// <summary>A cluster with zones heals and balances itself, and otherwise copies nothing.</summary>
public sealed class ZoneTests
{
    private const int Keys = 200;
    private static readonly string Value = new('v', 500);

    [SimulatedFact(Seeds = "1"), Slow, Trait("Hazard", "97")]
    public async Task Nine_nodes_survive_a_zone_replace_a_node_and_give_three_new_ones_their_share()
    {
        var cluster = await StartAsync("aaabbbccc", shards: 9);
        await cluster[0].Gateway.WriteKeysAsync(Keys, Value);
        var load = await CheckedLoad.StartAsync(cluster, keys: 30, pause: 0.1);
        await cluster.RestsAsync(30);
        Assert.Equal("the loss of any zone", cluster[0].Placement().Survives);

        await cluster.CopiesNothingAsync(async () =>
        {
            await cluster.InTurnAsync(static node => node.KillAsync(losesPower: true), 0, 1, 2);
            await Claim.PassAsync(2 * ReplaceAfter);
            Assert.True(await cluster[3].Gateway.HasKeysAsync(Keys, Value));
            await cluster[8].Gateway.WriteKeysAsync(Keys, Value);
            Assert.Equal("no further loss", cluster[3].Placement().Survives);
            Assert.Contains("Start another node with --zone a", Assert.Single(cluster[3].Placement().Obstacles), StringComparison.Ordinal);
            await cluster.InTurnAsync(static node => node.StartAsync(), 0, 1, 2);
            await Claim.PassAsync(ReplaceAfter);
        });

        await cluster[4].KillAsync(losesPower: true);
        await cluster.RestsAsync(ReplaceAfter + 10);

        // Each node measures the silence by itself, once a second. So the leaders may finish the repairs before this node gives n5 up.
        await Claim.WithinAsync(1, () => !cluster[0].Gateway.Status.Silent.Any(), "the replaced node is no longer listed");

        foreach (var zone in "abc")
        {
            await cluster.JoinInAsync(zone);
        }

        await cluster.RestsAsync(20);
        Assert.All(cluster[0].Gateway.Status.Shards, static shard => Assert.Equal(3, shard.Voters.Count));
        Assert.True(await cluster[11].Gateway.HasKeysAsync(Keys, Value));
        await load.CheckAsync();
    }

    [SimulatedFact(Seeds = "1"), Slow, Trait("Hazard", "97")]
    public async Task A_rolling_restart_copies_nothing()
    {
        var cluster = await StartAsync("aaabbbccc", shards: 9);
        await cluster.RestsAsync(30);
        await cluster.CopiesNothingAsync(() => cluster.InTurnAsync(static async node =>
        {
            await node.StopAsync();
            await Claim.PassAsync(1.5);
            await node.StartAsync();
            await Claim.PassAsync(1.5);
        }));
    }

    [SimulatedFact(Seeds = "1"), Slow]
    public async Task A_pause_outlasts_restarts_and_nobody_is_replaced_before_its_end()
    {
        var cluster = await StartAsync("aaaa", shards: 4);
        await cluster.RestsAsync(10);
        await cluster[0].Changes.PausePlacementAsync(true, MembershipSteps.ChangeTimeout).IsDoneAsync();
        await cluster.CopiesNothingAsync(async () =>
        {
            await cluster.InTurnAsync(static node => node.KillAsync());
            await Task.WhenAll(cluster[0].StartAsync(), cluster[1].StartAsync(), cluster[2].StartAsync());
            await Claim.PassAsync(2 * ReplaceAfter);
        });
        Assert.Contains("flotilla placement resume", (await cluster[1].HttpGetAsync("/status")).Text, StringComparison.Ordinal);
        await cluster[1].Changes.PausePlacementAsync(false, MembershipSteps.ChangeTimeout).IsDoneAsync();
        await cluster.RestsAsync(10);
    }

    [SimulatedFact(Seeds = "1"), Slow]
    public async Task A_node_that_stays_dead_after_a_power_failure_is_replaced_and_gets_nothing_back_once_it_is_removed()
    {
        var cluster = await StartAsync("aaaa", shards: 4);
        await cluster.RestsAsync(10);
        await Claim.PassAsync(10);
        await cluster.InTurnAsync(static node => node.KillAsync(losesPower: true));
        await Task.WhenAll(cluster[0].StartAsync(), cluster[1].StartAsync(), cluster[2].StartAsync());
        await cluster.RestsAsync(ReplaceAfter + 10);

        await cluster[0].DrainAsync(cluster[3]).IsDoneAsync();
        await cluster.CopiesNothingAsync(async () =>
        {
            await cluster[3].StartAsync();
            await Claim.PassAsync(Deletion);
        });
        Assert.Empty(cluster[3].Gateway.Status.Local);
        await cluster[0].AddAsync(cluster[3]).IsDoneAsync();
        await cluster.RestsAsync(10);
    }

    [SimulatedFact(Seeds = "1")]
    public async Task The_addition_of_a_node_ends_only_once_shards_that_lacked_a_copy_may_lose_another_node()
    {
        var cluster = await StartAsync("aaa", shards: 3);
        await cluster[2].KillAsync();
        await cluster[0].DrainAsync(cluster[2]).IsDoneAsync();
        var added = await cluster.JoinInAsync('a');
        await cluster[0].Changes.AddNodeAsync(added.Options.NodeId, added.Rpc, ShardChoice.All, TimeSpan.FromSeconds(10)).IsDoneAsync();
        await cluster[1].KillAsync();
        await added.Gateway.WriteKeysAsync(20, Value);
    }

    [SimulatedFact(Seeds = "1")]
    public async Task The_status_names_a_fourth_voter_that_would_take_its_shard_down_with_a_zone()
    {
        var cluster = await StartAsync("abc", shards: 1);
        var fourth = await cluster.JoinInAsync('a');
        await cluster[0].Changes.AddNodeAsync(
            fourth.Options.NodeId, fourth.Rpc, ShardChoice.One(new ShardId(1)), MembershipSteps.ChangeTimeout)
            .IsDoneAsync();
        await Claim.PassAsync(1);
        Assert.Matches("remove-node --shard 1 n[14]$", Assert.Single(cluster[1].Placement().Obstacles));
    }

    [SimulatedFact(Seeds = "1")]
    public async Task Nodes_without_a_zone_neither_lose_nor_get_replicas_unasked()
    {
        var cluster = await StartAsync("...", shards: 3);
        await cluster.CopiesNothingAsync(async () =>
        {
            var zoned = await cluster.JoinInAsync('a');
            await cluster[0].KillAsync();
            await Claim.PassAsync(2 * ReplaceAfter);
            Assert.Empty(zoned.Gateway.Status.Local);
            Assert.Contains(
                "n2 has no --zone, so replicas are added or removed there only on request.",
                    zoned.Placement().Next, StringComparer.Ordinal);
        });
    }

    [SimulatedFact, Slow, Trait("Hazard", "97")]
    public async Task Copies_end_although_leaders_disagree_on_who_is_gone()
    {
        var cluster = await StartAsync("aaaaa", shards: 5);
        await cluster.RestsAsync(10);
        var load = await CheckedLoad.StartAsync(cluster, pause: 0.1);
        cluster.World.Network.Hold(cluster[0].Host, cluster[1].Host);
        await Claim.PassAsync(8 * ReplaceAfter);
        await cluster.CopiesNothingAsync(() => Claim.PassAsync(4 * ReplaceAfter));
        cluster.World.Network.HealAll();
        await cluster.RestsAsync(15);
        await load.CheckAsync();
    }

    [SimulatedFact(Seeds = "1"), Trait("Hazard", "96")]
    public async Task A_silent_voter_in_mode_async_is_not_replaced_and_its_writes_arrive_later()
    {
        var cluster = await StartAsync("aaa", shards: 1);
        await cluster[0].SwitchAsync(ShardMode.Async);
        await cluster.JoinInAsync('a');
        var (leader, silent, _) = cluster.Roles();
        await cluster.CopiesNothingAsync(async () =>
        {
            cluster.Isolate(Array.IndexOf(cluster.Nodes(), silent));
            await silent.Gateway.WriteAsync("k", "only here");
            await Claim.PassAsync(2 * ReplaceAfter);
        });
        Assert.Contains("are not replaced in mode async", Assert.Single(leader.Placement().Obstacles), StringComparison.Ordinal);
        cluster.World.Network.HealAll();
        await Claim.WithinAsync(5, async () => await leader.Gateway.ReadAsync("k") == "only here", "the write arrives");
    }

    [SimulatedFact(Seeds = "1"), Slow]
    public async Task A_node_whose_disk_hangs_is_replaced_and_gives_its_old_replica_back_once_it_works()
    {
        var cluster = await StartAsync("aaa", shards: 1);
        var spare = await cluster.JoinInAsync('a');
        var (stalled, other, _) = cluster.Roles();
        await using var writers = new Writers(other.Gateway) { Pause = TimeSpan.FromSeconds(1) };
        stalled.Host.DiskHangs = true;
        await Claim.WithinAsync(10, () => other.Placement().Next is [var next] && next.Contains("makes no progress"), "the status says so");
        await Claim.WithinAsync(2 * ReplaceAfter, () => !other.Voters().Contains(stalled.Options.NodeId.Value), "it is replaced");
        Assert.Contains(spare.Options.NodeId.Value, other.Voters(), StringComparison.Ordinal);
        stalled.Host.DiskHangs = false;
        await stalled.IsEmptiedAsync();
        await writers.CheckAsync(stalled.Gateway);
    }

    [SimulatedTheory(Seeds = "1"), Slow, InlineData(0.0), InlineData(0.25), InlineData(0.5), InlineData(0.75)]
    public async Task Nothing_is_copied_while_the_nodes_of_a_zone_that_was_down_return_one_after_the_other(double delay)
    {
        var cluster = await StartAsync("abca", shards: 4);
        await cluster.RestsAsync(15);
        await cluster.CopiesNothingAsync(async () =>
        {
            await Task.WhenAll(cluster[0].KillAsync(), cluster[3].KillAsync());
            await Claim.PassAsync((2 * ReplaceAfter) + delay);
            await cluster[0].StartAsync();
            await Claim.PassAsync(2);
            await cluster[3].StartAsync();
            await Claim.PassAsync(2);
        });
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_router_knows_after_what_time_a_node_is_gone()
    {
        var cluster = await StartAsync("aaa", shards: 1);
        var (process, router) = await cluster.StartRouterAsync();
        await Claim.PassAsync(2);
        await cluster[2].KillAsync();
        await Claim.WithinAsync(
            2 * ReplaceAfter,
            () => process.Enter(router.Gateway.Status.Placement)!.Obstacles.Any(static text => text.Contains("the replicas of n3")),
            "it says that no node can take them");
    }

    [SimulatedFact(Seeds = "1"), Slow]
    public async Task A_node_with_a_slow_disk_gives_up_its_leaderships_until_the_disk_is_quick_again()
    {
        var cluster = await StartAsync("...", shards: 3);
        var slow = cluster[cluster.LeaderOf(new ShardId(1))];
        await using var writers = new Writers(slow.Gateway) { Pause = TimeSpan.FromSeconds(1) };
        slow.Host.DiskTime = TimeSpan.FromMilliseconds(200);
        await Claim.PassAsync(25);
        Assert.True(Leads(), "a short time decides nothing");
        await Claim.WithinAsync(15, () => !Leads(), "it hands over");
        Assert.True(slow.Warns("ten times slower"));
        slow.Host.DiskTime = TimeSpan.FromMilliseconds(1);
        await Claim.WithinAsync(50, () => Leads() && !slow.Warns(), "it leads again");
        await writers.CheckAsync(slow.Gateway);

        bool Leads() => slow.Gateway.Status.Shards.Any(shard => shard.Leader == slow.Options.NodeId);
    }
}
