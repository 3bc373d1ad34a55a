using System.Text;
using Flotilla.Client;
using Flotilla.Contracts.Http;
using Flotilla.Node.Tests.Clusters;
using Flotilla.Primitives;
using Flotilla.Topology;
using Flotilla.Wire.Peers;
using static Flotilla.Node.Tests.Clusters.MembershipSteps;

namespace Flotilla.Node.Tests;

/// <summary>
/// Slots move to a new shard 2 on n4, n5 and a third node, which is down meanwhile. Then n4 and n5 are lost, so the only survivor of that
/// shard has missed the moves.
/// </summary>
[Trait("Hazard", "126")]
public sealed class RecoveredSlotsTests
{
    private const int Keys = 40;
    private static readonly ShardId Source = new(1);
    private static readonly ShardId Target = new(2);

    [SimulatedFact, Trait("Hazard", "72")]
    public async Task Slots_that_no_survivor_has_start_empty_with_higher_versions()
    {
        var (cluster, survivor) = await BeforeTheMovesAsync(FormatLevel.Newest);
        var before = await MoveAndLoseAsync(cluster, survivor);
        var dryRun = await survivor.Changes.RecoverAsync(Target, confirmed: false, ChangeTimeout);
        Assert.StartsWith("8550 of 16384 slots have no surviving copy, and lose all their records: ", Assert.Single(dryRun.Warnings));

        await survivor.Changes.RecoverAsync(Target, confirmed: true, ChangeTimeout, dryRun.Shards[0].Plan).IsDoneAsync();
        await AllKeysGetHigherVersionsAsync(survivor, before);
        await survivor.Changes.RecoverAsync(Target, confirmed: false, ChangeTimeout).EndsAsync(ChangeCode.Refused, "nothing to recover");
    }

    [SimulatedFact]
    public async Task Slots_that_a_recovery_has_lost_before_the_upgrade_are_named_and_repaired()
    {
        var (cluster, survivor) = await BeforeTheMovesAsync(FormatLevel.SlotRepair - 1);
        var before = await MoveAndLoseAsync(cluster, survivor);
        var recovered = await survivor.Changes.RecoverAsync(Target, confirmed: true, ChangeTimeout).IsDoneAsync();
        Assert.Contains("afterwards run flotilla upgrade finish", recovered.Shards[0].Detail, StringComparison.Ordinal);
        await cluster.AllSeeAsync(11, static status => status.SlotsWithoutOwner == 8550, "the slots without an owner are counted");
        var problem = Assert.Single(survivor.Gateway.Status.Problems!, static problem => problem.Kind == StatusKinds.SlotsWithoutOwner);
        Assert.Equal(StatusProblem.Bad, problem.Level);
        Assert.EndsWith("flotilla recover --all-shards", problem.Command);
        await survivor.Changes.RecoverAsync(Target, confirmed: true, ChangeTimeout).EndsAsync(ChangeCode.NeedsUpgrade, "upgrade finish");

        await survivor.Changes.FinishUpgradeAsync(ChangeTimeout).IsDoneAsync();
        var dryRun = await survivor.Changes.RecoverAsync(Source, confirmed: false, ChangeTimeout);
        Assert.StartsWith("8550 of 16384 slots have no surviving copy", Assert.Single(dryRun.Warnings));
        await survivor.Changes.RecoverAsync(Source, confirmed: true, ChangeTimeout).IsDoneAsync();
        await AllKeysGetHigherVersionsAsync(survivor, before);
        await cluster.AllSeeAsync(1, static status => status.SlotsWithoutOwner == 0, "all slots have an owner");
    }

    [SimulatedFact]
    public async Task A_removed_shard_comes_back_if_its_lagging_replica_has_the_only_copy()
    {
        var (cluster, survivor) = await BeforeTheMovesAsync(FormatLevel.Newest);
        var witness = await RemoveTheSourceAndLoseAsync(cluster, survivor);
        var dryRun = await survivor.Changes.RecoverAsync(Target, confirmed: false, ChangeTimeout);
        Assert.StartsWith("16384 of 16384 slots continue from the survivor of shard 1", Assert.Single(dryRun.Warnings));
        await survivor.Changes.RecoverAsync(Target, confirmed: true, TimeSpan.FromSeconds(5)).IsDoneAsync();
        Assert.True(await witness.Gateway.HasKeysAsync(Keys, "old"));
        await cluster.AllSeeAsync(10, static status => status.Shards is [{ Shard.Value: 2 }], "shard 1 has retired again");
        Assert.True(await witness.Gateway.HasKeysAsync(Keys, "old"));
    }

    [SimulatedFact]
    public async Task A_shard_that_is_only_down_keeps_the_slots_that_moved_to_it_unseen()
    {
        var (cluster, survivor) = await BeforeTheMovesAsync(FormatLevel.Newest);
        await MoveAndLoseAsync(cluster, survivor, alsoLost: [.. cluster.Nodes().Take(3).Where(node => node != survivor)]);
        var dryRun = await survivor.Changes.RecoverAsync(Source, confirmed: false, ChangeTimeout);
        Assert.EndsWith("start them first: n4, n5.", dryRun.Warnings[^1]);
        var recovered = await survivor.Changes.RecoverAsync(Source, confirmed: true, ChangeTimeout).IsDoneAsync();
        Assert.Contains("16384 slots that may have moved to them are not served", Assert.Single(recovered.Warnings));
        await survivor.Changes.RecoverAsync(Source, confirmed: false, ChangeTimeout).EndsAsync(ChangeCode.Refused, "is not finished");

        await cluster.InTurnAsync(static node => node.StartAsync(), 3, 4);
        await Claim.WithinAsync(
            10, () => survivor.Gateway.Status.Shards.Select(SlotsOf).SequenceEqual([16384 - 8550, 8550]), "each slot has one owner");
        await Claim.PassAsync(1);
        foreach (var key in Enumerable.Range(0, Keys).Select(static key => $"k{key}"))
        {
            var slot = Slot.Of(Encoding.UTF8.GetBytes(key)).Value;
            var hasMoved = survivor.Gateway.Status.Shards[1].Ranges.Any(range => range.First <= slot && slot <= range.Last);
            Assert.Equal(hasMoved ? "new" : "old", await survivor.Gateway.ReadAsync(key));
        }
    }

