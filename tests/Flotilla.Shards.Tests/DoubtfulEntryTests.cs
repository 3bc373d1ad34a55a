using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Raft.Membership;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State;
using Flotilla.Shards.Tests.Harness;
using Flotilla.Topology;
using static Flotilla.Shards.Tests.Harness.Words;

namespace Flotilla.Shards.Tests;

/// <summary>
/// The survivor of a recovery has a last entry that no majority had, and the lost nodes committed another one in its place. What clients
/// and other shards were given under that index must not fit here (<see cref="Renewal"/>, 7).
/// </summary>
public sealed class DoubtfulEntryTests
{
    private const long NowMs = 1_797_897_600_000;

    [Fact]
    public void Records_get_new_versions_and_keep_all_else()
    {
        var log = new LogOf(ReplayRule.Recovery);
        var longValue = new byte[100_000];
        var certain = log.One(NowMs, Command.Put(B("a"), B("1"))).Version;
        var doubtful = log.Apply(
            NowMs,
            Command.Put(B("b"), B("2"), ttlMs: 5000),
            Command.Put(B("long"), longValue),
            Command.CompareAndSwap(B("a"), certain, B("3")));
        Recover(log, confirmed: 1);

        var given = doubtful.Select(static result => result.Version);
        Assert.All(["a", "b", "long"], key => Assert.DoesNotContain(log.Machine.Get(B(key)).Version, given));
        Assert.Equal(["3", "2"], [log.Get("a"), log.Get("b")]);
        Assert.Equal(longValue, log.Machine.Get(B("long")).Value);
        var old = Command.CompareAndSwap(B("b"), doubtful[0].Version, B("overwritten"));
        Assert.Equal(ResultCode.VersionMismatch, log.One(NowMs, old).Code);
        Assert.Equal(ResultCode.Ok, log.One(NowMs, Command.CompareAndSwap(B("a"), log.Machine.Get(B("a")).Version, B("4"))).Code);
        _ = log.One(NowMs + 6000, Command.Put(B("c"), B("")));
        Assert.Equal("NotFound", log.Get("b"));
    }

    [Fact]
    public void A_renewal_among_the_doubtful_entries_hides_none_of_them()
    {
        var log = new LogOf(ReplayRule.Recovery);
        var certain = log.One(NowMs, Command.Put(B("a"), B("1"))).Version;
        var doubtful = log.One(NowMs, Command.Put(B("b"), B("2"))).Version;
        Assert.True(log.Step(NowMs, new ShardLogEntry.Renew(0, 5)));
        var later = log.One(NowMs, Command.Put(B("c"), B("3"))).Version;
        Recover(log, confirmed: 1);
        Assert.Equal(certain, log.Machine.Get(B("a")).Version);
        Assert.NotEqual(doubtful, log.Machine.Get(B("b")).Version);
        Assert.NotEqual(later, log.Machine.Get(B("c")).Version);
    }

    [Fact]
    public void Certain_entries_keep_their_names()
    {
        var log = new LogOf(ReplayRule.Recovery);
        var version = log.One(NowMs, Command.Put(B("a"), B("1"))).Version;
        var session = log.Open(NowMs);
        Recover(log, confirmed: 2);
        Assert.Equal(version, log.Machine.Get(B("a")).Version);
        Assert.Equal(ResultCode.Ok, log.One(NowMs, Command.Increment(B("n"), 1).In(session, 1)).Code);
    }

    [Fact]
    public void A_session_ends_since_another_client_may_have_its_name()
    {
        var log = new LogOf(ReplayRule.Recovery);
        var (known, doubtful) = (log.Open(NowMs), log.Open(NowMs));
        _ = log.One(NowMs, Command.Increment(B("n"), 1).In(doubtful, 1));
        Recover(log, confirmed: 1);
        Assert.Equal(ResultCode.SessionExpired, log.One(NowMs, Command.Increment(B("n"), 1).In(doubtful, 1)).Code);
        Assert.Equal("2", Text(log.One(NowMs, Command.Increment(B("n"), 1).In(known, 1)).Value));
    }

