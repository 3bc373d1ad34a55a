using Flotilla.Raft;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Tests.Harness;
using Flotilla.Topology.Descriptors;
using static Flotilla.Shards.Tests.Harness.Words;

namespace Flotilla.Shards.Tests;

/// <summary>No read shows a record after its expiry, however far the log time lags.</summary>
public sealed class ExpiredReadTests
{
    private const int TtlMs = 1000;

    [Theory]
    [InlineData(1)]
    [InlineData(3)]
    public void After_a_restart_of_all_nodes_the_first_reads_miss_what_has_expired(int nodes)
    {
        var fleet = Written(nodes);
        Array.ForEach(fleet.Nodes, Fleet.Kill);
        fleet.Run(3 * TtlMs);
        Array.ForEach(fleet.Nodes, fleet.Start);
        fleet.Until(() => fleet.Nodes.Any(static node => node.Replica!.Raft.Role == Role.Leader));
        AssertGone(fleet, fleet.Nodes.Single(static node => node.Replica!.Raft.Role == Role.Leader));
    }

    [Fact]
    public void After_a_long_partition_no_replica_shows_it()
    {
        var fleet = Written(3);
        Array.ForEach(fleet.Nodes, Fleet.Isolate);
        fleet.Run(3 * TtlMs);
        foreach (var node in fleet.Nodes)
        {
            Assert.Equal(2, node.Replica!.Records.Count);
            Assert.Equal(ResultCode.NotFound, fleet.Result(fleet.Get(node, "brief", stale: true)).Code);
            Assert.Equal("lasting", Keys(fleet.Pages[fleet.Scan(node, ScanOf(), stale: true)]));
        }

        Array.ForEach(fleet.Nodes, Fleet.Rejoin);
        fleet.Until(() => fleet.Nodes.Any(static node => node.Replica!.Raft.Role == Role.Leader));
        AssertGone(fleet, fleet.Nodes.Single(static node => node.Replica!.Raft.Role == Role.Leader));
    }

    [Theory]
    [InlineData(ShardMode.Raft)]
    [InlineData(ShardMode.Sync)]
    [InlineData(ShardMode.Chain)]
    public void While_the_log_time_lags_a_follower_sends_only_that_read_to_the_leader(ShardMode mode)
    {
        var fleet = ExpiredBeforeItsEntry(3, mode);
        var follower = fleet.Nodes.First(node => node != fleet.Leader);
        var (brief, lasting) = (fleet.Get(follower, "brief"), fleet.Get(follower, "lasting"));
        Assert.Equal((ResultCode.NotLeader, ResultCode.Ok), (fleet.Result(brief).Code, fleet.Result(lasting).Code));
        AssertGone(fleet, fleet.Leader);
    }

    [Fact]
    public void A_record_ends_to_the_millisecond_although_entries_for_the_time_are_spaced()
    {
        var fleet = Fleet.Led(3, new ReplicaOptions { TimeEntrySpacingMs = 1000 });
        fleet.Execute(fleet.Leader, Command.Put(B("first"), B("v"), ttlMs: 50));
        fleet.Result(fleet.Execute(fleet.Leader, Command.Put(B("second"), B("v"), ttlMs: 100)));
        fleet.Run(100);
        var requested = fleet.Now;
        var (second, other) = (fleet.Get(fleet.Leader, "second"), fleet.Get(fleet.Leader, "other"));
        Assert.Equal(ResultCode.NotFound, fleet.Result(second).Code);
        Assert.InRange(fleet.Now.MsSince(requested), 0, 10);
        Assert.Equal([other, second], fleet.Answered[^2..]);
    }

    [Fact]
    [Trait("Hazard", "8")]
    public void A_fast_clock_of_a_follower_ends_no_record()
    {
        var fleet = Written(3);
        var follower = fleet.Nodes.First(node => node != fleet.Leader);
        follower.WallOffsetMs = 3_600_000;
        Assert.Equal(ResultCode.Ok, fleet.Result(fleet.Get(follower, "brief")).Code);
        Assert.Equal(ResultCode.Ok, fleet.Result(fleet.Get(fleet.Leader, "brief")).Code);
    }

