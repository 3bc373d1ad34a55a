using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Raft.Membership;
using Flotilla.Shards.Apply;
using Flotilla.Shards.Hosting.Moves;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State;
using Flotilla.Shards.State.ExactlyOnce;
using Flotilla.Shards.State.Watching;
using Flotilla.Shards.Tests.Harness;
using Flotilla.Shards.Tests.Image;
using Flotilla.Shards.Tests.Moves;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using static Flotilla.Shards.Tests.Harness.Words;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.Tests;

/// <summary>No version that a client may hold from lost data is given again (<see cref="Renewal"/>).</summary>
public sealed class RenewalTests
{
    private const long NowMs = 1_797_897_600_000;
    private const uint Now = 1_797_897_600;

    // No election gets that far.
    private const ulong RecoveryTerm = (ulong)NowMs << 10;

    [Fact]
    public void A_shard_without_a_renewal_begins_as_released_clients_expect()
    {
        var log = new LogOf();
        Assert.Equal("1.0.1.0", log.One(NowMs, Command.Put(B("k"), B("1"))).Version.ToString());
        Assert.Equal("1.0.2.0 1.0.2.1", string.Join(' ', log.Apply(NowMs, Put("a"), Put("b")).Select(static r => r.Version)));
    }

    [Fact]
    public void Versions_after_a_renewal_are_above_all_of_a_cluster_that_went_on_for_longer()
    {
        var (lost, restored) = (new LogOf(), new LogOf());
        var held = Enumerable.Range(0, 50).Select(i => lost.One(NowMs + i, Put("k")).Version).ToList();
        var kept = restored.One(NowMs, Put("kept")).Version;
        Assert.True(restored.Step(NowMs + 1000, new ShardLogEntry.Renew(0, 77)));
        for (var i = 0; i < 60; i++)
        {
            var given = restored.One(NowMs + 1000 + i, Put("k")).Version;
            Assert.True(held.TrueForAll(old => old.CompareTo(given) < 0), $"{given}");
            held.Add(given);
        }

        Assert.Equal(ResultCode.VersionMismatch, restored.One(NowMs, Command.CompareAndSwap(B("k"), held[3], B("old"))).Code);
        Assert.Equal(kept, restored.Machine.Get(B("kept")).Version);
    }

    [Fact, Trait("Hazard", "72")]
    public void A_renewal_raises_the_slot_epochs_to_the_seconds_since_2020()
    {
        var log = new LogOf(FormatLevel.RenewedSlots);
        Assert.True(log.Step(NowMs, new ShardLogEntry.Renew(0, 5)));
        Assert.StartsWith("220060800.1797897600.", log.One(NowMs, Put("k")).Version.ToString(), StringComparison.Ordinal);

        // The clock of the lost cluster was ahead, and it has moved slots since.
        var inBackup = new Version(300_000_007, 1_877_836_800, 9, 0);
        Assert.True(log.Step(NowMs, new ShardLogEntry.Renew(Renewal.Above(inBackup), 6)));
        Assert.True(log.One(NowMs, Put("k")).Version.CompareTo(inBackup) > 0);

        // Released clients read no slot epoch above the highest signed number.
        Assert.True(log.Step(NowMs, new ShardLogEntry.Renew(Renewal.MaxAbove, 7)));
        Assert.InRange(log.One(NowMs, Put("k")).Version.SlotEpoch, 2_000_000_000U, int.MaxValue - 100_000_000U);
    }

    [Fact]
    public void A_slot_that_moves_during_a_renewal_is_renewed_at_whichever_shard_has_it()
    {
        var source = new Shard(1, new MoveOptions(), AllSlots, FormatLevel.RenewedSlots);
        var target = new Shard(2, new MoveOptions(), [], FormatLevel.RenewedSlots);
        var moved = SlotEpochs.Of(SlotSet.Of([Slot.Of("k"u8)]), SlotEpoch.First);
        target.Propose(ShardLogCodec.Encode(NowMs, new ShardLogEntry.Renew(0, 5)));
        target.Commit();
        source.Propose(ShardLogCodec.Encode(NowMs, new ShardLogEntry.Begin(source.Group, target.Id, target.Group, moved)));
        var refusals = 0;
        Pair.Run(source, target, each: () =>
        {
            var copy = source.Copy();
            copy.Level = FormatLevel.RenewedSlots;
            var isRenewed = copy.Renew(above: 0, id: 6, copy.LastApplied.Next);
            Assert.Equal(source.Machine.Ownership.Frozen.IsEmpty, isRenewed);
            Assert.True(!isRenewed || copy.Ownership.Leaving.IsEmpty);
            refusals += isRenewed ? 0 : 1;
        });
        Assert.NotEqual(0, refusals);
        Assert.Equal(target.Machine.Renewal.SlotEpoch, target.Machine.Ownership.Slots[Slot.Of("k"u8)]);
    }