    [Fact]
    public void Who_repeats_a_write_gets_the_version_that_its_record_has_now()
    {
        var log = new LogOf(ReplayRule.Recovery);
        var session = log.Open(NowMs);
        Command[] writes = [Command.Put(B("a"), B("1")).In(session, 1), Command.Increment(B("n"), 1).Under("id")];
        _ = log.Apply(NowMs, writes);
        Recover(log, confirmed: 1);
        var (a, n) = (log.Machine.Get(B("a")), log.Machine.Get(B("n")));
        Assert.Equal([a.Version, n.Version], log.Apply(NowMs, writes).Select(static result => result.Version));
        Assert.Equal("1", log.Get("n"));
        Assert.All(writes, write => Assert.True(log.Machine.TryRecall(in write, out var answer)
            && answer.Version == log.Machine.Get(write.Key).Version));
    }

    [Fact]
    public void Who_still_waits_for_a_write_is_not_told_a_version_that_will_not_fit()
    {
        var fleet = Fleet.Led(3);
        var survivor = fleet.Leader;
        Fleet.Isolate(survivor);
        var write = fleet.Execute(survivor, Command.Put(B("k"), B("v")));
        fleet.Until(() => survivor.Replica!.Raft.Role != Role.Leader);
        Assert.True(survivor.Replica!.Raft.Recover(fleet.Clock(survivor).WallMs, fleet.Now, static _ => default));
        Assert.Equal(ResultCode.Indeterminate, fleet.Result(write).Code);
        fleet.ConfirmSlots(survivor);
        Assert.Equal("v", Text(fleet.Result(fleet.Get(survivor, "k")).Value));
    }

    [Fact]
    public void A_move_is_forgotten_since_its_target_may_know_another_one_by_its_name()
    {
        var log = new LogOf(ReplayRule.Recovery);
        var slots = SlotEpochs.Of(SlotSet.Of([new Slot(5)]), SlotEpoch.First);
        Assert.True(log.Step(NowMs, new ShardLogEntry.Begin(new GroupId(7), new ShardId(2), new GroupId(8), slots)));
        Recover(log, confirmed: 0);
        Assert.Empty(log.Machine.Ownership.Outgoing);
        Assert.True(log.Step(NowMs, new ShardLogEntry.Begin(new GroupId(7), new ShardId(2), new GroupId(8), slots)));
    }

    [Fact]
    public void Stale_reads_wait_for_the_recovery()
    {
        var fleet = Fleet.Led(3, new ReplicaOptions { ApplyBytesPerFlush = 1 });
        var survivor = fleet.Leader;
        Fleet.Isolate(survivor);
        _ = fleet.Execute(survivor, Command.Put(B("k"), B("never confirmed")));
        var next = survivor.Replica!.Raft.Log.LastIndex;
        fleet.Until(() => survivor.Replica.Raft.Role != Role.Leader);
        Assert.True(survivor.Replica.Raft.Recover(fleet.Clock(survivor).WallMs, fleet.Now, static _ => default));

        var read = fleet.Get(survivor, "k", stale: true);
        fleet.Until(() => survivor.Replica.LastApplied >= next);
        Assert.True(survivor.Replica.AwaitsRecovery);
        Assert.Null(fleet.Code(read));
        var answer = fleet.Result(read);
        Assert.Equal("never confirmed", Text(answer.Value));
        Assert.False(survivor.Replica.AwaitsRecovery);
        Assert.True(answer.Version.Sub > uint.MaxValue, $"{answer.Version}");
    }

    private static void Recover(LogOf log, ulong confirmed) => log.Apply(
        new Entry(
            log.Machine.LastApplied.Next, new Term((ulong)NowMs << 10), EntryKind.Configuration,
            ConfigurationCodec.Encode(
                Configuration.Genesis([new NodeId("n1")], ReplayRule.Recovery).Recovering(new NodeId("n1"), new LogIndex(confirmed)))),
        null);
}