    [Fact]
    [Trait("Hazard", "8")]
    public void A_record_that_a_read_has_missed_stays_away_under_a_slower_clock()
    {
        var fleet = ExpiredBeforeItsEntry(3);
        var leader = fleet.Leader;
        Assert.Equal(ResultCode.NotFound, fleet.Result(fleet.Get(leader, "brief")).Code);
        Fleet.Kill(leader);
        Array.ForEach(fleet.Nodes, static node => node.WallOffsetMs = -3 * TtlMs);
        fleet.Until(() => fleet.Nodes.Any(static node => node.Replica is { Raft.AcceptsProposals: true }));
        Assert.Equal(ResultCode.NotFound, fleet.Result(fleet.Get(fleet.Leader, "brief")).Code);
        Assert.True(fleet.Leader.Replica!.LogTimeMs > fleet.Clock(fleet.Leader).WallMs);
    }

    [Fact]
    public void A_leader_whose_log_has_no_space_for_the_time_refuses_only_that_read()
    {
        var fleet = Written(1);
        var leader = fleet.Leader;
        leader.Replica!.HasNoSpace = true;
        fleet.Run(3 * TtlMs);
        Assert.Equal(ResultCode.Overloaded, fleet.Result(fleet.Get(leader, "brief")).Code);
        Assert.Equal(ResultCode.Ok, fleet.Result(fleet.Get(leader, "lasting")).Code);
    }

    [Fact]
    public void A_read_that_waits_for_the_time_ends_at_its_deadline()
    {
        var fleet = ExpiredBeforeItsEntry(1);
        var leader = fleet.Leader;
        leader.DiskHangs = true;
        Assert.Equal(ResultCode.NoQuorum, fleet.Result(fleet.Get(leader, "brief", deadlineMs: 50)).Code);
        Assert.Equal(0, leader.Replica!.Admission.Count);
    }

    [Theory]
    [InlineData(ShardMode.Quorum)]
    [InlineData(ShardMode.Async)]
    public void The_end_of_a_register_epoch_brings_nothing_back(ShardMode mode)
    {
        var fleet = Written(3, mode);
        var leader = fleet.Leader;
        fleet.Run(3 * TtlMs);
        fleet.Until(() =>
        {
            _ = leader.Replica!.Registers.SwitchMode(ShardMode.Raft, force: false, fleet.Clock(leader));
            fleet.Step(leader);
            return leader.Replica.Ownership.Mode == ShardMode.Raft;
        });
        AssertGone(fleet, leader);
    }

    // The clocks say that the record "brief" has expired. The log does not, because it has just had an entry for the time.
    private static Fleet ExpiredBeforeItsEntry(int nodes, ShardMode mode = ShardMode.Raft)
    {
        var fleet = Written(nodes, mode, new ReplicaOptions { TimeEntrySpacingMs = 3 * TtlMs });
        Assert.Equal(ResultCode.Ok, fleet.Result(fleet.Execute(fleet.Leader, Command.Put(B("earlier"), B("v"), ttlMs: 50))).Code);
        fleet.Run(TtlMs);
        Assert.Equal(2, fleet.Leader.Replica!.Records.Count);
        return fleet;
    }

    private static Fleet Written(int nodes, ShardMode mode = ShardMode.Raft, ReplicaOptions? options = null)
    {
        var fleet = Fleet.Led(nodes, options, mode);
        fleet.Run(500);
        Assert.Equal(ResultCode.Ok, fleet.Result(fleet.Execute(fleet.Leader, Command.Put(B("brief"), B("v"), TtlMs))).Code);
        Assert.Equal(ResultCode.Ok, fleet.Result(fleet.Execute(fleet.Leader, Command.Put(B("lasting"), B("v")))).Code);
        fleet.Run(100);
        return fleet;
    }

    private static void AssertGone(Fleet fleet, FleetNode node)
    {
        var get = fleet.Get(node, "brief");
        RequestId[] pages = [fleet.Scan(node, ScanOf()), fleet.Scan(node, ScanOf() with { Keys = [B("brief"), B("lasting")] })];
        Assert.Equal(ResultCode.NotFound, fleet.Result(get).Code);
        fleet.Until(() => pages.All(fleet.Pages.ContainsKey));
        Assert.All(pages, page => Assert.Equal("lasting", Keys(fleet.Pages[page])));
    }
}
