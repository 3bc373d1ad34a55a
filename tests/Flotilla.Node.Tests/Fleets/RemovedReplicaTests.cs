using Flotilla.Node.Tests.Clusters;
using Flotilla.Shards.Requests;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Peers;
using static Flotilla.Node.Tests.Fleets.FleetSteps;
using static Flotilla.Simulation.WholeNodes.Fleet.PlacementChecks;

namespace Flotilla.Node.Tests.Fleets;

/// <summary>A removed replica gives its disk back, unless it may have writes that its shard lacks. Its shard may return.</summary>
[Trait("Hazard", "94")]
public sealed class RemovedReplicaTests
{
    private const int Keys = 100;
    private static readonly ShardId Shard = new(1);
    private static readonly string Large = new('v', 20_000);

    [SimulatedTheory, Slow, InlineData(ShardMode.Raft), InlineData(ShardMode.Quorum), InlineData(ShardMode.Async)]
    public async Task A_removed_replica_frees_its_space_and_its_shard_returns_with_a_vote_that_counts(ShardMode mode)
    {
        var cluster = await StartAsync("...", shards: 1);
        var node = cluster[2];
        await cluster.JoinSpareAsync();
        await cluster[0].SwitchAsync(mode);
        for (var key = 0; key < Keys; key++)
        {
            await cluster[0].Gateway.WriteAsync($"k{key}", Large);
        }

        await Claim.PassAsync(0.5);
        var before = node.Host.Disk.UsedBytes;
        await cluster[0].DrainAsync(node).IsDoneAsync();
        await node.IsEmptiedAsync();
        await Claim.WithinAsync(3, () => node.Host.Disk.UsedBytes < before - (Keys * Large.Length / 2), "the space is free");

        await node.KillAsync(losesPower: true);
        await node.StartAsync();
        Assert.Empty(node.Gateway.Status.Local);
        await cluster.AreConnectedAsync();
        await cluster[0].Changes.AddNodeAsync(node.Options.NodeId, node.Rpc, ShardChoice.All, TimeSpan.FromSeconds(5)).IsDoneAsync();
        await cluster.VotesAsync(1, node);
        await cluster[0].SwitchAsync(ShardMode.Raft, seconds: 3);
        await cluster[0].KillAsync();
        Assert.True(await node.Gateway.HasKeysAsync(Keys, Large));
        await node.Gateway.WriteAsync("k", "v");
        Assert.False(node.Warns("rolled back") || node.Failed.IsCompleted);
    }

    [SimulatedTheory(Seeds = "1"), Slow, InlineData(0), InlineData(2), InlineData(5), InlineData(9)]
    public async Task A_deletion_that_a_loss_of_power_interrupts_is_finished_by_the_next_start(int afterMs)
    {
        var cluster = await StartAsync("...", shards: 1);
        var node = cluster[2];
        await cluster.JoinSpareAsync();
        await cluster[0].Gateway.WriteKeysAsync(10, "old");
        await cluster[0].DrainAsync(node).IsDoneAsync();
        await Claim.WithinAsync(Deletion, () => cluster.Log.Count(ReplicaIsDeleted) == 1, "the deletion begins");
        await Claim.PassAsync(afterMs / 1000.0);
        await node.KillAsync(losesPower: true);
        await cluster[0].Gateway.WriteKeysAsync(10, "new");
        await node.StartAsync();
        Assert.Empty(node.Gateway.Status.Local);
        await cluster[0].AddAsync(node).IsDoneAsync();
        await cluster.VotesAsync(1, node);
        Assert.True(await node.Gateway.HasKeysAsync(10, "new", options: Steps.OwnReplica));
    }

