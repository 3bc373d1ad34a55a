using Flotilla.Raft;
using Flotilla.Registers;
using Flotilla.Registers.Epochs;
using Flotilla.Shards.Apply;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Moves;
using Flotilla.Shards.State.Watching;
using Flotilla.Shards.Tests.Harness;
using Flotilla.Shards.Tests.Image;
using Flotilla.Topology.Descriptors;
using static Flotilla.Shards.Tests.Harness.EpochWords;
using static Flotilla.Shards.Tests.Harness.Words;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.Tests.Epochs;

/// <summary>Which log entries have an effect during a register epoch, and how its end changes the state.</summary>
public sealed class EndingTests
{
    private readonly LogOf _log = new();

    [Fact]
    [Trait("Hazard", "52")]
    public void While_an_epoch_runs_commands_have_no_effect_and_time_does_not_advance()
    {
        _log.Apply(500, Command.Put(B("k"), B("1"), ttlMs: 1000), Command.Put(B("n"), B("5")));
        var session = _log.Open(1000);
        _log.Opened();
        var before = (_log.Digest(), _log.Machine.LogTimeMs);
        Command[] commands =
        [
            Command.Put(B("k"), B("2")), Command.Delete(B("k")), Command.Increment(B("n"), 1), Command.PutIfAbsent(B("new"), B("x")),
            Command.Put(B("a"), B("a")).In(session, 1), Command.Put(B("a"), B("b")).Under("id"), Opening(), Command.CloseSession(session),
        ];
        Assert.All(_log.Apply(9_000_000, commands), result => Assert.Equal(CommandResult.Of(ResultCode.InOtherMode), result));
        _log.Apply(10_000_000); // The entry holds only a time.
        Assert.False(_log.Step(11_000_000, new ShardLogEntry.SetMode(ShardMode.Raft)));
        Assert.False(_log.Step(11_000_000, new ShardLogEntry.SetState(ShardState.Leaving)));
        Assert.False(_log.Step(11_000_000, new ShardLogEntry.Abort(new MoveId(new GroupId(4), new LogIndex(2)))));
        Assert.Equal(before, (_log.Digest(), _log.Machine.LogTimeMs));
        Assert.Equal((long.MaxValue, "1", ShardMode.Quorum), (_log.Machine.NextExpiryMs, _log.Get("k"), _log.Machine.Ownership.Mode));

        // The epoch recorded none of these writes. So a retry under its key is executed as a new write, and the session is gone. The
        // record that is due expires with the next entry.
        _log.Ended(ShardMode.Raft);
        Assert.Equal(1500, _log.Machine.NextExpiryMs);
        Assert.Equal([ResultCode.SessionExpired, ResultCode.Ok], _log.Apply(1400, commands[4], commands[5]).Select(r => r.Code));
        Assert.Equal(("1", "b"), (_log.Get("k"), _log.Get("a")));
        _log.Apply(1500);
        Assert.Equal("NotFound", _log.Get("k"));
    }

    [Fact]
    public void Versions_grow_over_openings_and_ends()
    {
        var before = _log.One(0, Command.Put(B("k"), B("1"))).Version;
        _log.Opened();
        var inside = _log.Value("k", "2", 1);
        _log.Ended(ShardMode.Raft, inside);
        var after = _log.One(0, Command.Put(B("k"), B("3"))).Version;
        Assert.Equal((0u, 1u, 2u), (before.ModeEpoch, inside.Stamp.Version.ModeEpoch, after.ModeEpoch));
        Assert.True(before.CompareTo(inside.Stamp.Version) < 0 && inside.Stamp.Version.CompareTo(after) < 0);
        Assert.Equal((uint)after.ModeEpoch, Images.Restored(_log.Machine).Epochs.State.ModeEpoch);
    }