    [Fact]
    public void Clusters_that_are_restored_at_the_same_moment_share_no_version()
    {
        var given = new HashSet<Version>();
        foreach (var id in (ulong[])[5, 6, 7_000_000_019])
        {
            var log = new LogOf();
            Assert.True(log.Step(NowMs, new ShardLogEntry.Renew(0, id)));
            foreach (var result in log.Apply(NowMs, Put("a"), Put("b")).Concat(log.Apply(NowMs, Put("a"))))
            {
                Assert.True(given.Add(result.Version), $"{result.Version}");
            }
        }
    }

    [Fact]
    public void The_same_request_renews_once()
    {
        var log = new LogOf();
        Assert.True(log.Step(NowMs, new ShardLogEntry.Renew(0, 5)));
        var renewal = log.Machine.Renewal;
        Assert.False(log.Step(NowMs + 5000, new ShardLogEntry.Renew(0, 5)));
        Assert.Equal(renewal, log.Machine.Renewal);
        Assert.True(log.Step(NowMs, new ShardLogEntry.Renew(0, 6)));
        Assert.Equal(Now + 5, log.Machine.Renewal.ModeEpoch); // The log time does not go back.
    }

    [Theory]
    [InlineData(0, 3, 0, 4u)] // a clock that was never set
    [InlineData(-5, 0, 0, 1u)]
    [InlineData(NowMs, 3, 0, Now)]
    [InlineData(NowMs, Now + 9, 0, Now + 10)] // an earlier leader's clock was ahead
    [InlineData(NowMs, 3, Now + 20, Now + 21)] // so was that of the lost cluster
    [InlineData(long.MaxValue, 3, 0, uint.MaxValue - (1u << 28))]
    [InlineData(long.MaxValue, uint.MaxValue - (1u << 28), uint.MaxValue, uint.MaxValue - (1u << 28) + 1)]
    public void The_next_mode_epoch_rises_whatever_the_clock_says(long timeMs, uint present, uint above, uint expected)
    {
        var next = default(Renewal).Next(present, above, 1, timeMs);
        Assert.Equal(expected, next.ModeEpoch);
        Assert.True(next.Next(next.ModeEpoch, 0, 2, 0).EventsFrom > next.EventsFrom);
    }

    [Fact]
    public void A_recovery_renews_with_its_first_entry_and_nothing_else_does()
    {
        var log = new LogOf();
        _ = log.One(NowMs - 1000, Put("k"));
        Configure(log, ReplayRule.Renewal, new Term(2));
        Assert.True(log.Machine.Renewal.IsNone);
        Configure(log, ReplayRule.Renewal, new Term(RecoveryTerm));
        var renewal = log.Machine.Renewal;
        Assert.Equal(Now, renewal.ModeEpoch);
        Configure(log, ReplayRule.Renewal, new Term(RecoveryTerm + 1));
        Assert.Equal(renewal, log.Machine.Renewal);

        // Another survivor of the same moment, and one whose clock is behind by years.
        Configure(log, ReplayRule.Renewal, new Term(RecoveryTerm + (3 << 20)));
        Assert.Equal(Now + 3, log.Machine.Renewal.ModeEpoch);
        Assert.NotEqual(renewal.Mark, log.Machine.Renewal.Mark);
        var late = new LogOf();
        _ = late.One(NowMs, Put("k"));
        Configure(late, ReplayRule.Renewal, new Term(1 << 22));
        Assert.Equal(Now, late.Machine.Renewal.ModeEpoch);
    }

    [Theory]
    [InlineData(10_000, 1), InlineData(50, 50_000)]
    public void A_recovery_renames_many_cached_records_in_several_passes(int count, int valueBytes)
    {
        var log = new LogOf();
        var keys = Enumerable.Range(0, count).Select(static number => $"k{number}").ToList();
        var written = keys.ConvertAll(key => log.One(NowMs, Put(key) with { Value = new byte[valueBytes] }).Version);
        var recovered = new Configuration([new Member(new NodeId("n1"), Suffrage.Voter, default, "")], null, ReplayRule.Recovery)
        {
            Confirmed = new LogIndex(1),
        };
        var payload = ConfigurationCodec.Encode(recovered);
        var entry = new Entry(log.Machine.LastApplied.Next, new Term(RecoveryTerm), EntryKind.Configuration, payload);

        var run = new EntryRun(log.Machine);
        Pause[] pauses = [run.Begin(in entry, results: null), run.Resume(), run.Resume()];

        Assert.Equal([Pause.ForOthers, Pause.ForOthers, Pause.None], pauses);
        var expected = written.Skip(1).Select(version => log.Machine.Renewal.Renamed(version)).Prepend(written[0]);
        Assert.Equal(expected, keys.Select(key => log.Machine.Get(B(key)).Version));
    }