    [SimulatedFact]
    public async Task The_only_first_voter_of_a_shard_does_not_elect_itself_after_its_deletion()
    {
        var cluster = await StartAsync("..", shards: 1, replicas: 1);
        var (founder, heir) = (cluster[cluster.LeaderOf(Shard)], cluster[1 - cluster.LeaderOf(Shard)]);
        await founder.Gateway.WriteAsync("k", "v");
        await founder.DrainAsync(founder).IsDoneAsync();
        await founder.IsEmptiedAsync();
        await cluster.InTurnAsync(static node => node.KillAsync());
        await founder.StartAsync();
        Assert.NotEqual(ResultCode.Ok, (await founder.Gateway.PutAsync("k", "in a second history")).Result.Code);

        await heir.StartAsync();
        await heir.AddAsync(founder).IsDoneAsync();
        await heir.DrainAsync(heir).IsDoneAsync();
        await heir.KillAsync();
        Assert.Equal("v", await founder.Gateway.ReadAsync("k"));
    }

    [SimulatedFact, Slow, Trait("Hazard", "96")]
    public async Task Replicas_that_recover_has_shut_out_stay()
    {
        var cluster = await StartAsync("aaa", shards: 1);
        var (first, second, survivor) = cluster.Roles();
        await survivor.KillAsync();
        await first.Gateway.WriteAsync("k", "only the lost ones have it");
        await Task.WhenAll(first.KillAsync(), second.KillAsync());
        await survivor.StartAsync();
        await cluster.CopiesNothingAsync(async () =>
        {
            await cluster.JoinInAsync('a');
            await Claim.ThroughoutAsync(2 * ReplaceAfter, () => cluster.LeaderOf(Shard) < 0, "nobody recovers the shard unasked");
        });
        await survivor.Changes.RecoverAsync(Shard, confirmed: true, MembershipSteps.ChangeTimeout).IsDoneAsync();
        await Task.WhenAll(first.StartAsync(), second.StartAsync());
        await survivor.DrainAsync(first).IsDoneAsync();
        await survivor.DrainAsync(second).IsDoneAsync();
        await StayAsync(cluster, first, second);
        Assert.True(first.Warns("keeps old replicas"));
    }

    [SimulatedFact, Trait("Hazard", "96")]
    public async Task A_replica_stays_of_which_the_survivor_of_a_recovery_never_knew()
    {
        var cluster = await StartAsync("...", shards: 1);
        var (first, second, survivor) = cluster.Roles();
        var unknown = await cluster.JoinInAsync('.');
        await Claim.PassAsync(2);
        await survivor.KillAsync();
        await first.AddAsync(unknown).IsDoneAsync();
        await first.Gateway.WriteAsync("k", "only the lost ones have it");
        await Task.WhenAll(first.KillAsync(), second.KillAsync(), unknown.KillAsync());
        await survivor.StartAsync();
        await Claim.PassAsync(2);
        await survivor.Changes.RecoverAsync(Shard, confirmed: true, MembershipSteps.ChangeTimeout).IsDoneAsync();
        await unknown.StartAsync();
        await Claim.WithinAsync(2, () => unknown.Voters() == survivor.Voters(), "the recovery overrules its later configuration");
        Assert.Null(await unknown.Gateway.ReadAsync("k"));
        await StayAsync(cluster, unknown);
    }

    [SimulatedFact, Trait("Hazard", "96")]
    public async Task A_replica_that_was_removed_just_before_a_recovery_stays()
    {
        var cluster = await StartAsync("...", shards: 1);
        var (leader, removed, survivor) = cluster.Roles();
        var fourth = await cluster.JoinInAsync('.');
        await leader.DrainAsync(removed).IsDoneAsync();
        await survivor.KillAsync();
        await leader.Gateway.WriteAsync("k", "the survivor lacks it");
        await Task.WhenAll(leader.KillAsync(), fourth.KillAsync());
        await survivor.StartAsync();
        await Claim.PassAsync(2);
        await survivor.Changes.RecoverAsync(Shard, confirmed: true, MembershipSteps.ChangeTimeout).IsDoneAsync();
        await StayAsync(cluster, removed);
    }