    [Fact]
    [Trait("Hazard", "52")]
    public void A_merge_of_a_later_leader_changes_nothing_that_is_newer()
    {
        _log.Apply(0, Command.Put(B("a"), B("0")), Command.Put(B("b"), B("0")), Command.Put(B("c"), B("0")));
        _log.Opened();
        var epoch = _log.Machine.Epochs.State.Epoch;
        Item[] all = [_log.Value("a", "5", 5), _log.Gone("b", 6), _log.Value("d", "7", 7)];
        Assert.Equal(EpochChange.None, _log.Step(new EpochStep.Merge(epoch, all, IsLast: true))); // The epoch is not sealed yet.
        Assert.Equal(EpochChange.Sealed, _log.Step(new EpochStep.Seal(epoch)));
        Assert.Equal(EpochChange.Merged, _log.Step(new EpochStep.Merge(epoch, all, IsLast: false)));
        var merged = _log.Digest();

        // Another leader read older replicas and repeats the merge, with an older write of a deleted key.
        Assert.Equal(
            EpochChange.Merged,
            _log.Step(new EpochStep.Merge(
                epoch, [_log.Value("a", "3", 3), _log.Value("b", "4", 4), _log.Value("d", "7", 7)], IsLast: false)));
        Assert.Equal(merged, _log.Digest());
        Assert.Equal(EpochChange.Ended, _log.Step(new EpochStep.Merge(epoch, [_log.Gone("c", 8)], IsLast: true)));
        Assert.Equal(("5", "NotFound", "NotFound", "7"), (_log.Get("a"), _log.Get("b"), _log.Get("c"), _log.Get("d")));
        // Writes that the seal interrupted are settled by the versions of deleted keys too.
        Assert.Equal(all[1].Stamp.Version, _log.Machine.Epochs.VersionOf(B("b")));

        // After the end another merge has no effect.
        var ended = _log.Digest();
        Assert.Equal(EpochChange.None, _log.Step(new EpochStep.Merge(epoch, [_log.Value("a", "9", 9)], IsLast: true)));
        Assert.Equal((ended, Version.None), (_log.Digest(), _log.Machine.Epochs.VersionOf(B("b"))));
    }

    [Fact]
    public void The_end_brings_the_mode_that_the_first_seal_named()
    {
        _log.Opened(ShardMode.Async);
        var epoch = _log.Machine.Epochs.State.Epoch;
        Assert.Equal(EpochChange.Sealed, _log.Step(new EpochStep.Seal(epoch, ShardMode.Chain)));
        Assert.Equal(EpochChange.None, _log.Step(new EpochStep.Seal(epoch, ShardMode.Raft)));
        Assert.Equal((ShardMode.Chain, ShardMode.Async), (_log.Machine.Epochs.State.Next, _log.Machine.Ownership.Mode));
        Assert.Equal(EpochChange.Ended, _log.Step(new EpochStep.Merge(epoch, [], IsLast: true)));
        Assert.Equal(ShardMode.Chain, _log.Machine.Ownership.Mode);
        Assert.Equal(ShardMode.Chain, Images.Restored(Next(_log).Machine).Ownership.Mode); // Images have the new mode too.
    }

    [Fact]
    public void An_end_that_names_no_mode_leaves_it_and_another_epoch_begins()
    {
        _log.Opened();
        _log.Ended(next: null);
        Assert.Equal((ShardMode.Quorum, false), (_log.Machine.Ownership.Mode, _log.Machine.Epochs.State.IsRunning));

        // The log serves between two epochs.
        Assert.Equal(ResultCode.Ok, _log.One(0, Command.Increment(B("n"), 1)).Code);
        Assert.Equal(EpochChange.Opened, _log.Step(Open()));
        Assert.Equal(3u, _log.Machine.Epochs.State.ModeEpoch);
    }

