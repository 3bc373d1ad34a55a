using Flotilla.Node.Tests.Clusters;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Peers;
using static Flotilla.Node.Tests.Fleets.FleetSteps;
using static Flotilla.Simulation.WholeNodes.Fleet.PlacementChecks;

namespace Flotilla.Node.Tests.Fleets;

/// <summary>A voter leaves only once its successor has a copy.</summary>
[Trait("Hazard", "95")]
public sealed class SwapTests
{
    private static readonly ShardId Shard = new(1);

    [SimulatedTheory(Seeds = "1"), Slow]
    [InlineData(ShardMode.Raft, true), InlineData(ShardMode.Raft, false), InlineData(ShardMode.Sync, true)]
    [InlineData(ShardMode.Chain, false), InlineData(ShardMode.Quorum, true)]
    public async Task A_shard_has_three_copies_throughout_the_removal_of_a_node(ShardMode mode, bool leads)
    {
        var cluster = await StartAsync("...", shards: 1);
        await cluster[0].SwitchAsync(mode);
        var (leader, second, third) = cluster.Roles();
        var load = await CheckedLoad.StartAsync(cluster);
        var successor = await cluster.JoinInAsync('.');
        await Claim.PassAsync(1);
        var removal = third.DrainAsync(leads ? leader : second);
        await Claim.WithinAsync(
            5,
            () =>
            {
                Assert.All(cluster.Nodes(), static node => Assert.True(node.Gateway.Status.Shards[0].Voters.Count >= 3, node.Voters()));
                return removal.IsCompleted;
            },
            "the removal ends");
        await removal.IsDoneAsync();
        Assert.Equal(Standing.Voter, successor.Replica().Standing);
        await load.CheckAsync();
        Assert.Empty(load.Failures);
    }

    [SimulatedFact]
    public async Task The_next_leader_finishes_a_swap()
    {
        var (cluster, successor, _) = await BeginStalledSwapAsync();
        var leader = cluster[cluster.LeaderOf(Shard)];
        await leader.KillAsync();
        await leader.StartAsync();
        successor.Host.DiskHangs = false;
        await cluster.VotesAsync(3, successor);
        await Claim.WithinAsync(1, () => successor.Gateway.Status.Shards[0].Voters.Count == 3, "the old voter has left");
        Assert.Equal(1, cluster.Log.Count(SwapBegins));
    }

    [SimulatedFact, Slow]
    public async Task A_silent_learner_is_dropped_and_the_voter_stays_until_another_node_has_its_copy()
    {
        var (cluster, silent, old) = await BeginStalledSwapAsync();
        var other = await cluster.JoinInAsync('.');
        await Claim.ThroughoutAsync(ReplaceAfter - 1, () => old.Voters() == "n1 n2 n3", "the voter stays");
        Assert.Equal([silent.Options.NodeId], old.Gateway.Status.Shards[0].Learners);
        await Claim.WithinAsync(4, () => other.Gateway.Status.Local is [{ Standing: Standing.Voter }], "another node takes over");
        Assert.Equal(1, cluster.Log.Count(CopyIsDropped));

        // The dropped learner asks for no votes, so nobody would tell it.
        silent.Host.DiskHangs = false;
        await Claim.PassAsync(1);
        await Task.WhenAll(silent.IsEmptiedAsync(), old.IsEmptiedAsync());
        Assert.Equal("v", await silent.Gateway.ReadAsync("k"));
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_healthy_voter_stays_although_the_copy_to_the_only_spare_node_has_failed()
    {
        var (cluster, successor, old) = await BeginStalledSwapAsync();
        await Claim.WithinAsync(ReplaceAfter + 1, () => cluster.Log.Count(CopyIsDropped) == 1, "the copy is given up");
        successor.Host.DiskHangs = false;
        await Claim.ThroughoutAsync(ReplaceAfter - 1, () => old.Voters() == "n1 n2 n3", "the voter stays");
        await cluster.VotesAsync(ReplaceAfter, successor);
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_dead_node_and_a_voter_beyond_the_wanted_number_leave_at_once()
    {
        var cluster = await StartAsync("...", shards: 1);
        var fourth = await cluster.JoinInAsync('.');
        await cluster[0].AddAsync(fourth).IsDoneAsync();
        (await cluster.JoinInAsync('.')).Host.DiskHangs = true;
        await cluster[0].RemoveAsync(fourth).IsDoneAsync();
        await cluster[2].KillAsync();
        await cluster[0].RemoveAsync(cluster[2]).IsDoneAsync();
        Assert.Equal(0, cluster.Log.Count(SwapBegins));
    }

    [SimulatedFact, Slow]
    public async Task Recover_continues_a_swap_that_has_lost_the_majority_of_its_old_voters()
    {
        var cluster = await StartAsync("...", shards: 1);
        await cluster[0].Gateway.WriteAsync("k", "v");
        var (leader, old, survivor) = cluster.Roles();
        var successor = await cluster.JoinInAsync('.');
        await Claim.PassAsync(1);
        cluster.World.Stepped += PartitionInJointConfiguration;
        await leader.DrainAsync(old, seconds: 3).EndsAsync(ChangeCode.NotLeader);
        await Task.WhenAll(leader.KillAsync(), old.KillAsync());
        await Claim.ThroughoutAsync(3, () => cluster.LeaderOf(Shard) < 0, "two of the three new voters elect nobody");
        await survivor.Changes.RecoverAsync(Shard, confirmed: true, MembershipSteps.ChangeTimeout).IsDoneAsync();
        Assert.Equal("v", await successor.Gateway.ReadAsync("k"));

        void PartitionInJointConfiguration(object? sender, EventArgs args)
        {
            if (successor.Gateway.Status.Local is [{ Standing: Standing.Voter }])
            {
                cluster.Isolate(Array.IndexOf(cluster.Nodes(), leader));
                cluster.Isolate(Array.IndexOf(cluster.Nodes(), old));
                cluster.World.Stepped -= PartitionInJointConfiguration;
            }
        }
    }

    /// <summary>A follower is being removed, and the disk of its successor hangs from the moment of its addition.</summary>
    private static async Task<(SimulatedCluster Cluster, WholeNode Successor, WholeNode Old)> BeginStalledSwapAsync()
    {
        var cluster = await StartAsync("...", shards: 1);
        await cluster[0].Gateway.WriteAsync("k", "v");
        var (_, old, _) = cluster.Roles();
        var successor = await cluster.JoinInAsync('.');
        await Claim.PassAsync(1);
        cluster.World.Stepped += Hang;
        await old.DrainAsync(old, seconds: 0.5).EndsAsync(ChangeCode.UnderWay);
        await Claim.WithinAsync(2, () => old.Gateway.Status.Shards[0].Learners.Count == 1, "the swap begins");
        return (cluster, successor, old);

        void Hang(object? sender, EventArgs args)
        {
            if (cluster.Log.Count(SwapBegins) > 0)
            {
                successor.Host.DiskHangs = true;
                cluster.World.Stepped -= Hang;
            }
        }
    }
}
