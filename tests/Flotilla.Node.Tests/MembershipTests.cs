using Flotilla.Contracts;
using Flotilla.Node.Tests.Clusters;
using Flotilla.Raft;
using Flotilla.Topology;
using Flotilla.Wire.Peers;
using static Flotilla.Node.Tests.Clusters.MembershipSteps;
using static Flotilla.Simulation.WholeNodes.SimulatedCluster;

namespace Flotilla.Node.Tests;

/// <summary>Adds nodes to shards, and removes them.</summary>
public sealed class MembershipTests
{
    private static readonly ShardId Shard = new(1);

    [SimulatedFact, Slow]
    public async Task A_node_that_joins_becomes_a_missing_member_under_load_and_no_call_fails()
    {
        var cluster = await StartAsync(3, replicas: 4);
        var load = await CheckedLoad.StartAsync(cluster);
        var joined = await cluster.JoinThroughAsync(0);
        await cluster.VotesAsync(Placement, joined);
        await load.GoesOnAsync(0.4);
        Assert.True(cluster.Log.Has(2205, "n4 is added as a learner"));
        Assert.Equal(KeysOf(cluster[0]), KeysOf(joined));
        Assert.Empty(load.Failures);
        await ItsVoteCountsAsync(load, cluster[1]);

        static IEnumerable<long> KeysOf(WholeNode node) => node.Gateway.Status.Local.Select(static replica => replica.Keys);
    }

    [SimulatedFact, Trait("Hazard", "19"), Trait("Hazard", "28")]
    public async Task A_node_that_joins_gets_snapshots_where_the_log_is_gone_and_hosts_it_all_again_after_a_crash()
    {
        static NodeOptions Small(NodeOptions o) =>
            o with { Replica = o.Replica with { SnapshotLogBytes = 30_000, Raft = o.Replica.Raft with { LogTailBytes = 0 } } };

        var cluster = await StartAsync(3, shards: 2, replicas: 4, change: Small);
        var value = new string('x', 10_000);
        for (var k = 0; k < 40; k++)
        {
            await cluster[0].Gateway.WriteAsync($"k{k}", value);
        }

        await cluster.AllSeeAsync(
            0.1, static status => status.Local.All(static r => r.LogBase > LogIndex.Zero), "no log has its beginning");
        var joined = await cluster.JoinThroughAsync(0, Small);
        await cluster.VotesAsync(Placement, joined);
        Assert.True(cluster.Log.Has(2304, ""), "it has installed a snapshot");

        await joined.KillAsync(losesPower: true);
        await cluster[0].Gateway.WriteAsync("k0", "meanwhile");
        await joined.StartAsync();
        Assert.Equal(2, joined.Gateway.Status.Local.Count);
        await cluster.VotesAsync(0.1, joined);

        // Three of four voters are needed.
        await cluster[1].KillAsync();
        await cluster[2].Gateway.WriteAsync("k1", "with its vote");
        Assert.Equal(
            ("meanwhile", "with its vote", value),
            (await joined.Gateway.ReadAsync("k0"), await joined.Gateway.ReadAsync("k1"), await joined.Gateway.ReadAsync("k39")));
    }

    [SimulatedTheory(Seeds = "1"), Slow, InlineData(true), InlineData(false), Trait("Hazard", "23")]
    public async Task A_dead_node_is_replaced_with_two_commands_in_any_order_and_no_call_fails(bool joinsFirst)
    {
        var cluster = await StartAsync(3);
        var load = await CheckedLoad.StartAsync(cluster);
        await cluster[0].KillAsync();
        var joined = joinsFirst ? await cluster.JoinThroughAsync(1) : null;
        await cluster[1].RemoveAsync(cluster[0]).IsDoneAsync();
        await cluster.VotesAsync(Placement, joined ?? await cluster.JoinThroughAsync(1));
        Assert.All(cluster[2].Gateway.Status.Shards, static shard => Assert.Equal([Id(1), Id(2), Id(3)], shard.Voters));
        await load.GoesOnAsync(0.4);
        Assert.Empty(load.Failures);
        await ItsVoteCountsAsync(load, cluster[1]);
    }

