using System.Net;
using System.Net.Http.Json;
using Flotilla.Node.Tests.Clusters;
using Flotilla.Raft;
using Flotilla.Wire.Peers;
using Flotilla.Wire.Protos;
using Flotilla.Wire.Rpc;
using static Flotilla.Node.Tests.Clusters.MembershipSteps;

namespace Flotilla.Node.Tests;

/// <summary>Nodes that wait until a member of a cluster adds them.</summary>
public sealed class AdoptionTests
{
    [SimulatedFact]
    public async Task A_node_that_waits_answers_probes_and_says_not_joined_to_all_else()
    {
        var cluster = SimulatedCluster.Make(0);
        var node = cluster[cluster.Add(contact: null)];
        var start = node.StartAsync();
        await cluster.WaitsAsync(start, 3002, "flotilla add-node n1");
        Assert.Equal(HttpStatusCode.OK, (await node.HttpGetAsync("/livez")).Status);
        Assert.Equal(HttpStatusCode.OK, (await node.HttpGetAsync("/metrics")).Status);
        var (status, text) = await node.HttpGetAsync("/readyz");
        Assert.Equal(HttpStatusCode.ServiceUnavailable, status);
        Assert.Contains("[-]membership failed: Node n1 belongs to no cluster yet", text, StringComparison.Ordinal);
        const string paths = "/kv/a /kv /Get/a /Put/a/b /status /config /raft/status / /nowhere /AddVoter/n2:1/x /backup?shard=1";
        foreach (var path in paths.Split(' '))
        {
            using var answer = await cluster.HttpTo(0).GetAsync(path);
            var problem = (await answer.Content.ReadFromJsonAsync<Contracts.Http.Problem>())!;
            Assert.Equal(
                (HttpStatusCode.ServiceUnavailable, "application/problem+json", "not_joined"),
                (answer.StatusCode, answer.Content.Headers.ContentType!.MediaType, problem.Code));
            Assert.Contains($"./flotilla add-node n1 {node.Rpc} --endpoint", problem.Detail, StringComparison.Ordinal);
            Assert.Contains($"/AddVoter/{node.Rpc}/n1", problem.Detail, StringComparison.Ordinal);
        }

        var refused = await Assert.ThrowsAsync<RpcException>(() => node.GrpcGetAsync("a"));
        Assert.Equal((RpcCode.Unavailable, "not_joined"), (refused.Code, refused.Status.FlotillaCode));
        using var channel = new RpcChannel(node.Rpc);
        var request =
            JoinCodec.ToProto(new JoinRequestMessage(Wire.Peers.PeerFrame.ProtocolVersion, new NodeId("other"), new Incarnation(5)));
        refused = await Assert.ThrowsAsync<RpcException>(() => channel.UnaryAsync(JoinCodec.Path, request, JoinReply.Parser));
        Assert.Equal("not_joined", refused.Status.FlotillaCode);
        await Claim.ThroughoutAsync(5, () => !start.IsCompleted, "it waits");
    }

    [SimulatedTheory(Seeds = "1"), InlineData(true), InlineData(false)]
    public async Task A_node_that_waits_enters_the_cluster_of_whichever_member_adds_it_under_load_and_stays_in_it(bool kills)
    {
        var cluster = await SimulatedCluster.StartAsync(2, shards: 2);
        await cluster[0].Gateway.WriteAsync("k", "v");
        var load = await CheckedLoad.StartAsync(cluster);
        var node = cluster[cluster.Add(contact: null)];
        Func<Task> end = kills ? () => node.KillAsync() : node.StopAsync;
        var start = node.StartAsync();
        await cluster.WaitsAsync(start, 3002, "answer not_joined until");
        await end();
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => start);

        start = node.StartAsync();
        await Claim.ThroughoutAsync(0.1, () => !start.IsCompleted, "it waits again");
        await cluster[1].AddAsync(node).IsDoneAsync();
        Assert.True(node.Runs && cluster.Log.Has(3003, "Node n3 was added to cluster"));
        Assert.Equal((cluster[0].Gateway.Status.ClusterId, 2), (node.Gateway.Status.ClusterId, node.Gateway.Status.Local.Count));
        Assert.Contains("\"value\":\"v\"", (await node.HttpGetAsync("/kv/k")).Text, StringComparison.Ordinal);