    [Fact]
    public void A_recovery_renames_a_doubtful_write_that_a_doubtful_renewal_follows()
    {
        var log = new LogOf();
        Configure(log, FormatLevel.RenewedSlots, new Term(1));
        var written = log.One(NowMs, Put("k")).Version;
        Assert.True(log.Step(NowMs, new ShardLogEntry.Renew(0, 5)));
        Assert.True(log.Machine.Ownership.Slots[Slot.Of("k"u8)].Value > written.SlotEpoch);

        var node = new NodeId("n1");
        var alone = ConfigurationCodec.Encode(Configuration.Genesis([node], FormatLevel.RenewedSlots).Recovering(node, new LogIndex(1)));
        log.Apply(new Entry(log.Machine.LastApplied.Next, new Term(RecoveryTerm), EntryKind.Configuration, alone), null);
        Assert.True(log.Machine.Records.TryGet("k"u8, out var record));
        Assert.Equal(log.Machine.Renewal.Renamed(written), record.Version);
    }

    [Fact]
    public void Earlier_releases_that_apply_the_same_log_renew_nothing()
    {
        var log = new LogOf();
        Configure(log, ReplayRule.Renewal - 1, new Term(RecoveryTerm));
        Assert.True(log.Machine.Renewal.IsNone);
    }

    [Fact]
    public void A_recovery_during_a_register_epoch_renews_at_its_end()
    {
        var log = new LogOf().Opened();
        Configure(log, ReplayRule.Renewal, new Term(RecoveryTerm));
        Assert.Equal(1u, log.Machine.Epochs.State.ModeEpoch);
        var write = log.Value("k", "v", 5);
        log.Ended(ShardMode.Raft, write);
        Assert.Equal(Now, log.Machine.Epochs.State.ModeEpoch);
        Assert.Equal(write.Stamp.Version, log.Machine.Get(B("k")).Version);
        Assert.True(log.Machine.IsOfLastEpoch(write.Stamp.Version));
        Assert.True(log.Machine.WasDone(write.Stamp.Version, B("k")));
        Assert.Equal(Now, log.One(NowMs, Put("k")).Version.ModeEpoch);
        Assert.True(log.Machine.WasDone(write.Stamp.Version, B("k")));
    }

    [Fact]
    public void Retries_of_the_last_register_epoch_keep_their_answers_over_a_renewal_that_keeps_the_slot_epochs()
    {
        var log = new LogOf(FormatLevel.RenewedSlots - 1).Opened();
        var (done, lost) = (log.Value("k", "v", 5), log.Stamp(9).Version);
        log.Ended(ShardMode.Raft, done);
        _ = log.One(NowMs, Put("k"));
        Assert.True(log.Step(NowMs, new ShardLogEntry.Renew(0, 5)));
        _ = log.One(NowMs, Put("k"));
        Assert.Equal((true, false), (log.Machine.WasDone(done.Stamp.Version, B("k")), log.Machine.WasDone(lost, B("k"))));
    }

    [Fact]
    public void A_session_of_the_lost_log_is_unknown_although_another_one_has_its_index()
    {
        var (lost, survivor) = (new LogOf(), new LogOf());
        Configure(survivor, ReplayRule.Renewal, new Term(RecoveryTerm));
        _ = lost.One(NowMs, Put("k"));
        var (old, present) = (lost.Open(NowMs), survivor.Open(NowMs));
        Assert.Equal(old.Index, present.Index);
        Assert.Equal(ResultCode.Ok, survivor.One(NowMs, Put("k").In(present, 1)).Code);
        Assert.Equal(ResultCode.SessionExpired, survivor.One(NowMs, Put("k").In(old, 1)).Code);
    }

    [Fact]
    public void Keys_of_the_first_stretch_are_refused_with_the_present_one()
    {
        var log = new LogOf();
        Assert.True(log.Step(NowMs, new ShardLogEntry.Renew(0, 5)));
        var refused = log.One(NowMs, Put("k").Under("flotilla:log:1.0:x"));
        var present = $"{log.Machine.Renewal.SlotEpoch.Value}.{Now}";
        Assert.Equal((ResultCode.KeyExpired, present), (refused.Code, LogKeys.NameOf(refused.Version)));
        Assert.Equal(ResultCode.Ok, log.One(NowMs, Put("k").Under($"flotilla:log:{present}:x")).Code);
    }

