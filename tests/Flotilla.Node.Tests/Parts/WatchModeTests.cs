using Flotilla.Node.Cluster;
using Flotilla.Node.Gateways.Watching;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Node.Tests.Clusters;
using Flotilla.Raft;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Watching;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Tests.Parts;

/// <summary>The answers of a replica to watchers when its shard switches to a register mode.</summary>
public sealed class WatchModeTests
{
    private static readonly WatchPull End = new(PullKind.End, default, default, 1);
    private readonly WatchServer _server = new(new RescuedValues(maxBytes: 0));

    [SimulatedFact]
    public async Task Everything_before_the_switch_is_told_and_then_that_nothing_follows()
    {
        var a = new NodeId("a");
        using var loop = new StandaloneLoop(a);
        loop.Start();
        var route = new ShardRoute(new ShardId(1), new GroupId(1), ShardMembers.First([a]), SlotSet.Empty, loop.Hosted);
        await Claim.WithinAsync(0.1, async () => (await loop.Put("k1")).Code == ResultCode.Ok, "a write is done");
        var end = await RequestAsync(route, loop, End);
        Assert.Equal(PullCode.Ok, end.Code);
        var waiting = RequestAsync(route, loop, Events(end.Reached), waitMs: 60_000);
        Assert.True(loop.Loop.Inbox.Post(LoopInput.ForAct(
            loop.Hosted, static (replica, _) => replica.Moves.Propose(new ShardLogEntry.SetMode(ShardMode.Quorum)))));

        // A watcher that waits at the end of the events learns of the switch at once, and so does a later one.
        Assert.Equal(PullCode.InRegisters, (await waiting.Within(TimeSpan.FromMilliseconds(10))).Code);
        Assert.Equal(PullCode.InRegisters, (await RequestAsync(route, loop, End)).Code);
        var before = await RequestAsync(route, loop, Events(EventPosition.Zero));
        Assert.Equal((PullCode.Ok, "k1"), (before.Code, GatewayText.Text(Assert.Single(before.Events).Key)));
        var last = await RequestAsync(route, loop, Events(before.Reached));
        Assert.Equal((PullCode.InRegisters, 0), (last.Code, last.Events.Count));
        Assert.True(last.Reached >= before.Reached, $"{last.Reached}");
    }

    private static WatchPull Events(EventPosition from) => new(PullKind.Events, from, default, 1 << 10);

    private Task<WatchReply> RequestAsync(ShardRoute route, StandaloneLoop loop, WatchPull pull, int waitMs = 10_000) =>
        _server.AnswerAsync(route, loop.Hosted, pull, waitMs, CancellationToken.None);
}
