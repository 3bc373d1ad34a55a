using Flotilla.Contracts.Protos;
using Flotilla.Node.Tests.Clusters;
using Flotilla.Shards.Requests;
using Flotilla.Topology;
using Flotilla.Wire.Peers;
using Flotilla.Wire.Rpc;
using Google.Protobuf;

namespace Flotilla.Node.Tests;

/// <summary>A node as other nodes and gRPC clients see it.</summary>
public sealed class PeerProtocolTests
{
    private static readonly ShardId Shard = new(1);
    private static readonly Command Put = Command.Put("hop"u8.ToArray(), "v"u8.ToArray());

    [SimulatedFact, Trait("Hazard", "54"), Trait("Hazard", "36")]
    public async Task A_call_that_has_hopped_enough_is_refused_with_a_hint_and_otherwise_passed_on()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        var leader = cluster.LeaderOf(Shard);
        var stream = await PeerStream.OpenAsync(cluster[(leader + 1) % 3], "router", isRouter: true);
        await stream.SendAsync(static frame => frame.Requests.Add(CallRequest.Write(7, Shard, 2, 1000, Put)));
        var refused = await stream.ReplyAsync(7);
        Assert.Equal((ResultCode.NotLeader, SimulatedCluster.Id(leader)), (refused?.Code, refused?.Leader));
        Assert.Null(await cluster[leader].Gateway.ReadAsync("hop"));

        await stream.SendAsync(static frame => frame.Requests.Add(CallRequest.Write(8, Shard, 0, 1000, Put)));
        Assert.Equal(ResultCode.Ok, (await stream.ReplyAsync(8))?.Code);
        Assert.Equal("v", await cluster[leader].Gateway.ReadAsync("hop"));
    }

    [SimulatedTheory, InlineData(0ul, PullCode.Ok), InlineData(0xbadul, PullCode.NotServed)]
    public async Task A_watch_gets_no_events_of_another_group_with_the_same_number(ulong group, PullCode expected)
    {
        var cluster = await SimulatedCluster.StartAsync(1);
        var stream = await PeerStream.OpenAsync(cluster[0], "router", isRouter: true);
        var pull = new WatchPull(PullKind.Events, default, default, 1, Group: new(group));
        await stream.SendAsync(frame => frame.Requests.Add(CallRequest.WatchOf(7, Shard, 1, pull)));
        Assert.Equal(expected, (await stream.ReplyAsync(7))?.Watch?.Code);
    }

    [SimulatedFact]
    public async Task A_node_of_another_cluster_is_refused_with_a_reason_and_a_frame_of_one_ends_the_stream()
    {
        var cluster = await SimulatedCluster.StartAsync(1);
        var stream = await PeerStream.OpenAsync(cluster[0], "stranger", isRouter: false, static hello => hello with { ClusterId = 0xbad });
        Assert.Contains("belongs to cluster 0000000000000bad", stream.Refusal, StringComparison.Ordinal);
        Assert.True(cluster.Log.Has(2103, "stranger"));

        stream = await PeerStream.OpenAsync(cluster[0], "router", isRouter: true);
        await stream.SendAsync(static frame => frame.ClusterId++);
        await Claim.WithinAsync(0.01, () => cluster.Log.Has(2101, "a frame of cluster"), "the stream is closed");
    }

    [SimulatedFact]
    public async Task A_message_of_a_register_that_makes_no_sense_ends_the_stream_and_one_for_an_unknown_group_does_not()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        var stream = await PeerStream.OpenAsync(cluster[0], "router", isRouter: true);
        await stream.SendAsync(static frame =>
        {
            frame.Registers.Add(new RegisterEnvelope(new(0xbad), new byte[] { 0xff }));
            frame.Requests.Add(CallRequest.Write(7, Shard, 0, 1000, Put));
        });
        Assert.Equal(ResultCode.Ok, (await stream.ReplyAsync(7))?.Code);
        var group = Shards.Genesis.GroupOf(cluster[0].Gateway.Status.ClusterId, Shard);
        await stream.SendAsync(frame => frame.Registers.Add(new RegisterEnvelope(group, new byte[] { 0xff })));
        await Claim.WithinAsync(0.01, () => cluster.Log.Has(2101, "a message of a register can't be read"), "the stream is closed");
    }

    [SimulatedTheory(Seeds = "1"), Trait("Hazard", "17")]
    [InlineData(true, "calls itself n1"), InlineData(false, "another process is already running as n1")]
    public async Task Nobody_takes_the_place_of_a_node_whose_process_lives(bool isRouter, string why)
    {
        var cluster = await SimulatedCluster.StartAsync(3);
        await cluster.AreConnectedAsync();
        var before = Streams();
        Assert.Contains(why, (await PeerStream.OpenAsync(cluster[1], "n1", isRouter)).Refusal, StringComparison.Ordinal);
        Assert.True(cluster.Log.Has(2103, why), "the operator of the node that was asked is told");
        await Claim.ThroughoutAsync(2, () => Streams() == before, "no stream between the nodes begins or ends");

        (int, int) Streams() => (cluster.Log.Count(2100), cluster.Log.Count(2101));
    }

    [SimulatedFact]
    public async Task The_rpc_listener_serves_grpc_clients_too()
    {
        var node = (await SimulatedCluster.StartAsync(3))[0];
        using var channel = new RpcChannel(node.Rpc);
        var put = new PutRequest { Key = ByteString.CopyFromUtf8("g"), Value = ByteString.CopyFromUtf8("rpc") };
        Assert.NotEmpty((await channel.UnaryAsync("/flotilla.v1.KV/Put", put, PutResponse.Parser)).Version);
        Assert.Equal("rpc", await node.GrpcGetAsync("g"));
    }
}