    [SimulatedFact, Trait("Hazard", "17"), Trait("Hazard", "20"), Trait("Hazard", "22")]
    public async Task A_wiped_node_is_let_in_and_votes_again_once_its_old_directory_is_removed()
    {
        var cluster = await StartAsync(3);
        var (load, wiped) = (await CheckedLoad.StartAsync(cluster), cluster[0]);
        await wiped.LoseDiskAsync();
        await wiped.StartAsync();
        await cluster.AreConnectedAsync();
        await Claim.WithinAsync(
            0.7, () => wiped.Gateway.Status.Local.All(static r => r.MembershipIsTaken), "it knows that it is no member");
        Assert.Contains(cluster.Log.Lines, static l => l.Text.Contains("this node with another data directory", StringComparison.Ordinal));
        await cluster[1].Changes.AddNodeAsync(Id(0), null, ShardChoice.All, ChangeTimeout)
            .EndsAsync(ChangeCode.MembershipIsTaken, "flotilla remove-node n1");

        await cluster[1].RemoveAsync(wiped).IsDoneAsync();
        await cluster.VotesAsync(Placement, wiped);
        Assert.DoesNotContain(wiped.Gateway.Status.Local, static replica => replica.MembershipIsTaken);
        await ItsVoteCountsAsync(load, cluster[2]);
    }

    [SimulatedTheory(Seeds = "1"), Slow, InlineData(false), InlineData(true)]
    [Trait("Hazard", "20"), Trait("Hazard", "21"), Trait("Hazard", "22")]
    public async Task A_removed_node_knows_it_disturbs_nobody_and_takes_part_again_when_it_is_added(bool isFrozen)
    {
        var cluster = await StartAsync(3);
        var (load, gone) = (await CheckedLoad.StartAsync(cluster, pause: 0.1), cluster[1]);
        load.Avoided.Add(1);
        await Claim.PassAsync(0.02);
        gone.Process.IsFrozen = isFrozen;
        await cluster[0].RemoveAsync(gone).IsDoneAsync();
        await load.GoesOnAsync(2);

        // A node that was frozen still takes itself for a voter and a leader. It learns of its removal when it asks for pre-votes, at the
        // latest.
        var (terms, candidacies) = (Terms(), Candidacies());
        gone.Process.IsFrozen = false;
        await Claim.WithinAsync(isFrozen ? 0.7 : 0, KnowsIt, "it knows that it was removed");
        await gone.StopAsync();
        await gone.StartAsync();
        await Claim.WithinAsync(0.7, () => KnowsIt() && cluster.HasLeaders(), "it knows that again, and who leads");

        // If its disk does not show that the removal is committed, it asks once more. Nobody replaces it or brings it back.
        await Claim.PassAsync(0.7);
        await Claim.ThroughoutAsync(
            3, () => gone.Gateway.Status.Local.All(static r => r.Role is Role.Follower or Role.Learner), "it rests");
        Assert.Equal((terms, candidacies), (Terms(), Candidacies()));
        Assert.All(cluster[0].Gateway.Status.Shards, static shard => Assert.DoesNotContain(Id(1), shard.Voters.Concat(shard.Learners)));

        // The removed node forwards requests, and never answers from its old records.
        await cluster[0].Gateway.WriteAsync("k", "v");
        Assert.Equal("v", await gone.Gateway.ReadAsync("k"));
        await Claim.PassAsync(0.1);
        Assert.Equal("v", await gone.Gateway.ReadAsync("k", CallOptions.Default with { Stale = true }));
        await gone.AddAsync(gone).IsDoneAsync();
        await cluster.VotesAsync(0.1, gone);
        await load.CheckAsync();

        bool KnowsIt() => gone.Gateway.Status.Local.All(static replica => replica.Standing == Standing.Removed);
        string Terms() => string.Join(' ', cluster[0].Gateway.Status.Shards.Select(static shard => shard.Term));
        int Candidacies() => cluster.Log.Lines.Count(static line => line.Text.Contains("this node is Candidate", StringComparison.Ordinal));
    }

