using Flotilla.Raft;
using Flotilla.Wire.Peers;
using Flotilla.Wire.Rpc;

namespace Flotilla.Node.Tests;

/// <summary>Nodes notice that their clocks differ. They ask every 2 s, and judge the answers at the next time.</summary>
public sealed class ClockTests
{
    private const long HourMs = 3_600_000;

    [SimulatedFact, Trait("Hazard", "33")]
    public async Task A_node_whose_clock_is_wrong_is_named_until_it_is_right_again()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        cluster[2].Host.ClockOffset = TimeSpan.FromHours(1);
        await Claim.WithinAsync(4.3, () => cluster.Log.Count(2109) == 3, "each node names a wrong clock");
        Assert.True(cluster.Log.Has(2109, "The clock of n3 is 60 minutes ahead of the others"));
        Assert.InRange(AheadMs(cluster, "n3")!.Value, HourMs - 5, HourMs + 5);

        cluster[2].Host.ClockOffset = TimeSpan.Zero;
        await Claim.WithinAsync(4.3, () => cluster.Log.Count(2110) == 3, "each says that the clocks agree again");
        Assert.InRange(AheadMs(cluster, "n3")!.Value, -5, 5);
    }

    [SimulatedFact]
    public async Task An_answer_that_was_long_under_way_makes_no_clock_look_wrong()
    {
        var cluster = await SimulatedCluster.StartAsync(2, shards: 1);

        // In four rounds a ping meets each quarter of the time, so one answer waits for more than a second.
        for (var round = 0; round < 4; round++)
        {
            cluster.World.Network.Hold(cluster[1].Host, cluster[0].Host);
            await Claim.PassAsync(1.49);
            cluster.World.Network.HealAll();
            await Claim.PassAsync(0.01);
            Assert.InRange(AheadMs(cluster, "n2") ?? 0, -5, 5);
        }

        Assert.NotNull(AheadMs(cluster, "n2"));
    }

    [SimulatedFact]
    public async Task Of_a_release_that_tells_no_time_nothing_is_claimed()
    {
        var cluster = await SimulatedCluster.StartAsync(1, shards: 1, replicas: 1);
        var (id, frame) = (cluster[0].Gateway.Status.ClusterId, new PeerFrame());
        using var channel = new RpcChannel(cluster[0].Rpc);
        await using var stream = await channel.OpenDuplexAsync(PeerCodec.StreamPath, TimeSpan.FromSeconds(1), CancellationToken.None);
        var hello = new Hello(PeerFrame.ProtocolVersion, new NodeId("n9"), new Incarnation(9), 1, id, null, "n9:1", IsRouter: false);
        stream.Write(PeerCodec.ToProto(new PeerFrame { ClusterId = id, Hello = hello }));
        for (var pings = 0; pings < 2;)
        {
            await stream.FlushAsync();
            Assert.True(await stream.WaitToReadAsync() && cluster.World.Now.TotalSeconds < 5, "it is asked twice");
            while (stream.TryRead(out var bytes))
            {
                PeerCodec.Decode(bytes, frame);
                pings += frame.Ping > 0 ? 1 : 0;
                stream.Write(PeerCodec.ToProto(new PeerFrame { ClusterId = id, Pong = frame.Ping }));
            }
        }

        Assert.Null(AheadMs(cluster, "n9"));
    }

    private static long? AheadMs(SimulatedCluster cluster, string of) =>
        cluster[0].Gateway.Status.Nodes.Single(node => node.Node.Value == of).ClockAheadMs;
}
