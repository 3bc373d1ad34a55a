using Flotilla.Node.Tests.Clusters;
using Flotilla.Topology;
using Flotilla.Wire.Peers;
using static Flotilla.Node.Tests.Fleets.FleetSteps;

namespace Flotilla.Node.Tests.Fleets;

/// <summary>A removal costs no copy unless the node is dead or no other can take its replicas, and then it says so.</summary>
[Trait("Hazard", "106")]
public sealed class CarefulRemovalTests
{
    private const int Shards = 8;

    [SimulatedTheory(Seeds = "1"), Slow]
    [InlineData("pause"), InlineData("pause first"), InlineData("restart"), InlineData("restart of all"), InlineData("spare restarts")]
    [InlineData("many pauses first"), InlineData("spare is full")]
    public async Task Each_shard_keeps_three_voters_through_a_short_fault(string fault)
    {
        var cluster = await StartAsync("...", Shards);
        var spare = await cluster.JoinSpareAsync();
        var leaving = cluster[2];
        var fewest = 3;
        var watch = Claim.WithinAsync(
            30,
            () =>
            {
                fewest = Math.Min(fewest, FewestVoters(cluster[0]));
                return cluster[0].Runs && cluster[0].VotesOf(spare) == Shards && cluster[0].VotesOf(leaving) == 0;
            },
            "the removal ends by itself");
        if (fault == "pause first")
        {
            leaving.Process.IsFrozen = true;
            await Claim.PassAsync(2.6);
        }
        else if (fault == "many pauses first")
        {
            for (var pause = 0; pause < 3; pause++)
            {
                await PauseAsync(leaving, seconds: 4);
                await Claim.PassAsync(2);
            }
        }
        else if (fault == "spare is full")
        {
            await FillDiskAsync(spare);
        }

        await cluster[0].DrainAsync(leaving, seconds: 0).EndsAsync(ChangeCode.UnderWay);
        await Claim.PassAsync(0.02); // The answer may come before the last shard has committed its mark.
        Assert.InRange(cluster[0].VotesOf(leaving), Shards / 2, Shards);
        await (fault switch
        {
            "pause" => PauseAsync(leaving, seconds: 3),
            "pause first" => PauseAsync(leaving, seconds: 0.4),
            "restart" => RestartAsync(leaving),
            "restart of all" => RestartAsync(cluster.Nodes()),
            "many pauses first" => Task.CompletedTask,
            "spare is full" => FreeDiskAsync(spare),
            _ => RestartAsync(spare),
        });
        await watch;
        Assert.Equal(3, fewest);
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_node_that_dies_during_its_removal_leaves_once_it_is_gone()
    {
        var cluster = await StartAsync("...", Shards);
        var spare = await cluster.JoinSpareAsync();
        await cluster[0].DrainAsync(cluster[2], seconds: 0).EndsAsync(ChangeCode.UnderWay);
        spare.Host.DiskHangs = true;
        await cluster[2].KillAsync();
        await Claim.ThroughoutAsync(ReplaceAfter - 2, () => FewestVoters(cluster[0]) == 3, "it may be restarting");
        await Claim.WithinAsync(3 * ReplaceAfter, () => cluster[0].VotesOf(cluster[2]) == 0, "it is given up");
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_dry_run_changes_nothing_and_warns_as_the_removal_does()
    {
        const string Warning = "Without n3, shards 1, 2 will keep 2 copies, fewer than the 3 of --replicas.";
        var cluster = await StartAsync("...", shards: 2);
        var node = cluster[2].Options.NodeId;
        var plan = cluster[0].Changes.PlanRemoval(node, ShardChoice.All, atOnce: false);
        Assert.Equal(2, plan.Shards.Count(static shard => shard.Detail == "n3 leaves, and the shard keeps only 2 copies"));
        Assert.StartsWith(Warning, Assert.Single(plan.Warnings), StringComparison.Ordinal);
        Assert.Equal(ChangeCode.Unknown, cluster[0].Changes.PlanRemoval(node, ShardChoice.One(new ShardId(9)), atOnce: false).Code);
        await Claim.ThroughoutAsync(2, () => cluster[0].VotesOf(cluster[2]) == 2, "nothing changes");
        Assert.Equal(new Redundancy(UnderReplicated: 0, WithoutZoneTolerance: 2, Zones: 0), cluster[0].Redundancy());

        Assert.Equal(plan.Warnings, (await cluster[0].DrainAsync(cluster[2]).IsDoneAsync()).Warnings);
        Assert.Equal(plan.Warnings, (await cluster[0].DrainAsync(cluster[2]).IsDoneAsync()).Warnings);
        Assert.Equal(2, cluster[0].Redundancy().UnderReplicated);
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_removal_warns_if_it_costs_the_shards_a_zone()
    {
        var cluster = await StartAsync("abc", shards: 1);
        await cluster.JoinInAsync('a');
        await Claim.PassAsync(2);
        Assert.Empty(cluster[1].Changes.PlanRemoval(cluster[0].Options.NodeId, ShardChoice.All, atOnce: false).Warnings);
        Assert.Equal(new Redundancy(UnderReplicated: 0, WithoutZoneTolerance: 0, Zones: 3), cluster[0].Redundancy());
        var answer = await cluster[0].DrainAsync(cluster[2]).IsDoneAsync();
        Assert.Equal(["Without n3, shard 1 will no longer survive the loss of a zone."], answer.Warnings);
        await Claim.PassAsync(1);
        Assert.Equal(new Redundancy(UnderReplicated: 0, WithoutZoneTolerance: 1, Zones: 2), cluster[0].Redundancy());
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_voter_stays_if_the_others_are_too_full_to_take_writes_and_the_full_one_can_leave()
    {
        var cluster = await StartAsync("...", shards: 1);
        var (leader, healthy, full) = cluster.Roles();
        await FillDiskAsync(full);
        var plan = leader.Changes.PlanRemoval(healthy.Options.NodeId, ShardChoice.All, atOnce: false);
        Assert.Equal(["The removal would be refused in shard 1."], plan.Warnings);
        await leader.DrainAsync(healthy).EndsAsync(ChangeCode.WouldStop);
        await leader.Gateway.WriteAsync("k", "v");
        await leader.DrainAsync(full).IsDoneAsync();
        await leader.Gateway.WriteAsync("k", "w");
    }

    [SimulatedFact(Seeds = "1"), Slow]
    public async Task A_full_voter_counts_as_a_copy_neither_for_the_warning_nor_for_the_deletion()
    {
        var cluster = await StartAsync("...", shards: 1);
        var (leader, removed, full) = cluster.Roles();
        await leader.AddAsync(await cluster.JoinSpareAsync()).IsDoneAsync();
        await FillDiskAsync(full);
        var answer = await leader.DrainAsync(removed).IsDoneAsync();
        Assert.Contains("will keep 2 working copies", Assert.Single(answer.Warnings), StringComparison.Ordinal);
        await Claim.ThroughoutAsync(2 * Deletion, () => removed.Gateway.Status.Local.Count == 1, "it is the third copy");
        await FreeDiskAsync(full);
        await removed.IsEmptiedAsync();
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_dry_run_at_a_router_says_that_it_has_not_checked_free_space()
    {
        var cluster = await StartAsync("...", shards: 1);
        await cluster.JoinSpareAsync();
        var (process, router) = await cluster.StartRouterAsync();
        await Claim.PassAsync(2);
        var plan = process.Enter(() => router.Changes.PlanRemoval(cluster[2].Options.NodeId, ShardChoice.All, atOnce: false));
        Assert.StartsWith("A router can't check", Assert.Single(plan.Warnings), StringComparison.Ordinal);
    }

    private static Task FillDiskAsync(WholeNode node)
    {
        node.Host.Disk.CapacityBytes = node.Host.Disk.UsedBytes + (200 << 10);
        return Claim.PassAsync(3);
    }

    private static Task FreeDiskAsync(WholeNode node)
    {
        node.Host.Disk.CapacityBytes = 100L << 30;
        return Claim.PassAsync(2);
    }

    private static int FewestVoters(WholeNode node) =>
        node.Runs ? node.Gateway.Status.Shards.Select(static shard => shard.Voters.Count).DefaultIfEmpty(3).Min() : 3;

    private static async Task PauseAsync(WholeNode node, double seconds)
    {
        node.Process.IsFrozen = true;
        await Claim.PassAsync(seconds);
        node.Process.IsFrozen = false;
    }

    // The nodes start one after the other, so that new leaders find the later ones silent.
    private static async Task RestartAsync(params WholeNode[] nodes)
    {
        await Task.WhenAll(nodes.Select(static node => node.KillAsync()));
        await Task.WhenAll(nodes.Select(static async node =>
        {
            await Claim.PassAsync(node.Options.NodeId.Value is "n1" or "n2" ? 0.5 : 3);
            await node.StartAsync();
        }));
    }
}