    [Fact]
    public void Old_watch_positions_are_before_all_events_however_far_the_new_log_has_grown()
    {
        var log = new LogOf();
        log.Machine.KeepEvents(1 << 20);
        for (var i = 0; i < 5; i++)
        {
            _ = log.One(NowMs, Put("k"));
        }

        var old = log.Machine.Events!.End(log.Machine.LastApplied);
        Assert.True(log.Step(NowMs, new ShardLogEntry.Renew(0, 5)));
        var begin = log.Machine.Events.End(log.Machine.LastApplied);
        for (var i = 0; i < 20; i++)
        {
            _ = log.One(NowMs, Put("k"));
        }

        Assert.False(Read(log.Machine, old, out _));
        Assert.False(Read(log.Machine, EventPosition.After(new LogIndex(17)), out _));
        Assert.True(Read(log.Machine, begin, out var events));
        Assert.Equal(20, events.Count);

        // A replica that starts from a snapshot has the same positions.
        var restored = Images.Restored(log.Machine);
        restored.KeepEvents(1 << 20);
        Assert.Equal(log.Machine.Events.End(log.Machine.LastApplied), restored.Events!.End(restored.LastApplied));
        Assert.Equal((log.Machine.Renewal, log.Machine.StateDigest()), (restored.Renewal, restored.StateDigest()));
    }

    [Fact]
    public void A_backup_names_no_renewal_since_released_programs_read_it()
    {
        var log = new LogOf();
        Assert.True(log.Step(NowMs, new ShardLogEntry.Renew(0, 5)));
        var image = Images.Read(Images.Blocks(log.Machine.TakeImage(default, forBackup: true))).Machine;
        Assert.True(image.Renewal.IsNone);
        Assert.Equal(log.Machine.Epochs.State.ModeEpoch, image.Epochs.State.ModeEpoch);
    }

    [Fact]
    public void A_new_shard_adopts_the_renewal_with_the_slots_and_keeps_its_watch_positions()
    {
        var (source, target) = (new Shard(1, new MoveOptions(), AllSlots), new Shard(2, new MoveOptions(), []));
        target.Machine.KeepEvents(1 << 20);
        Assert.True(source.Propose(ShardLogCodec.Encode(NowMs, new ShardLogEntry.Renew(0, 5))));
        source.Commit();
        var begun = target.Machine.Events!.End(target.Machine.LastApplied);
        Move(source, target);
        var (from, to) = (source.Machine.Renewal, target.Machine.Renewal);
        Assert.Equal((from.ModeEpoch, from.Mark, 0UL), (to.ModeEpoch, to.Mark, to.EventsFrom));
        Assert.True(Read(target.Machine, begun, out _));

        // A shard with a later renewal keeps its own.
        Assert.True(target.Propose(ShardLogCodec.Encode(NowMs + 9000, new ShardLogEntry.Renew(0, 6))));
        target.Commit();
        Move(target, source);
        Assert.Equal((Now + 9, target.Machine.Renewal.Mark), (source.Machine.Renewal.ModeEpoch, source.Machine.Renewal.Mark));
        Move(source, target);
        Assert.Equal(6UL, target.Machine.Renewal.Id);
        target.Follow(int.MaxValue, fromImage: false);
    }

    private static void Move(Shard source, Shard target)
    {
        Assert.True(source.Propose(ShardLogCodec.Encode(
            NowMs, new ShardLogEntry.Begin(source.Group, target.Id, target.Group, source.Machine.Ownership.Slots))));
        source.Commit();
        Pair.Run(source, target);
        Assert.Equal(Slot.Count, target.Machine.Ownership.Slots.Count);
    }

    private static Command Put(string key) => Command.Put(B(key), B("v"));

    private static void Configure(LogOf log, int level, Term term) => log.Apply(
        new Entry(
            log.Machine.LastApplied.Next, term, EntryKind.Configuration,
            ConfigurationCodec.Encode(new Configuration([new Member(new NodeId("n1"), Suffrage.Voter, default, "")], null, level))),
        null);

    private static bool Read(StateMachine machine, EventPosition from, out List<ShardEvent> events) => machine.Events!.Read(
        from, machine.LastApplied, default, int.MaxValue, int.MaxValue, events = [], out _);
}