    [SimulatedFact]
    public async Task A_shard_that_retired_before_the_upgrade_comes_back_for_the_only_copy()
    {
        var (cluster, survivor) = await BeforeTheMovesAsync(FormatLevel.SlotRepair - 1);
        var witness = await RemoveTheSourceAndLoseAsync(cluster, survivor);
        await survivor.Changes.RecoverAsync(Target, confirmed: true, ChangeTimeout).IsDoneAsync();
        await Claim.PassAsync(11);
        await survivor.Changes.FinishUpgradeAsync(ChangeTimeout).IsDoneAsync();
        await survivor.Changes.RecoverAsync(Target, confirmed: true, TimeSpan.FromSeconds(5)).IsDoneAsync();
        Assert.True(await witness.Gateway.HasKeysAsync(Keys, "old"));
    }

    [SimulatedFact]
    public async Task A_shard_without_any_survivor_is_given_up_only_on_request()
    {
        var (cluster, third) = await BeforeTheMovesAsync(FormatLevel.Newest);
        var before = await MoveAndLoseAsync(cluster, third);
        await third.KillAsync();
        var node = cluster.Nodes()[0];
        await node.Changes.RecoverAsync(Target, confirmed: true, ChangeTimeout).EndsAsync(ChangeCode.Unreachable, "--shard 2 --discard");

        var dryRun = await node.Changes.RecoverAsync(Target, confirmed: false, ChangeTimeout, discards: true);
        Assert.StartsWith("8550 of 16384 slots have no surviving copy", Assert.Single(dryRun.Warnings));
        await node.Changes.RecoverAsync(Target, confirmed: true, ChangeTimeout, dryRun.Shards[0].Plan, discards: true).IsDoneAsync();
        await AllKeysGetHigherVersionsAsync(node, before);
    }

    private static async Task<(SimulatedCluster Cluster, WholeNode Third)> BeforeTheMovesAsync(int level)
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1, change: options => options with { Level = level });
        var first = cluster[0];
        await first.Gateway.WriteKeysAsync(Keys, "old");
        var fourth = await cluster.JoinThroughAsync(0);
        await cluster.JoinThroughAsync(0);
        await cluster.AreConnectedAsync();
        await first.Changes.SetRingAsync(version: null, isPaused: true, ChangeTimeout).IsDoneAsync();
        await first.Changes.AddShardAsync(Target, fourth.Http);
        await cluster.AllSeeAsync(5, static status => status.Shards is [_, { State: "active", Voters.Count: 3 }], "shard 2 has its voters");
        await Claim.PassAsync(0.1);
        var third = Assert.Single(first.Gateway.Status.Shards[1].Voters.Except([SimulatedCluster.Id(3), SimulatedCluster.Id(4)]));
        return (cluster, cluster.Nodes().Single(node => node.Options.NodeId == third));
    }

    // The survivor also misses the removal of shard 1. Returns a node that can tell it of that.
    private static async Task<WholeNode> RemoveTheSourceAndLoseAsync(SimulatedCluster cluster, WholeNode survivor)
    {
        var witness = cluster.Nodes().First(node => node != survivor);
        await survivor.StopAsync();
        await witness.Changes.RemoveShardAsync(Source, ChangeTimeout);
        await Claim.WithinAsync(30, () => witness.Gateway.Status.Shards is [_] && !witness.Replicas.Any(), "shard 1 is deleted");
        await Claim.PassAsync(1);
        await cluster.InTurnAsync(static node => node.KillAsync(), 3, 4);
        await survivor.StartAsync();
        await Claim.PassAsync(20);
        return witness;
    }

    private static int SlotsOf(ShardStatus shard) => shard.Ranges.Sum(static range => range.Last - range.First + 1);

    // Returns the versions that the keys have had at last.
    private static async Task<RecordVersion[]> MoveAndLoseAsync(SimulatedCluster cluster, WholeNode third, params WholeNode[] alsoLost)
    {
        await third.StopAsync();
        await cluster[3].Changes.SetRingAsync(version: null, isPaused: false, ChangeTimeout).IsDoneAsync();
        await cluster.AllSeeAsync(10, static status => SlotsOf(status.Shards[1]) == 8550, "the slots have moved");
        await Claim.PassAsync(1);
        var versions = await PutAllAsync(cluster[3]);
        await cluster.InTurnAsync(static node => node.KillAsync(), 3, 4);
        await Task.WhenAll(alsoLost.Select(static node => node.KillAsync()));
        await third.StartAsync();
        await Claim.PassAsync(2);
        return versions;
    }

    private static async Task AllKeysGetHigherVersionsAsync(WholeNode node, RecordVersion[] before) =>
        Assert.All((await PutAllAsync(node)).Zip(before), static pair => Assert.True(pair.First > pair.Second, $"{pair}"));

    private static Task<RecordVersion[]> PutAllAsync(WholeNode node) => Task.WhenAll(Enumerable.Range(0, Keys).Select(async key =>
    {
        var result = (await node.Gateway.PutAsync($"k{key}", "new")).Result;
        Assert.Equal(Shards.Requests.ResultCode.Ok, result.Code);
        return RecordVersion.Parse($"{result.Version}");
    }));
}
