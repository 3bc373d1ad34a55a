using System.Buffers;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Hosting.Moves;
using Flotilla.Shards.Image;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Results;
using Flotilla.Shards.Tests.Harness;
using Flotilla.Topology;
using static Flotilla.Shards.Tests.Harness.Words;

namespace Flotilla.Shards.Tests;

/// <summary>The invariants of <see cref="LogClock"/>, from the format level on at which a shard follows a majority's clocks.</summary>
[Trait("Hazard", "107")]
public sealed class AgreedTimeTests
{
    private const long Minute = 60_000;
    private const long Day = 86_400_000;

    [Theory]
    [InlineData(3, new long[] { 0, 0, Day }, ClockAgreement.Agreed, 0)]
    [InlineData(3, new long[] { -Day, 100, 300 }, ClockAgreement.Agreed, 100)]
    [InlineData(3, new long[] { 900, 0, 0 }, ClockAgreement.Agreed, 0)]
    [InlineData(3, new long[] { 0, 5, 7 }, ClockAgreement.Agreed, 0)]
    [InlineData(3, new long[] { Day, 0 }, ClockAgreement.Undecided, 0)]
    [InlineData(3, new long[] { Day, 2 * Day, 0 }, ClockAgreement.Disputed, 0)]
    [InlineData(3, new long[] { Day }, ClockAgreement.Unknown, Day)]
    [InlineData(5, new long[] { Day, Day, 0, 0, 0 }, ClockAgreement.Agreed, 0)]
    [InlineData(5, new long[] { Day, Day, 0 }, ClockAgreement.Undecided, 0)]
    [InlineData(1, new long[] { Day, 0, 0 }, ClockAgreement.Agreed, Day)]
    public void A_vote_counts_only_the_voters_and_the_first_clock_is_the_own(int voters, long[] clocks, ClockAgreement agreement, long time)
    {
        NodeId[] nodes = [.. Enumerable.Range(0, 5).Select(static i => new NodeId($"n{i}"))];
        var peers = new PeerClocks(clocks.Index().Skip(1).ToDictionary(clock => nodes[clock.Index], static clock => clock.Item));
        Assert.Equal(new ClockVote(agreement, time), peers.Vote(nodes[..voters], nodes[0], clocks[0]));
    }

    [Theory]
    [InlineData(Day)]
    [InlineData(-Day)]
    public void A_leader_with_a_wrong_clock_stamps_the_time_of_the_others(long offsetMs)
    {
        var fleet = Written(3);
        fleet.Leader.WallOffsetMs = offsetMs;
        fleet.Run(10_000);
        Put(fleet, "new", Minute);
        Assert.InRange(LeftMs(fleet, "new"), Minute - 20, Minute);
        Assert.InRange(LeftMs(fleet, "old"), 50_000 - 20, 50_000);
        Assert.Equal(default, fleet.Leader.Replica!.Ownership.Time);
    }

    [Fact]
    public void Without_a_majority_that_agrees_time_advances_by_the_monotonic_clock()
    {
        var fleet = Written(3);
        SetClocks(fleet, Day, 2 * Day, -Day);
        fleet.Run(Minute - 100);
        Assert.Equal(ResultCode.Ok, fleet.Result(fleet.Get(fleet.Leader, "old")).Code);
        fleet.Run(100);
        Assert.Equal(ResultCode.NotFound, fleet.Result(fleet.Get(fleet.Leader, "old")).Code);
        Assert.Equal(default, fleet.Leader.Replica!.Ownership.Time);
    }

    [Theory]
    [InlineData(1, Day)]
    [InlineData(1, -Day)]
    [InlineData(3, Day)]
    [InlineData(3, -Day)]
    public void When_all_clocks_jump_and_return_every_record_keeps_its_lifetime(int nodes, long offsetMs)
    {
        var fleet = Written(nodes);
        var endMs = fleet.Result(fleet.Get(fleet.Leader, "old")).ExpiresAtMs;
        SetClocks(fleet, offsetMs, offsetMs, offsetMs);
        Put(fleet, "new", Minute);
        Assert.InRange(LeftMs(fleet, "new") - offsetMs, Minute - 20, Minute);
        fleet.Run(10_000);

        SetClocks(fleet, 0, 0, 0);
        Assert.InRange(LeftMs(fleet, "new"), 50_000 - 40, 50_000);
        Assert.Equal(endMs, fleet.Result(fleet.Get(fleet.Leader, "old")).ExpiresAtMs);
    }

