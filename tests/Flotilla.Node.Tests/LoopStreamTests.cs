using Flotilla.Node.Tests.Clusters;
using Flotilla.Shards.Requests;
using Flotilla.Testing.Machines;
using Flotilla.Topology;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Tests;

/// <summary>Nodes with several event loops, and a stream for each loop (docs/internals/wire.md#a-stream-for-each-event-loop).</summary>
public sealed class LoopStreamTests
{
    private const int Loops = 3;
    private const int PeerDownEvent = 2101;

    [SimulatedTheory(Seeds = "1")]
    [InlineData(1), InlineData(2), InlineData(4)]
    public async Task Two_nodes_have_a_stream_for_each_loop_that_both_have(int loopsOfSecond)
    {
        var cluster = SimulatedCluster.Make(3, shards: 4, change: static options => options with { Loops = Loops });
        cluster.Change(1, options => options with { Loops = loopsOfSecond });
        await cluster.StartAllAsync();
        await cluster[1].Gateway.WriteKeysAsync(30, "v");
        await Claim.PassAsync(2);
        Assert.Equal(Math.Min(Loops, loopsOfSecond), StreamsBetween(cluster[0], cluster[1]).Count);
        Assert.Equal([(0, 0), (1, 1), (2, 2)], StreamsBetween(cluster[0], cluster[2]).Select(static stream => stream.Loops));
        Assert.True(await cluster[2].Gateway.HasKeysAsync(30, "v"));
    }

    [SimulatedFact(Seeds = "1")]
    public async Task The_forwarded_writes_and_the_entries_of_a_shard_take_the_stream_of_its_loop()
    {
        var cluster = await StartAsync();
        var leader = cluster.LeaderOf(new ShardId(1));
        var gateway = cluster[(leader + 1) % 3];
        var streams = StreamsBetween(gateway, cluster[leader]);
        var before = streams.ConvertAll(static stream => stream.SentBytes);
        await gateway.Gateway.WriteAsync("k", new string('v', 100_000));
        await Claim.PassAsync(0.1);
        Assert.Equal([0, 2, 0], streams.Select((stream, loop) => (stream.SentBytes - before[loop]) / 100_000));
    }

    [SimulatedFact(Seeds = "1")]
    public async Task Streams_without_traffic_stay_open()
    {
        var cluster = await StartAsync();
        var streams = StreamsBetween(cluster[1], cluster[2]);
        await Claim.ThroughoutAsync(6, () => streams.TrueForAll(static stream => stream.IsOpen), "the streams stay open");
    }

    [SimulatedTheory, Trait("Hazard", "36")]
    [InlineData(0, false), InlineData(1, false), InlineData(2, false), InlineData(1, true)]
    public async Task All_streams_are_opened_again_when_one_of_them_fails(int loop, bool failsSilently)
    {
        var cluster = await StartAsync();
        var (leader, follower, _) = cluster.Roles();
        await using var writers = new Writers(follower.Gateway);
        await writers.MoreAsync(10);
        var streams = StreamsBetween(leader, follower);
        if (failsSilently)
        {
            streams[loop].Drop();
        }
        else
        {
            streams[loop].Reset();
        }

        await Claim.WithinAsync(
            failsSilently ? 4.6 : 0.2,
            () => !streams.Exists(static stream => stream.IsOpen) && StreamsBetween(leader, follower).Count == Loops,
            "new streams have replaced all the old ones");
        await writers.MoreAsync(10, stall: 4.8);
        await writers.CheckAsync(leader.Gateway);
    }