    [Fact]
    public void Reopening_forgets_the_mode_that_the_seal_named()
    {
        _log.Opened(ShardMode.Async);
        var first = _log.Machine.Epochs.State.Epoch;
        _log.Step(new EpochStep.Seal(first, ShardMode.Raft));
        Assert.Equal(EpochChange.Opened, _log.Step(new EpochStep.Reopen(first)));
        var state = _log.Machine.Epochs.State;
        Assert.Equal((first, null, false, 1u), (state.Origin, state.Next, state.IsSealed, state.ModeEpoch));
        Assert.Equal((state.Epoch, first), (_log.Machine.TermsFor(new NodeId("n1")).Epoch, _log.Machine.TermsFor(new NodeId("n1")).Origin));
        Assert.Equal(ResultCode.InOtherMode, _log.One(0, Command.Put(B("k"), B("v"))).Code);
        _log.Ended(next: null);
        Assert.Equal(ShardMode.Async, _log.Machine.Ownership.Mode);
    }

    [Fact]
    public void Coming_from_a_register_mode_everybody_is_in_sync()
    {
        _log.Step(0, new ShardLogEntry.SetMode(ShardMode.Sync));
        Assert.True(_log.Step(0, new ShardLogEntry.SetInSync(new NodeId("n3"), IsIn: false)));
        Assert.True(_log.Step(0, new ShardLogEntry.SetMode(ShardMode.Quorum)));
        Assert.Equal(EpochChange.Opened, _log.Step(Open()));
        _log.Ended(ShardMode.Sync);
        Assert.Empty(_log.Machine.Ownership.OutOfSync);
        Assert.True(_log.Step(0, new ShardLogEntry.SetMode(ShardMode.Async)));
        Assert.False(_log.Step(0, new ShardLogEntry.SetInSync(new NodeId("n3"), IsIn: false)));
    }

    [Fact]
    public void What_is_merged_expires_when_it_says()
    {
        _log.Apply(
            1000,
            Command.Put(B("kept"), B("1"), ttlMs: 500),
            Command.Put(B("gone"), B("1"), ttlMs: 600),
            Command.Put(B("shorter"), B("1")));
        _log.Opened();
        _log.Ended(
            ShardMode.Raft,
            _log.Gone("gone", 2),
            _log.Value("kept", "2", 1),
            _log.Value("new", "2", 4, expiresAtMs: 3000),
            _log.Value("shorter", "2", 3, expiresAtMs: 2000));
        Assert.Equal(2000, _log.Machine.NextExpiryMs);
        Same();
        _log.Apply(2000);
        Assert.Equal(
            ("2", "NotFound", "NotFound", "2", 3000L),
            (_log.Get("kept"), _log.Get("gone"), _log.Get("shorter"), _log.Get("new"), _log.Machine.NextExpiryMs));
        _log.Apply(3000);
        Assert.Equal(("NotFound", 1L, long.MaxValue), (_log.Get("new"), _log.Machine.Records.Count, _log.Machine.NextExpiryMs));
    }

    [Fact]
    public void An_expiry_that_was_found_takes_away_its_own_version_and_no_later_one()
    {
        var version = _log.One(1000, Command.Put(B("k"), B("1"), ttlMs: 500)).Version;
        _log.Apply(1000, Command.Put(B("m"), B("1")));
        _log.Opened();
        _log.Ended(
            ShardMode.Raft, Item.Gone(B("k"), new Stamp(version, Expired: true)), Item.Gone(B("m"), new Stamp(version, Expired: true)));
        Assert.Equal(("NotFound", "1"), (_log.Get("k"), _log.Get("m")));
    }

    [Fact]
    public void What_is_merged_is_events_for_those_who_watch_behind_the_end()
    {
        _log.Machine.Events = new EventLog(1 << 20, LogIndex.Zero);
        _log.Apply(0, Command.Put(B("a"), B("0")), Command.Put(B("b"), B("0")));
        _log.Opened();
        var from = EventPosition.After(_log.Machine.LastApplied);
        _log.Ended(ShardMode.Raft, _log.Value("a", "5", 5), _log.Gone("b", 6), _log.Gone("never", 7));
        var events = new List<ShardEvent>();
        Assert.True(_log.Machine.Events.Read(
            from, _log.Machine.LastApplied, new EventFilter(default, default), 1 << 20, 1 << 20, events, out _));
        Assert.Equal(
            [(ShardEventKind.Put, "a", "5"), (ShardEventKind.Delete, "b", "")], events.Select(e => (e.Kind, Text(e.Key), Text(e.Value))));
    }