    [SimulatedFact, Slow, Trait("Hazard", "18"), Trait("Hazard", "23")]
    public async Task A_removal_survives_the_death_of_the_leader_and_loses_no_write()
    {
        var cluster = await StartAsync(3);
        var load = await CheckedLoad.StartAsync(cluster);
        await cluster[0].AddAsync(await cluster.JoinThroughAsync(0)).IsDoneAsync();
        await cluster[0].AddAsync(await cluster.JoinThroughAsync(0)).IsDoneAsync();

        // The leader waits up to 120 ms for heartbeats, and begins. It dies at some step of the change.
        var leader = cluster[cluster.LeaderOf(Shard)];
        var removal = cluster[3].RemoveAsync(cluster[4]);
        while (!cluster.Log.Has(2203, "-n5") && !removal.IsCompleted)
        {
            await Claim.PassAsync(0.002);
        }

        await leader.KillAsync(losesPower: cluster.World.Random.Next(2) == 0);
        await removal.IsDoneAsync();
        await load.GoesOnAsync(1);
        await leader.StartAsync();
        await cluster.AllSeeAsync(
            0.05, static status => status.Shards.All(static shard => string.Join(' ', shard.Voters.Order()) == "n1 n2 n3 n4"), "four vote");
        await load.GoesOnAsync(1);
        await load.CheckAsync();
    }

    [SimulatedFact]
    public async Task A_change_is_asked_of_any_node_again_and_again_and_refused_with_words_where_it_makes_no_sense()
    {
        var cluster = await StartAsync(2, shards: 2, replicas: 2);
        var (joined, changes, nobody) = (await cluster.JoinThroughAsync(0), cluster[0].Changes, new NodeId("nobody"));
        await cluster.InTurnAsync(
            node => node.Changes.AddNodeAsync(Id(2), joined.Rpc, ShardChoice.One(Shard), ChangeTimeout).IsDoneAsync());
        Assert.Equal([3, 2], cluster[0].Gateway.Status.Shards.Select(static shard => shard.Voters.Count));

        await changes.RemoveNodeAsync(nobody, ShardChoice.All, ChangeTimeout).EndsAsync(ChangeCode.Unknown);
        await changes.AddNodeAsync(nobody, null, ShardChoice.All, ChangeTimeout).EndsAsync(ChangeCode.Unknown);
        await changes.SnapshotAsync(ShardChoice.One(new ShardId(9)), ChangeTimeout).EndsAsync(ChangeCode.Unknown);
        await changes.AddNodeAsync(nobody, new HostPort("n1", 1), ShardChoice.One(Shard), 2 * ChangeTimeout)
            .EndsAsync(ChangeCode.Unreachable, "node nobody can't be reached at n1:1");
        await changes.TransferAsync(new ShardId(2), Id(2), ChangeTimeout).EndsAsync(ChangeCode.Refused);

        // The second of two voters can be removed. The last one can't, as no other node could replace it.
        await changes.RemoveNodeAsync(Id(1), ShardChoice.One(new ShardId(2)), ChangeTimeout).IsDoneAsync();
        var alone = (await StartAsync(1, shards: 1))[0];
        await alone.RemoveAsync(alone).EndsAsync(ChangeCode.LastVoter);
    }

    [SimulatedFact]
    public async Task The_removal_of_a_node_waits_until_a_shard_that_was_just_created_there_has_another_voter()
    {
        var (node, born) = ((await StartAsync(3, shards: 1))[2], new ShardId(2));
        Assert.Equal(ChangeCode.Done, (await node.Changes.AddShardAsync(born, node.Http)).Code);
        await Claim.WithinAsync(0.005, () => node.Gateway.Status.Shards.Count == 2, "the node knows its new shard");
        await node.Changes.RemoveNodeAsync(Id(2), ShardChoice.One(born), 2 * ChangeTimeout).IsDoneAsync();
    }

