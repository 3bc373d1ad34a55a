using Flotilla.Shards.Drivers.Epochs;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Tests.Harness;
using Flotilla.Topology.Descriptors;
using static Flotilla.Shards.Tests.Harness.Words;

namespace Flotilla.Shards.Tests.Epochs;

/// <summary>An idle epoch must cost almost nothing, as a node may host hundreds of shards.</summary>
public sealed class IdleEpochTests
{
    [Fact]
    [Trait("Hazard", "32")]
    public void A_shard_that_is_open_in_quorum_and_idle_is_quiet_and_takes_no_step()
    {
        var fleet = Quiet(ShardMode.Quorum);
        var before = fleet.Steps;
        fleet.Run(60_000);
        Assert.Equal(before, fleet.Steps);

        // A write wakes the shard for a moment, since each replica reports its number of register records (Raft.Promises.cs).
        var far = fleet.Nodes.First(n => n != fleet.Leader);
        Assert.Equal(ResultCode.Ok, fleet.Result(fleet.Execute(far, Command.Put(B("k"), B("v")))).Code);
        fleet.Run(5_000);
        before = fleet.Steps;
        fleet.Run(60_000);
        Assert.Equal(before, fleet.Steps);
        Assert.All(fleet.Nodes, n => Assert.True(n.Replica!.Raft.IsQuiet));
    }

    [Fact]
    public void A_shard_that_is_open_in_async_and_idle_compares_ever_more_rarely()
    {
        var fleet = Quiet(ShardMode.Async);
        Assert.Equal(ResultCode.Ok, fleet.Result(fleet.Execute(fleet.Nodes[1], Command.Put(B("k"), B("v")))).Code);
        fleet.Run(60_000);
        var before = fleet.Steps;
        fleet.Run(160_000);

        // Each of the three replicas compares once in 16 s, which takes a request, its receipt and an answer.
        Assert.InRange(fleet.Steps - before, 1, 3 * 10 * 8);
        Assert.All(fleet.Nodes, n => Assert.True(n.Replica!.Raft.IsQuiet));
        Assert.All(fleet.Nodes, n => Assert.Equal("v", Text(fleet.Result(fleet.Get(n, "k")).Value)));
    }

    [Fact]
    public void A_quiet_shard_is_sealed_at_once_when_another_mode_is_asked_for()
    {
        foreach (var mode in new[] { ShardMode.Quorum, ShardMode.Async })
        {
            var fleet = Quiet(mode);
            var leader = fleet.Leader;
            fleet.Until(() => Asks(fleet, leader), maxMs: 200);
            Assert.Equal(ShardMode.Raft, leader.Replica!.Ownership.Mode);
        }
    }

    [Fact]
    public void A_merge_that_waits_for_a_voter_waits_for_time_and_not_in_a_loop()
    {
        var fleet = Quiet(ShardMode.Async);
        var leader = fleet.Leader;
        var far = fleet.Nodes.First(n => n != leader);
        foreach (var node in fleet.Nodes)
        {
            Assert.Equal(ResultCode.Ok, fleet.Result(fleet.Execute(node, Command.Put(B($"k-{node.Id}"), B("v")))).Code);
        }

        _ = Asks(fleet, leader);
        fleet.Until(() => leader.Replica!.Registers.Epoch.Phase == EpochPhase.Merging, maxMs: 100);
        Fleet.Isolate(far);
        var before = fleet.Steps;
        fleet.Until(() => leader.Replica!.Registers.Epoch.Phase != EpochPhase.Merging, maxMs: 3000);
        Assert.InRange(fleet.Steps - before, 1, 400);
    }

    private static bool Asks(Fleet fleet, FleetNode leader)
    {
        var outcome = leader.Replica!.Registers.SwitchMode(ShardMode.Raft, force: false, fleet.Clock(leader));
        fleet.Step(leader);
        return outcome.State == SwitchState.Done;
    }

    private static Fleet Quiet(ShardMode mode)
    {
        var fleet = Fleet.Led(3, mode: mode, isQuiet: true);
        fleet.Until(() => fleet.Nodes.All(n => n.Replica is { Registers.Epoch.Phase: EpochPhase.Open, Raft.IsQuiet: true }));
        fleet.Run(2000);
        return fleet;
    }
}