    [SimulatedFact]
    public async Task A_peer_counts_as_alive_while_only_its_main_stream_is_silent()
    {
        var cluster = await StartAsync();
        var (leader, follower, _) = cluster.Roles();
        await using var writers = new Writers(follower.Gateway);
        StreamsBetween(leader, follower)[0].Drop();
        await Claim.ThroughoutAsync(
            2.4, () => follower.Gateway.Status.Nodes.All(static node => node.Alive), "the follower hears the leader on another stream");
        await writers.CheckAsync(leader.Gateway);
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_loop_stream_is_not_read_until_the_peer_has_reported_its_clock()
    {
        var node = (await SimulatedCluster.StartAsync(1, shards: 1, replicas: 1, static options => options with { Loops = Loops }))[0];
        var main = await OpenAsync(node, streamNumber: 0, connectionNumber: 7);
        var loopStream = await OpenAsync(node, streamNumber: 1, connectionNumber: 7);
        await OpenAsync(node, streamNumber: 2, connectionNumber: 7);
        await loopStream.SendAsync(static frame => frame.Requests.Add(CallRequest.Get(1, new ShardId(1), 0, 1000, "k"u8.ToArray(), false)));
        var reply = loopStream.ReplyAsync(id: 1);
        await Claim.ThroughoutAsync(0.3, () => !reply.IsCompleted, "the request waits");

        await main.AnswerPingAsync();
        await reply.TakesAtMost(0.01);
        Assert.Equal(ResultCode.NotFound, (await reply)?.Code);
    }

    [SimulatedFact(Seeds = "1..8")]
    public async Task Subscribers_stay_connected_when_a_publisher_shuts_down_gracefully()
    {
        var cluster = await StartAsync();
        using var subscriber = await cluster.RedisToAsync(0);
        using var publisher = await cluster.RedisToAsync(1);
        await subscriber.CallAsync("SUBSCRIBE", "news");
        Assert.Equal(":1", await publisher.CallAsync("PUBLISH", "news", "first"));
        await cluster[1].StopAsync();
        await cluster[1].StartAsync();
        await Claim.PassAsync(1);

        using var nextPublisher = await cluster.RedisToAsync(1);
        Assert.Equal(":1", await nextPublisher.CallAsync("PUBLISH", "news", "second"));
        Assert.Equal("*[$message $news $first]", await subscriber.ReadAsync());
        Assert.Equal("*[$message $news $second]", await subscriber.ReadAsync());
    }

    [SimulatedTheory(Seeds = "1")]
    [InlineData(1, 8ul), InlineData(Loops, 7ul)]
    public async Task A_loop_stream_that_no_main_stream_expects_is_refused(int streamNumber, ulong connectionNumber)
    {
        var node = (await StartAsync())[0];
        await OpenAsync(node, streamNumber: 0, connectionNumber: 7);
        var refused = await OpenAsync(node, streamNumber, connectionNumber);
        Assert.Equal($"no connection of node n9 expects a stream with the number {streamNumber}", refused.Refusal);
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_main_stream_whose_loop_streams_do_not_come_is_closed_without_being_used()
    {
        var cluster = await StartAsync();
        var main = await OpenAsync(cluster[0], streamNumber: 0, connectionNumber: 7);
        var loopStream = await OpenAsync(cluster[0], streamNumber: 1, connectionNumber: 7);
        await Task.WhenAll(main.ReplyAsync(id: 1), loopStream.ReplyAsync(id: 1)).TakesAtMost(5.1); // They return when the streams end.
        Assert.Equal("no Hello came in time", main.Refusal);
        Assert.False(cluster.Log.Has(PeerDownEvent, "n9"));
    }

    private static async Task<SimulatedCluster> StartAsync()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1, change: static options => options with { Loops = Loops });
        await Claim.PassAsync(2); // By then the surplus connections of nodes that have dialled each other at once are closed.
        return cluster;
    }

    private static Task<PeerStream> OpenAsync(WholeNode node, int streamNumber, ulong connectionNumber) => PeerStream.OpenAsync(
        node,
        "n9",
        isRouter: false,
        hello => hello with { MaxStreams = Loops, StreamNumber = streamNumber, ConnectionNumber = connectionNumber });

    /// <summary>The open connections between two nodes, in the order of their loops.</summary>
    private static List<SimulatedConnection> StreamsBetween(WholeNode one, WholeNode other) =>
        [.. one.Host.World.Network.ConnectionsBetween(one.Host, other.Host).OrderBy(static connection => connection.Loops.One)];
}