    [SimulatedFact]
    public async Task A_removal_that_would_stop_a_shard_is_refused_before_it_begins()
    {
        var cluster = await StartAsync(3, shards: 1);
        await cluster[2].KillAsync();
        await cluster[0].Changes.RemoveNodeAsync(Id(1), ShardChoice.All, 2 * ChangeTimeout)
            .EndsAsync(ChangeCode.WouldStop, "n3 can't be reached");
        await cluster[0].Gateway.WriteAsync("k", "v");
        Assert.Equal(3, cluster[0].Gateway.Status.Shards[0].Voters.Count);
    }

    [SimulatedFact]
    public async Task A_second_change_is_refused_in_words_while_the_first_is_not_committed()
    {
        var cluster = await StartAsync(3, shards: 1);
        var (joined, leader) = (await cluster.JoinThroughAsync(0), cluster[cluster.LeaderOf(Shard)]);
        await cluster.AreConnectedAsync();

        // The followers answer heartbeats but acknowledge no entries, so nothing that the leader appends is committed.
        WholeNode[] followers = [.. new[] { cluster[0], cluster[1], cluster[2] }.Except([leader])];
        Array.ForEach(followers, static node => node.Host.DiskHangs = true);
        await BeginRemovalAsync();
        await leader.Changes.AddNodeAsync(Id(3), joined.Rpc, ShardChoice.All, 2 * ChangeTimeout)
            .EndsAsync(ChangeCode.Busy, "another change of its members is under way");
        await BeginRemovalAsync(); // The same change again is no second change.
        Array.ForEach(followers, static node => node.Host.DiskHangs = false);
        await leader.RemoveAsync(followers[0]).IsDoneAsync();
        await leader.AddAsync(joined).IsDoneAsync();

        Task BeginRemovalAsync() =>
            leader.Changes.RemoveNodeAsync(followers[0].Options.NodeId, ShardChoice.All, TimeSpan.Zero).EndsAsync(ChangeCode.UnderWay);
    }

    [SimulatedFact]
    public async Task A_leader_removes_itself_and_another_one_leads_at_once()
    {
        var cluster = await StartAsync(3, shards: 1);
        var leader = cluster[cluster.LeaderOf(Shard)];
        await leader.RemoveAsync(leader).IsDoneAsync();
        Assert.Equal(Standing.Removed, leader.Gateway.Status.Local[0].Standing);
        await Claim.WithinAsync(0.01, () => cluster.LeaderOf(Shard) is >= 0 and var now && cluster[now] != leader, "another one leads");
        await leader.Gateway.WriteAsync("k", "v");
    }

    [SimulatedFact]
    public async Task Leadership_and_snapshots_are_asked_for_from_any_node()
    {
        var cluster = await StartAsync(3, shards: 2);
        var other = (cluster.LeaderOf(Shard) + 1) % 3;
        await cluster[(other + 1) % 3].Changes.TransferAsync(Shard, Id(other), ChangeTimeout).IsDoneAsync();
        Assert.Equal(other, cluster.LeaderOf(Shard));
        await cluster[0].Changes.TransferAsync(Shard, default, ChangeTimeout).IsDoneAsync();
        Assert.DoesNotContain(cluster.LeaderOf(Shard), new[] { -1, other });

        await Claim.WithinAsync(
            0.5, () => cluster.Nodes().All(static node => node.Replicas.All(static one => one.LastApplied > LogIndex.Zero)),
            "all have begun");
        var taken = await cluster[0].Changes.SnapshotAsync(ShardChoice.All, ChangeTimeout).IsDoneAsync();
        Assert.Equal(2, taken.Shards.Count);
        Assert.All(taken.Shards, done => Assert.Contains(
            cluster[cluster.LeaderOf(done.Shard)].Gateway.Status.Local, r => r.Shard == done.Shard && r.SnapshotIndex > LogIndex.Zero));
    }

    /// <summary>Kills another voter, so that nothing is committed without the new one.</summary>
    private static async Task ItsVoteCountsAsync(CheckedLoad load, WholeNode other)
    {
        await other.KillAsync();
        await load.GoesOnAsync(1);
        await load.CheckAsync();
    }
}