    [SimulatedFact]
    public async Task A_shard_that_was_recovered_from_a_log_before_a_deletion_returns_with_a_vote_that_counts()
    {
        var cluster = await StartAsync("...", shards: 1);
        var (leader, removed, survivor) = cluster.Roles();
        var fourth = await cluster.JoinInAsync('.');
        await leader.DrainAsync(removed).IsDoneAsync();
        var fifth = await cluster.JoinInAsync('.'); // The deletion needs three working voters.
        await leader.AddAsync(fifth).IsDoneAsync();
        await Claim.PassAsync(0.5);
        await survivor.KillAsync();
        await leader.Gateway.WriteKeysAsync(Keys, "lost");
        Assert.Single(removed.Gateway.Status.Local);
        await removed.IsEmptiedAsync();
        await Task.WhenAll(leader.KillAsync(), fourth.KillAsync(), fifth.KillAsync());
        await survivor.StartAsync();
        await Claim.PassAsync(2);
        await survivor.Changes.RecoverAsync(Shard, confirmed: true, MembershipSteps.ChangeTimeout).IsDoneAsync();
        await survivor.AddAsync(removed).IsDoneAsync();
        await survivor.KillAsync();
        await survivor.StartAsync();
        await removed.Gateway.WriteAsync("k", "v");
    }

    [SimulatedFact, Trait("Hazard", "96")]
    public async Task A_replica_that_a_forced_end_of_async_has_skipped_stays()
    {
        var cluster = await StartAsync("...", shards: 1);
        await cluster[0].SwitchAsync(ShardMode.Async);
        var (leader, skipped, _) = cluster.Roles();
        cluster.Isolate(Array.IndexOf(cluster.Nodes(), skipped));
        await skipped.Gateway.WriteAsync("k", "only here");
        await Claim.PassAsync(3);
        await leader.SwitchAsync(ShardMode.Raft, seconds: 5, force: true);
        await leader.DrainAsync(skipped).IsDoneAsync();
        await Claim.PassAsync(10); // Until then the leader would send it the end of the epoch, and it would give its writes up.
        cluster.World.Network.HealAll();
        await Claim.PassAsync(2);
        await StayAsync(cluster, skipped);
    }

    [SimulatedFact, Slow]
    public async Task A_removed_replica_stays_as_long_as_no_leader_is_confirmed()
    {
        var cluster = await StartAsync("...", shards: 1);
        var (leader, removed, third) = cluster.Roles();
        var fourth = await cluster.JoinSpareAsync();
        await leader.DrainAsync(removed).IsDoneAsync();
        await Claim.PassAsync(0.5);
        await Task.WhenAll(third.KillAsync(), fourth.KillAsync());
        await Claim.ThroughoutAsync(2 * Deletion, () => removed.Gateway.Status.Local.Count == 1, "nobody can say that it may go");
        await Task.WhenAll(third.StartAsync(), fourth.StartAsync());
        await removed.IsEmptiedAsync();
    }

    [SimulatedFact(Seeds = "1"), Trait("Hazard", "106")]
    public async Task A_removed_replica_stays_until_its_shard_has_all_its_copies_again()
    {
        var cluster = await StartAsync("...", shards: 1);
        var (leader, removed, _) = cluster.Roles();
        await leader.DrainAsync(removed).IsDoneAsync();
        await Claim.ThroughoutAsync(2 * Deletion, () => removed.Gateway.Status.Local.Count == 1, "it is the third copy");
        await cluster.VotesAsync(3, await cluster.JoinInAsync('.'));
        await removed.IsEmptiedAsync();
    }

    private static async Task StayAsync(SimulatedCluster cluster, params WholeNode[] nodes)
    {
        await Claim.WithinAsync(Deletion, () => cluster.Log.Count(ReplicaStays) == nodes.Length, "they say that they stay");
        await Claim.ThroughoutAsync(Deletion, () => nodes.All(static node => node.Gateway.Status.Local.Count == 1), "they stay");
    }
}
