using Flotilla.Primitives;
using Flotilla.Shards.Apply;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State;
using Flotilla.Shards.Tests.Harness;
using Flotilla.Shards.Tests.Image;
using static Flotilla.Shards.Tests.Harness.Words;

namespace Flotilla.Shards.Tests;

/// <summary>What outages, jumps of clocks and idle times do to idempotency keys and sessions.</summary>
[Trait("Hazard", "35")]
public sealed class LifetimesTests
{
    private const long Day = 86_400_000;
    private static readonly KeyTerms Terms = new(100_000, 1 << 20);

    [Fact]
    public void A_retry_gets_the_first_result_after_any_number_of_outages()
    {
        var log = new LogOf();
        Assert.Equal("5", Text(log.One(1000, Command.Increment(B("n"), 5).Under("id", Terms)).Value));
        log.Apply(11_000);
        for (var outage = 1; outage <= 5; outage++)
        {
            log.Apply(11_000 + (outage * Day));
            Assert.Equal("5", Recalled(log.Machine, "id", 5));
            Assert.Null(Recalled(log.Machine, "id", 6));
            Assert.Null(Recalled(log.Machine, "another", 5));
        }

        // Five times 10 s have counted, and 10 s before. Then the rest of the life goes by.
        for (var ms = 0; ms < 40_000; ms += 8_000)
        {
            log.Apply(11_000 + (5 * Day) + ms);
            Assert.Equal("5", Recalled(log.Machine, "id", 5));
        }

        log.Apply(11_000 + (5 * Day) + 40_000);
        Assert.Null(Recalled(log.Machine, "id", 5));
        Assert.Equal("5", log.Get("n"));
    }

    [Fact]
    public void The_log_itself_knows_keys_and_sessions_after_an_outage_and_so_does_a_replica_from_a_snapshot()
    {
        var log = new LogOf(ReplayRule.Outages);
        var session = log.Open(1000);
        var inSession = Command.Increment(B("n"), 1).In(session, 1);
        var underKey = Command.Increment(B("n"), 1).Under("id", Terms);
        var until = Command.Increment(B("n"), 1) with { WriteIdentity = new WriteIdentity.ByKey(B("until"), Terms, UntilMs: 60_000) };
        var first = log.Apply(2000, inSession, underKey, until);
        Assert.Equal("1 2 3", string.Join(' ', first.Select(result => Text(result.Value))));
        var copy = Images.Restored(log.Machine);
        log.Apply(2000 + Day);
        new EntryRun(copy).Begin(log.Entries[^1], null);
        Assert.Equal(log.Machine.StateDigest(), copy.StateDigest());
        Assert.Equal(log.Machine.StateDigest(), Images.Restored(log.Machine).StateDigest());
        Assert.Equal(first.ConvertAll(Shown), log.Apply(2001 + Day, inSession, underKey, until).ConvertAll(Shown));

        // A write with an end is not executed after it, whether its key is known or not.
        var late = Command.Increment(B("n"), 1) with { WriteIdentity = new WriteIdentity.ByKey(B("late"), Terms, UntilMs: 60_000) };
        Assert.Equal(ResultCode.KeyExpired, log.One(2002 + Day, late).Code);
        Assert.Equal("3", log.Get("n"));
    }

    [Fact]
    public void Below_the_format_level_entries_do_what_they_do_at_earlier_releases()
    {
        var log = new LogOf(ReplayRule.Outages - 1);
        var session = log.Open(1000);
        var underKey = Command.Increment(B("n"), 1).Under("id", Terms);
        log.Apply(2000, Command.Increment(B("n"), 1).In(session, 1), underKey);
        var late = log.Apply(2000 + Day, Command.Increment(B("n"), 1).In(session, 1), underKey);
        Assert.Equal(ResultCode.SessionExpired, late[0].Code);
        Assert.Equal("3", Text(late[1].Value));
    }

    [Theory]
    [InlineData(30_000, 6)]
    [InlineData(900_000, 20)]
    public void A_key_ends_in_time_on_an_idle_shard_after_few_entries(int lifeMs, int entries)
    {
        var fleet = Fleet.Led(3, new ReplicaOptions { IdempotencyKeys = Terms with { LifeMs = lifeMs } }, isQuiet: true);
        var nightly = Command.Increment(B("n"), 1).Under("nightly");
        Assert.Equal("1", Text(fleet.Result(fleet.Execute(fleet.Leader, nightly)).Value));
        var last = fleet.Leader.Replica!.Raft.Log.LastIndex;
        fleet.Run(lifeMs * 0.9);
        Assert.Equal("1", Text(fleet.Result(fleet.Execute(fleet.Leader, nightly)).Value));
        fleet.Run(lifeMs * 0.2);
        Assert.InRange(fleet.Leader.Replica.Raft.Log.LastIndex - last, 2ul, (ulong)entries);
        last = fleet.Leader.Replica.Raft.Log.LastIndex;
        fleet.Run(lifeMs);
        Assert.Equal(last, fleet.Leader.Replica.Raft.Log.LastIndex);
        Assert.Equal("2", Text(fleet.Result(fleet.Execute(fleet.Leader, nightly)).Value));
    }

    [Fact]
    public void A_cluster_that_is_suspended_as_a_whole_goes_on_in_its_term_and_repeats_nothing()
    {
        var fleet = Fleet.Led(3);
        var (leader, term) = (fleet.Leader, fleet.Leader.Replica!.Raft.Term);
        var increment = Command.Increment(B("n"), 1).Under("id");
        var first = fleet.Result(fleet.Execute(leader, increment));
        foreach (var node in fleet.Nodes)
        {
            node.WallOffsetMs = Day; // The monotonic clocks did not advance.
        }

        fleet.Result(fleet.Execute(leader, Command.Put(B("other"), B("1"))));
        Assert.Equal(Printed(first), Printed(fleet.Result(fleet.Execute(leader, increment))));
        Assert.Equal((leader, term), (fleet.Leader, leader.Replica!.Raft.Term));
    }

    private static string Shown(CommandResult result) => Printed(result);

    private static string? Recalled(StateMachine machine, string key, long delta) =>
        machine.TryRecall(Command.Increment(B("n"), delta).Under(key, Terms), out var answer) ? Text(answer.Value) : null;
}