        // After a restart the node is still a member, and its vote counts.
        await end();
        await load.GoesOnAsync(1);
        await node.StartAsync();
        await cluster.VotesAsync(0.1, node);
        await cluster[0].KillAsync();
        await load.GoesOnAsync(1);
        await load.CheckAsync();
    }

    [SimulatedFact]
    public async Task A_node_that_was_stopped_while_it_waited_may_begin_a_cluster_of_its_own_and_is_not_taken_then()
    {
        var cluster = await SimulatedCluster.StartAsync(1, shards: 1);
        var node = cluster[cluster.Add(contact: null)];
        var start = node.StartAsync();
        await cluster.WaitsAsync(start, 3002, "Node n2");
        await node.StopAsync();
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => start);
        node.Options = node.Options with { InitialCluster = [new(node.Options.NodeId, $"{node.Rpc}")], Shards = 1 };
        await node.StartAsync();
        await node.Gateway.WriteAsync("mine", "1");

        var (own, other) = (node.Gateway.Status.ClusterId, cluster[0].Gateway.Status.ClusterId);
        await cluster[0].AddAsync(node).EndsAsync(
            ChangeCode.OtherCluster,
            $"at {node.Rpc} node n2 belongs to another cluster ({own:x16}; this one is {other:x16}): "
                + "it can enter this one only with an empty data directory");
        Assert.Equal(own, node.Gateway.Status.ClusterId);
    }

    [SimulatedFact]
    public async Task A_node_whose_contact_does_not_answer_may_be_added_by_another_member()
    {
        var cluster = await SimulatedCluster.StartAsync(1, shards: 1);
        var node = cluster[cluster.Add(contact: null, static options => options with { Join = new("n1", 1) })];
        await cluster.WaitsAsync(node.StartAsync(), 2007, "waits to join the cluster of n1:1");
        Assert.Contains("It keeps asking n1:1 for its cluster", (await node.HttpGetAsync("/kv/a")).Text, StringComparison.Ordinal);
        await cluster[0].AddAsync(node).IsDoneAsync();
        await node.StopAsync();
        await node.StartAsync();
        Assert.Equal(cluster[0].Gateway.Status.ClusterId, node.Gateway.Status.ClusterId);
    }

    [SimulatedFact]
    public async Task A_node_is_not_taken_under_another_name_or_address()
    {
        var cluster = await SimulatedCluster.StartAsync(1, shards: 1);
        var node = cluster[cluster.Add(contact: null)];
        var start = node.StartAsync();
        await cluster.WaitsAsync(start, 3002, "Node n2");
        await cluster[0].Changes.AddNodeAsync(new NodeId("n9"), node.Rpc, ShardChoice.All, ChangeTimeout).EndsAsync(
            ChangeCode.WrongNode, $"at {node.Rpc} node n2 answers there, not n9: check the name and the address");
        Assert.Equal([SimulatedCluster.Id(0)], cluster[0].Gateway.Status.Shards[0].Voters);

        var joined = await cluster.JoinThroughAsync(0);
        await cluster.AreConnectedAsync();
        await cluster[0].Changes.AddNodeAsync(joined.Options.NodeId, node.Rpc, ShardChoice.All, ChangeTimeout).EndsAsync(
            ChangeCode.WrongNode, $"node n3 is at {joined.Rpc}, not at {node.Rpc}");
        Assert.False(start.IsCompleted);
    }

    [SimulatedFact, Trait("Hazard", "17")]
    public async Task A_wiped_member_that_waits_is_let_in_and_is_not_taken_for_the_voter_that_it_was()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        await cluster[2].LoseDiskAsync();
        cluster.Change(2, static options => options with { InitialCluster = [] });
        await cluster.WaitsAsync(cluster[2].StartAsync(), 3002, "Node n3");
        await cluster[0].AddAsync(cluster[2]).EndsAsync(ChangeCode.MembershipIsTaken);
        await cluster[0].RemoveAsync(cluster[2]).IsDoneAsync();
        await cluster.VotesAsync(Placement, cluster[2]);
        await cluster[1].KillAsync();
        await cluster[2].Gateway.WriteAsync("k", "v");
    }

    [Fact]
    public async Task What_is_told_of_a_cluster_is_checked_and_the_first_answer_stays()
    {
        var kept = new List<ulong>();
        var invitee = new Operations.Joining.Invitee(new NodeId("a"), new Incarnation(7), answer => kept.Add(answer.ClusterId));
        var mine = Reported("m", 1);
        Assert.Equal(RpcCode.InvalidArgument, invitee.Adopt(new AdoptRequest()).Status.Code);
        Assert.Contains("protocol version", invitee.Adopt(Request("a", mine, version: 99)).Status.Message, StringComparison.Ordinal);
        Assert.Equal("wrong_node", invitee.Adopt(Request("b", mine)).Status.FlotillaCode);
        Assert.Contains(
            "computes another cluster id", invitee.Adopt(Request("a", mine with { ClusterId = 12 })).Status.Message,
            StringComparison.Ordinal);
        Assert.Empty(kept);
        Assert.False(invitee.Entered.IsCompleted);
        Assert.Equal(7ul, invitee.Adopt(Request("a", mine)).Message!.Incarnation);
        Assert.Equal(7ul, invitee.Adopt(Request("a", mine)).Message!.Incarnation);
        Assert.Equal("other_cluster", invitee.Adopt(Request("a", Reported("m", 2))).Status.FlotillaCode);
        Assert.Equal([mine.ClusterId], kept);
        Assert.Equal(new NodeId("caller"), await invitee.Entered);
    }

    [Fact]
    public void An_answer_that_can_not_be_kept_ends_the_node()
    {
        var invitee = new Operations.Joining.Invitee(new NodeId("a"), new Incarnation(7), _ => throw new IOException("the disk is full"));
        Assert.Contains("the disk is full", invitee.Adopt(Request("a", Reported("m", 1))).Status.Message, StringComparison.Ordinal);
        Assert.True(invitee.Entered.IsFaulted);
    }

    private static JoinAnswer Reported(string node, int shards)
    {
        Shards.ClusterMember[] members = [new(new NodeId(node), "h:1")];
        return new JoinAnswer(Shards.Genesis.Compute(members, shards, 3).ClusterId, members, shards, 3, 0, members)
        {
            Level = Primitives.FormatLevel.Newest,
        };
    }

    private static AdoptRequest Request(string node, JoinAnswer cluster, uint version = Wire.Peers.PeerFrame.ProtocolVersion) =>
        JoinCodec.ToProto(new AdoptRequestMessage(version, new NodeId(node), new NodeId("caller"), cluster));
}