    [Fact]
    [Trait("Hazard", "51")]
    public void No_image_is_taken_that_would_lack_tombstones()
    {
        _log.Apply(0, Command.Put(B("k"), B("0")));
        _log.Opened();
        var epoch = _log.Machine.Epochs.State.Epoch;
        Same();
        _log.Step(new EpochStep.Seal(epoch, ShardMode.Raft));
        Same();
        _log.Step(new EpochStep.Merge(epoch, [_log.Gone("k", 5)], IsLast: false));
        Refused();
        _log.Step(new EpochStep.Reopen(epoch));
        Refused(); // The interrupted merge has left some tombstones.
        epoch = _log.Machine.Epochs.State.Epoch;
        _log.Step(new EpochStep.Seal(epoch, ShardMode.Raft));
        Assert.Equal(EpochChange.Merged, _log.Step(new EpochStep.Merge(epoch, [_log.Value("k", "4", 4)], IsLast: false)));
        _log.Step(new EpochStep.Merge(epoch, [], IsLast: true));
        Assert.Equal("NotFound", _log.Get("k"));
        Refused(); // The tombstones stay until the interrupted writes are settled…
        var digest = _log.Digest();
        _log.Machine.Epochs.Forget();
        Same();
        Assert.Equal(digest, _log.Digest());

        // … or until the next entry is applied.
        _log.Opened();
        _log.Ended(ShardMode.Raft, _log.Gone("k", 5));
        Refused();
        Same(Next(_log));

        void Refused()
        {
            Assert.False(_log.Machine.MayTakeImage);
            Assert.Throws<InvalidOperationException>(() => _log.Machine.TakeImage(default));
        }
    }

    [Fact]
    public void An_image_holds_the_epoch_and_the_members()
    {
        _log.Configure(Raft.Membership.Configuration.Genesis([new NodeId("n1"), new NodeId("n2"), new NodeId("n3")]));
        _log.Opened(ShardMode.Async);
        var open = Images.Restored(_log.Machine);
        Assert.Equal((new LogIndex(1), false), (open.ConfigurationIndex, open.IsConfigurationJoint));
        Same(open.Epochs.State, _log.Machine.Epochs.State);
        Assert.Equal(new Voter(2), open.TermsFor(new NodeId("n3")).Self);
        _log.Configure(Raft.Membership.Configuration.Genesis([new NodeId("n1"), new NodeId("n2")]).Removing(new NodeId("n2")));
        _log.Step(new EpochStep.Seal(_log.Machine.Epochs.State.Epoch, ShardMode.Sync));
        var closing = Images.Restored(_log.Machine);
        Assert.True(closing.IsConfigurationJoint);
        Same(closing.Epochs.State, _log.Machine.Epochs.State);

        // Both machines continue in the same way.
        _log.Step(new EpochStep.Merge(_log.Machine.Epochs.State.Epoch, [_log.Value("k", "v", 3)], IsLast: true));
        new EntryRun(closing).Begin(_log.Entries[^1], null);
        Assert.Equal(
            (_log.Digest(), ShardMode.Sync, EpochChange.Ended),
            (closing.StateDigest(), closing.Ownership.Mode, closing.LastEpochChange));
    }