    [Fact]
    public void A_record_that_has_expired_during_a_false_downtime_stays_away_after_the_correction()
    {
        var fleet = Written(3);
        Restart(fleet, offsetMs: Day);
        Assert.Equal(ResultCode.NotFound, fleet.Result(fleet.Get(fleet.Leader, "old")).Code);
        SetClocks(fleet, 0, 0, 0);
        Restart(fleet, offsetMs: 0);
        Assert.All(fleet.Nodes, node => Assert.Equal(ResultCode.NotFound, fleet.Result(fleet.Get(node, "old", stale: true)).Code));
    }

    [Fact]
    public void A_leader_that_has_not_applied_the_last_correction_yet_makes_no_stamp_by_the_old_offset()
    {
        var fleet = Written(1);
        SetClocks(fleet, Day);
        Restart(fleet, offsetMs: Day, waits: false);
        Put(fleet, "new", Minute);
        Assert.InRange(LeftMs(fleet, "new") - Day, Minute - 20, Minute);
        Assert.Equal(ResultCode.Ok, fleet.Result(fleet.Get(fleet.Leader, "old")).Code);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void A_follower_that_starts_while_all_clocks_are_ahead_returns_with_them_or_with_a_new_stamp(bool clocksReturn)
    {
        var clock = new LogClock(default);
        var reading = new ClockReading(new Instant(1_000_000), WallMs: 0);
        var follower = new LogPosition(OffsetMs: 0, Leads: false, KnowsOffset: true, RunsEpoch: false);
        clock.Follow(new ClockVote(ClockAgreement.Agreed, 2 * Day), follower, reading);
        if (!clocksReturn)
        {
            clock.Confirm(Day + 1000, reading);
        }

        clock.Follow(new ClockVote(ClockAgreement.Agreed, clocksReturn ? Day : 2 * Day), follower, reading);
        Assert.Equal(Day + 1000, clock.Estimate(reading));
    }

    [Fact]
    public void Downtime_counts_in_a_shard_with_an_offset()
    {
        var fleet = Written(1);
        SetClocks(fleet, -Day);
        Restart(fleet, offsetMs: -Day + 45_000);
        Assert.InRange(LeftMs(fleet, "old") + Day - 45_000, 14_000, 15_000);
        fleet.Run(15_000);
        Assert.Equal(ResultCode.NotFound, fleet.Result(fleet.Get(fleet.Leader, "old")).Code);
    }

    [Fact]
    public void A_follower_whose_monotonic_clock_was_stopped_catches_up_when_no_leader_corrects_the_step()
    {
        var clock = new LogClock(default);
        var follower = new LogPosition(OffsetMs: 0, Leads: false, KnowsOffset: true, RunsEpoch: false);
        long EstimateAt(long monotonicMs, long originMs)
        {
            var reading = new ClockReading(new Instant(monotonicMs * 1000), WallMs: 0);
            clock.Follow(new ClockVote(ClockAgreement.Agreed, originMs), follower, reading);
            return clock.Estimate(reading) - monotonicMs;
        }

        Assert.Equal(Day, EstimateAt(0, Day));
        Assert.Equal(Day, EstimateAt(10, 2 * Day));
        Assert.Equal(Day, EstimateAt(5000, 2 * Day));
        Assert.Equal(2 * Day, EstimateAt(5020, 2 * Day));
    }

    [Fact]
    public void A_follower_without_a_leader_never_takes_a_jump_of_all_clocks_for_time_that_has_passed()
    {
        var clock = new LogClock(default);
        var follower = new LogPosition(OffsetMs: 0, Leads: false, KnowsOffset: true, RunsEpoch: false);
        clock.Follow(new ClockVote(ClockAgreement.Agreed, Day), follower, new ClockReading(new Instant(0), WallMs: 0));
        foreach (var monotonicMs in new[] { 10, 6000, Minute })
        {
            var reading = new ClockReading(new Instant(monotonicMs * 1000), WallMs: 0);
            clock.Follow(new ClockVote(ClockAgreement.Agreed, 2 * Day), follower with { KnowsOffset = false }, reading);
            Assert.Equal(Day + monotonicMs, clock.Estimate(reading));
        }
    }

    [Fact]
    public void A_lock_keeps_its_lifetime_when_the_third_voter_arrives_and_outvotes_a_clock_that_is_behind()
    {
        var fleet = Written(3);
        Array.ForEach(fleet.Nodes, Fleet.Kill);
        fleet.Nodes[0].WallOffsetMs = Day;
        fleet.Nodes[2].WallOffsetMs = Day;
        Array.ForEach(fleet.Nodes[..2], fleet.Start);
        fleet.Until(() => fleet.Nodes.Any(static node => node.Replica is { Raft.AcceptsProposals: true }));
        fleet.Run(200);
        Put(fleet, "lock", Minute);
        fleet.Run(200);

        fleet.Start(fleet.Nodes[2]);
        fleet.Run(10_000);
        Assert.InRange(LeftMs(fleet, "lock") - Day, 49_000, 50_000);
        Assert.All(fleet.Nodes, node => Assert.Equal(ResultCode.Ok, fleet.Result(fleet.Get(node, "lock", stale: true)).Code));
    }

    [Theory]
    [InlineData(5_000, 0)]
    [InlineData(5_000, 3000)]
    [InlineData(30_000, 0)]
    [InlineData(30_000, 3000)]
    [InlineData(10 * Minute, 0)]
    [InlineData(10 * Minute, 3000)]
    public void A_write_with_an_end_time_takes_effect_once_although_the_clocks_are_set_back_over_it(long byMs, long afterMs)
    {
        var fleet = Written(3);
        var increment = Until(Command.Increment(B("n"), 1), "id", fleet.Clock(fleet.Leader).WallMs + 2000);
        Assert.Equal("1", Text(fleet.Result(fleet.Execute(fleet.Leader, increment)).Value));
        fleet.Run(afterMs);
        SetClocks(fleet, -byMs, -byMs, -byMs);
        for (var second = 0; second < 58; second++)
        {
            fleet.Result(fleet.Execute(fleet.Leader, increment));
            fleet.Run(1000);
        }

        Assert.Equal("1", Text(fleet.Result(fleet.Get(fleet.Leader, "n")).Value));
    }

    [Fact]
    public void A_client_with_a_correct_clock_may_retry_until_its_end_time_although_the_shard_was_ahead()
    {
        var fleet = Written(1);
        var increment = Until(Command.Increment(B("n"), 1), "id", fleet.Clock(fleet.Leader).WallMs + (4 * Minute));
        SetClocks(fleet, 3 * Minute);
        Assert.Equal("1", Text(fleet.Result(fleet.Execute(fleet.Leader, increment)).Value));

        SetClocks(fleet, 0);
        fleet.Run((4 * Minute) - 1000);
        Assert.Equal("1", Text(fleet.Result(fleet.Execute(fleet.Leader, increment)).Value));
        fleet.Run(1000);
        Assert.Equal(ResultCode.KeyExpired, fleet.Result(fleet.Execute(fleet.Leader, increment)).Code);
    }

    [Theory]
    [InlineData(30_000)]
    [InlineData(Day)]
    [InlineData(-Day)]
    public void After_a_correction_a_new_write_with_an_end_time_succeeds_at_the_latest_by_the_time_that_a_refusal_tells(long byMs)
    {
        var fleet = Written(3);
        SetClocks(fleet, -byMs, -byMs, -byMs);
        var put = Command.Put(B("k"), B("v"));
        var result = fleet.Result(fleet.Execute(fleet.Leader, Until(put, "id", fleet.Clock(fleet.Leader).WallMs + 10_000)));
        Assert.Equal(byMs == 30_000 ? ResultCode.KeyExpired : ResultCode.Ok, result.Code);
        if (result.Reason is Reason.KeyEnded ended)
        {
            Assert.Equal(ResultCode.Ok, fleet.Result(fleet.Execute(fleet.Leader, Until(put, "id", ended.LogTimeMs + 10_000))).Code);
        }
    }

    [Fact]
    public void A_session_and_an_idempotency_key_outlive_corrections_in_both_directions()
    {
        var fleet = Written(3);
        var opened = fleet.Result(fleet.Execute(fleet.Leader, Opening())).Version;
        var session = new SessionId(new LogIndex(opened.Counter), (uint)opened.Sub);
        Command[] writes = [Command.Increment(B("a"), 1).In(session, 1), Command.Increment(B("b"), 1).Under("id")];
        foreach (var offsetMs in new[] { 0, Day, -Day, 0 })
        {
            SetClocks(fleet, offsetMs, offsetMs, offsetMs);
            Assert.All(writes, write => Assert.Equal("1", Text(fleet.Result(fleet.Execute(fleet.Leader, write)).Value)));
        }
    }

    [Theory]
    [InlineData(Day)]
    [InlineData(-Day)]
    public void A_backup_has_wall_times(long offsetMs)
    {
        var fleet = Written(1);
        SetClocks(fleet, offsetMs);
        fleet.Result(fleet.Execute(fleet.Leader, Opening()));
        fleet.Result(fleet.Execute(fleet.Leader, Command.Put(B("large"), new byte[300_000], Minute).Under("id")));

        var nowMs = fleet.Clock(fleet.Leader).WallMs;
        var ends = new List<long>();
        var keys = new List<RestoredKey>();
        var reader = ImageReader.Passing((_, _, _, expiresAtMs) => ends.Add(expiresAtMs), keys.Add, nowMs);
        var block = new ArrayBufferWriter<byte>();
        var backup = fleet.Leader.Replica!.Backups.TakeBackup()!;
        fleet.Leader.Records!.MakeReadable(backup);
        for (var writer = new ImageWriter(backup); writer.TryWrite(block); block.ResetWrittenCount())
        {
            reader.Read(block.WrittenMemory);
        }

        Assert.Equal(2, ends.Count);
        Assert.All(ends, endMs => Assert.InRange(endMs - nowMs, Minute - 100, Minute));
        Assert.InRange(Assert.Single(keys).DueMs - nowMs, (60 * Minute) - 100, 60 * Minute);
    }

    [Fact]
    public void A_correction_outdates_the_scripts_that_have_seen_the_old_time()
    {
        var machine = new State.StateMachine(new Data.BTree(), AllSlots, level: FormatLevel.Oldest);
        var mark = machine.Guards.MarkOf(new Slot(1));
        machine.Ownership.Time = machine.Ownership.Time.WithOffset(Day, logTimeMs: 2 * Day);
        Assert.NotEqual(mark, machine.Guards.MarkOf(new Slot(1)));
    }

    [Theory]
    [InlineData(0, 0, 0, 0)]
    [InlineData(0, Day, Day + 3, Day + 3)] // Both are corrected.
    [InlineData(-Day, 0, 0, -2)] // Only the source has followed a jump.
    [InlineData(0, Day, 0, Day - 2)] // The target is skewed, and not corrected yet.
    public void A_move_shifts_by_the_offsets_unless_the_log_times_contradict_them(
        long sourceOffsetMs, long targetAheadMs, long targetOffsetMs, long shiftMs)
    {
        const long offeredAtMs = 100 * Day;
        var target = new ShardClock(offeredAtMs + 2 + targetAheadMs, targetOffsetMs);
        Assert.Equal(shiftMs, ShardClock.ShiftMs(offeredAtMs, new ShardClock(offeredAtMs + 4, sourceOffsetMs), target));
    }

    private static Fleet Written(int nodes)
    {
        var fleet = Fleet.Led(nodes);
        Put(fleet, "old", Minute);
        return fleet;
    }

    private static void Put(Fleet fleet, string key, long ttlMs) =>
        Assert.Equal(ResultCode.Ok, fleet.Result(fleet.Execute(fleet.Leader, Command.Put(B(key), B("v"), ttlMs))).Code);

    private static Command Until(Command command, string key, long untilMs) =>
        command with { WriteIdentity = new WriteIdentity.ByKey(B(key), default, untilMs) };

    // The time until a record's expiry, by a clock without an error.
    private static long LeftMs(Fleet fleet, string key) =>
        fleet.Result(fleet.Get(fleet.Leader, key)).ExpiresAtMs - (fleet.Clock(fleet.Leader).WallMs - fleet.Leader.WallOffsetMs);

    // A node flushes its replicas when a clock has changed.
    private static void SetClocks(Fleet fleet, params long[] offsetsMs)
    {
        foreach (var (node, offsetMs) in fleet.Nodes.Zip(offsetsMs))
        {
            node.WallOffsetMs = offsetMs;
        }

        Array.ForEach(fleet.Nodes, node => fleet.Step(node));
        fleet.Run(10);
    }

    private static void Restart(Fleet fleet, long offsetMs, bool waits = true)
    {
        foreach (var node in fleet.Nodes)
        {
            Fleet.Kill(node);
            node.WallOffsetMs = offsetMs;
        }

        Array.ForEach(fleet.Nodes, fleet.Start);
        fleet.Until(() => fleet.Nodes.Any(static node => node.Replica!.Raft.AcceptsProposals));
        fleet.Run(waits ? 200 : 0);
    }
}
