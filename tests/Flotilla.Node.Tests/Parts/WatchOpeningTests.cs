using Flotilla.Node.Cluster;
using Flotilla.Node.Gateways.Watching;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards.State.Watching;
using Flotilla.Topology;
using Flotilla.Wire.Peers;
using Microsoft.Extensions.Logging.Abstractions;

namespace Flotilla.Node.Tests.Parts;

/// <summary>What a watch receives when it resumes from a cursor.</summary>
public sealed class WatchOpeningTests
{
    private static readonly ShardId One = new(1);
    private static readonly WatchLimits Limits = new(MaxWatches: 10, MaxQueuedBytes: 1 << 20);

    /// <summary>A client gives a compacted cursor up for good, so only replicas that have answered can say so.</summary>
    [SimulatedTheory]
    [InlineData(PullCode.NotServed, WatchOutcome.NoQuorum)]
    [InlineData(PullCode.Compacted, WatchOutcome.Compacted)]
    [InlineData(PullCode.Ok, WatchOutcome.Open)]
    public async Task A_cursor_is_too_old_only_if_a_replica_has_said_so(PullCode answer, WatchOutcome expected)
    {
        var cluster = new ClusterState(new NodeId("n1"), static _ => true);
        cluster.Publish(new RoutingTable(
            7, [new ShardRoute(One, new GroupId(1), ShardMembers.First([new NodeId("n2")]), SlotSet.All, null)]));
        var watches = new Watches(cluster, new Sources(answer), Limits, TimeSpan.FromSeconds(5), NullLogger.Instance);
        var cursor = WatchCursor.Encode(7, [(One, new EventPosition(new LogIndex(3), 1))]);
        var opening = await watches.OpenAsync(new WatchRequest(default, cursor), CancellationToken.None);
        Assert.Equal(expected, opening.Outcome);
        if (opening.Stream is { } stream)
        {
            await stream.DisposeAsync();
        }
    }

    [SimulatedTheory]
    [InlineData(1ul, WatchOutcome.Open)]
    [InlineData(2ul, WatchOutcome.Compacted)]
    public async Task A_cursor_does_not_continue_in_another_group_with_the_same_number(ulong group, WatchOutcome expected)
    {
        await using var first = (await OpenAsync(1, null)).Stream!;
        var opening = await OpenAsync(group, first.Cursor);
        await using var second = opening.Stream;
        Assert.Equal(expected, opening.Outcome);

        static ValueTask<WatchOpening> OpenAsync(ulong group, string? cursor)
        {
            var cluster = new ClusterState(new NodeId("n1"), static _ => true);
            var members = ShardMembers.First([new NodeId("n2")]) with { Level = FormatLevel.Newest };
            cluster.Publish(new RoutingTable(7, [new ShardRoute(One, new GroupId(group), members, SlotSet.All, null)]));
            return new Watches(cluster, new Sources(PullCode.Ok), Limits, TimeSpan.FromSeconds(5), NullLogger.Instance)
                .OpenAsync(new WatchRequest(default, cursor), CancellationToken.None);
        }
    }

    /// <summary>A client that asks a dead leader for ever learns nothing of the lost majority.</summary>
    [SimulatedTheory]
    [InlineData(true, WatchOutcome.NotLeader)]
    [InlineData(false, WatchOutcome.NoQuorum)]
    public async Task Without_forwarding_only_a_living_leader_is_named(bool isAlive, WatchOutcome expected)
    {
        var leader = new NodeId("n2");
        var cluster = new ClusterState(new NodeId("n1"), _ => isAlive);
        var route = new ShardRoute(One, new GroupId(1), ShardMembers.First([leader]), SlotSet.All, null);
        route.Merge(new Term(1), leader, leader, new NodeId("n1"));
        cluster.Publish(new RoutingTable(7, [route]));
        var watches = new Watches(cluster, new Sources(PullCode.Ok), Limits, TimeSpan.FromSeconds(5), NullLogger.Instance);
        var opening = await watches.OpenAsync(new WatchRequest(default, null, Forward: false), CancellationToken.None);
        Assert.Equal((expected, isAlive ? leader : default), (opening.Outcome, opening.Leader));
    }

    private sealed class Sources(PullCode answer) : IWatchSources
    {
        private static readonly EventPosition End = new(new LogIndex(9), 1);

        public async ValueTask<WatchReply> RequestAsync(
            ShardRoute route, WatchPull pull, int waitMs, bool forward, Instant deadline, CancellationToken cancellation)
        {
            await Machine.Current.Delay(1, cancellation);
            return new WatchReply(pull.Kind == PullKind.End ? PullCode.Ok : answer, End, []);
        }
    }
}
