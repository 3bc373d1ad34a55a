using Flotilla.Node.Tests.Clusters;
using Flotilla.Raft;
using Flotilla.Wire.Peers;
using static Flotilla.Node.Tests.Clusters.MembershipSteps;

namespace Flotilla.Node.Tests;

/// <summary>
/// A node began its cluster alone, let others join, and lost its disk. It asked nobody when it began, so nothing in Raft would
/// keep it from beginning the same groups again.
/// </summary>
[Trait("Hazard", "17")]
public sealed class FirstNodeTests
{
    [SimulatedFact(Seeds = "1")]
    public async Task A_wiped_first_node_begins_another_cluster_by_its_old_command_and_comes_back_by_joining()
    {
        var cluster = await GrownAsync();
        var (node, first, began) = (cluster[0], cluster[0].Options, cluster[0].Gateway.Status.ClusterId);
        await node.LoseDiskAsync();
        await node.StartAsync();
        await node.Gateway.WriteAsync("elsewhere", "1");
        await cluster[1].AddAsync(node).EndsAsync(
            ChangeCode.OtherCluster, "only with an empty data directory, and started with --join HOST:RPC of a node of this one");
        Assert.Null(await cluster[1].Gateway.ReadAsync("elsewhere"));
        await cluster[2].Gateway.WriteAsync("k0", "without it");

        // The node joins the cluster that it once began. It does not vote, although it has the name of the only first voter.
        await node.LoseDiskAsync();
        node.Options = first with { InitialCluster = [], Join = cluster[1].Rpc };
        await node.StartAsync();
        Assert.Equal("without it", await node.Gateway.ReadAsync("k0"));
        await Claim.ThroughoutAsync(3, () => node.Gateway.Status.Local is [], "it has no replica");
        await cluster[1].RemoveAsync(node).IsDoneAsync();
        await cluster.VotesAsync(Placement, node);

        // Started with either command, the node is an ordinary voter now.
        foreach (var options in new[] { node.Options, first })
        {
            await node.KillAsync();
            node.Options = options;
            await node.StartAsync();
            Assert.Equal(began, node.Gateway.Status.ClusterId);
            await cluster.VotesAsync(0.1, node);
        }

        await cluster[1].KillAsync();
        await node.Gateway.WriteAsync("k1", "with its vote");
        Assert.Equal("without it", await cluster[2].Gateway.ReadAsync("k0"));
        Assert.All(cluster.Running, i => Assert.False(cluster[i].Failed.IsCompleted));
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_wiped_first_node_that_is_up_before_the_others_mixes_nothing_into_their_logs()
    {
        var cluster = await GrownAsync();
        await cluster.InTurnAsync(static node => node.KillAsync());

        // The node is alone in term 1, as when it began, and writes at the same indexes.
        await cluster[0].LoseDiskAsync();
        await cluster[0].StartAsync();
        await WriteTenAsync(cluster[0], "other");
        await cluster.InTurnAsync(static node => node.StartAsync(), 1, 2);
        await cluster[1].RemoveAsync(cluster[0]).IsDoneAsync();
        await cluster[1].Gateway.WriteAsync("k0", "after");
        await Claim.PassAsync(0.1); // The next heartbeat tells the follower of the commit.
        var stale = CallOptions.Default with { Stale = true };
        foreach (var (node, k) in Enumerable.Range(0, 20).Select(i => (cluster[1 + (i % 2)].Gateway, i / 2)))
        {
            Assert.Equal((null, "v"), (await node.ReadAsync($"other{k}"), await cluster[0].Gateway.ReadAsync($"other{k}")));
            Assert.Equal(k == 0 ? "after" : "v", await node.ReadAsync($"k{k}", stale));
            Assert.Equal(10, node.Status.Local.Sum(static replica => replica.Keys));
        }

        Assert.All(cluster.Running, i => Assert.False(cluster[i].Failed.IsCompleted));
    }

    [Fact]
    public void A_replica_without_first_voters_that_is_a_member_and_has_the_beginning_of_the_log_does_not_elect_itself()
    {
        var self = new NodeId("n1");
        var now = new Instant(1_000_000);
        var raft = new Raft.Raft(self, new Incarnation(5), [], new RaftOptions(), RaftRecovery.Empty, 1, now);
        var term = new Term(3);
        Entry first = new(new LogIndex(1), new Term(1), EntryKind.NoOp, default);
        raft.Receive(
            new NodeId("n2"), new Incarnation(7),
            new AppendEntries(term, LogIndex.Zero, Term.Zero, [first], LogIndex.Zero, 1, ReceiverIncarnation: new Incarnation(5)),
            now);
        Assert.True(raft.Admitted);
        Assert.Equal(new LogIndex(1), raft.Log.LastIndex);
        for (var i = 0; i < 100; i++)
        {
            _ = raft.TakeEffects();
            raft.Tick(now = now.PlusMs(100));
        }

        Assert.Equal((Role.Follower, term), (raft.Role, raft.Term));
    }

    [Fact]
    public void A_new_directory_with_the_name_of_a_first_voter_does_not_campaign_before_its_log_has_added_it()
    {
        NodeId[] firstVoters = [new("n1"), new("n2"), new("n3")];
        var now = new Instant(1_000_000);
        var recovery = RaftRecovery.Empty with { JoinedLater = true };
        var raft = new Raft.Raft(firstVoters[0], new Incarnation(5), firstVoters, new RaftOptions(), recovery, 1, now);
        var heartbeat = new AppendEntries(new Term(3), LogIndex.Zero, Term.Zero, [], LogIndex.Zero, 1, new Incarnation(5));
        raft.Receive(new NodeId("n4"), new Incarnation(7), heartbeat, now);
        Assert.True(raft.Admitted);
        for (var i = 0; i < 100; i++)
        {
            _ = raft.TakeEffects();
            raft.Tick(now = now.PlusMs(100));
            Assert.Equal(Role.Follower, raft.Role);
        }
    }

    [Theory, InlineData(true), InlineData(false)]
    public void After_a_restart_a_latecomer_campaigns_and_votes_but_a_directory_whose_log_lacks_its_addition_does_not(bool isLatecomer)
    {
        NodeId[] firstVoters = [new("n1"), new("n2"), new("n3")];
        var own = new Incarnation(5);
        var now = new Instant(1_000_000);
        var recovery = RaftRecovery.Empty with { JoinedLater = true };
        var raft = new Raft.Raft(firstVoters[0], own, firstVoters, new RaftOptions(), recovery, 1, now);
        if (isLatecomer)
        {
            raft.Receive(firstVoters[1], new Incarnation(6), new EmptyReply(new Term(3), Empty: false, Begun: true, own), now);
            raft.Receive(firstVoters[2], new Incarnation(7), new EmptyReply(new Term(3), Empty: false, Begun: true, own), now);
        }
        else
        {
            var heartbeat = new AppendEntries(new Term(3), LogIndex.Zero, Term.Zero, [], LogIndex.Zero, 1, own);
            raft.Receive(new NodeId("n4"), new Incarnation(8), heartbeat, now);
        }

        recovery = recovery with { Identity = raft.TakeEffects().OfType<Effect.Persist>().Single().Identity! };
        raft = new Raft.Raft(firstVoters[0], own, firstVoters, new RaftOptions(), recovery, 1, now);
        Assert.True(raft.Admitted);
        raft.Tick(now = now.PlusMs(20_000));
        raft.Tick(now = now.PlusMs(20_000));
        Assert.Equal(isLatecomer ? Role.PreCandidate : Role.Follower, raft.Role);

        var request = new RequestVote(new Term(4), PreVote: false, LogIndex.Zero, Term.Zero, Transfer: false);
        raft.Receive(firstVoters[1], new Incarnation(6), request, now);
        var vote = raft.TakeEffects().OfType<Effect.Send>().Select(static send => send.Message).OfType<RequestVoteReply>().Single();
        Assert.Equal(isLatecomer, vote.Granted);
    }

    /// <summary>One node that began a cluster, two that joined it, and ten keys. All three vote.</summary>
    private static async Task<SimulatedCluster> GrownAsync()
    {
        var cluster = await SimulatedCluster.StartAsync(1, shards: 2);
        await cluster.VotesAsync(Placement, await cluster.JoinThroughAsync(0));
        await cluster.VotesAsync(Placement, await cluster.JoinThroughAsync(0));
        await WriteTenAsync(cluster[0], "k");
        return cluster;
    }

    private static async Task WriteTenAsync(WholeNode node, string prefix)
    {
        for (var k = 0; k < 10; k++)
        {
            await node.Gateway.WriteAsync($"{prefix}{k}", "v");
        }
    }
}