    [Fact]
    [Trait("Hazard", "52")]
    public void Of_each_write_of_the_last_epoch_it_is_known_whether_it_was_done_also_once_its_key_was_written_since()
    {
        _log.Apply(0, Command.Put(B("old"), B("0")), Command.Put(B("gone"), B("0")));
        _log.Opened();
        var (won, lost) = (_log.Value("k", "5", 5).Stamp.Version, _log.Value("k", "9", 9).Stamp.Version);
        var removed = _log.Gone("gone", 6).Stamp.Version;
        _log.Ended(ShardMode.Raft, _log.Gone("gone", 6), _log.Value("k", "5", 5));
        Known();

        // Log time did not advance during the epoch, however long it was.
        string[] keys = ["k", "old", "new", "gone"];
        _log.Apply(9_000_000, [.. keys.Select(key => Command.Put(B(key), B("after")))]);
        Known();
        _log.Apply(9_000_001, [.. keys.Select(key => Command.Delete(B(key)))]);
        Known();
        _log.Apply(9_000_002, [.. keys.Select(key => Command.Put(B(key), B("again")))]);
        Known();

        // The versions are forgotten after a minute.
        _log.Apply(9_060_001, Command.Put(B("old"), B("later")));
        Assert.Null(_log.Machine.WasDone(won, B("k")));

        void Known()
        {
            Assert.Equal((true, false), (_log.Machine.WasDone(won, B("k")), _log.Machine.WasDone(lost, B("k"))));
            Assert.Equal((false, false), (_log.Machine.WasDone(won, B("old")), _log.Machine.WasDone(won, B("new"))));
            Assert.Equal((true, false), (_log.Machine.WasDone(removed, B("gone")), _log.Machine.WasDone(lost, B("gone"))));
        }
    }

    [Fact]
    [Trait("Hazard", "52")]
    public void A_write_that_missed_the_merge_is_known_to_have_failed_despite_a_restart_and_deletes_of_other_keys()
    {
        _log.Opened();
        var restarted = Images.Restored(_log.Machine);
        var attempt = _log.Value("{a}new", "v", 1).Stamp.Version;
        var applied = _log.Entries.Count;
        _log.Ended(ShardMode.Quorum, _log.Gone("{a}other", 6));
        foreach (var entry in _log.Entries.Skip(applied))
        {
            new EntryRun(restarted).Begin(entry, null);
        }

        Assert.False(_log.Machine.WasDone(attempt, B("{a}new")));
        Assert.False(restarted.WasDone(attempt, B("{a}new")));

        _log.Apply(0, Command.Put(B("{a}new"), B("later")));
        Assert.False(_log.Machine.WasDone(attempt, B("{a}new")));
    }

    [Fact]
    [Trait("Hazard", "52")]
    public void A_write_whose_key_the_merge_deleted_never_counts_as_failed_even_if_the_tombstone_is_forgotten()
    {
        _log.Opened();
        string[] keys = [.. Enumerable.Range(1000, 2000).Select(static number => $"{new string('k', 900)}{number}")];
        var attempts = keys.Select(key => _log.Value(key, "v", 1).Stamp.Version).ToList();
        _log.Ended(ShardMode.Quorum, [.. keys.Select(key => _log.Gone(key, 2))]);

        // The versions of the first keys fit in the memory for tombstones, and the others do not.
        Assert.Equal([true, null], keys.Zip(attempts, (key, attempt) => _log.Machine.WasDone(attempt, B(key))).Distinct());
    }

    private static void Same(EpochState a, EpochState b)
    {
        Assert.Equal(a.Voters, b.Voters);
        Assert.Equal(a with { Voters = [] }, b with { Voters = [] });
    }

    private static LogOf Next(LogOf log)
    {
        log.Apply(new Entry(log.Machine.LastApplied.Next, new Term(1), EntryKind.NoOp, default), null);
        return log;
    }

    private void Same(LogOf? log = null)
    {
        var machine = (log ?? _log).Machine;
        machine.Epochs.Forget();
        var restored = Images.Restored(machine);
        Assert.Equal((machine.StateDigest(), machine.NextExpiryMs), (restored.StateDigest(), restored.NextExpiryMs));
    }
}
