using Flotilla.Data;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Raft.Membership;
using Flotilla.Registers;
using Flotilla.Registers.Epochs;
using Flotilla.Shards.Apply;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Moves;
using Flotilla.Shards.Tests.Harness;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using static Flotilla.Shards.Tests.Harness.EpochWords;
using static Flotilla.Shards.Tests.Harness.Words;

namespace Flotilla.Shards.Tests.Epochs;

/// <summary>When an entry may open a register epoch, and what the replicas learn from it.</summary>
public sealed class OpeningTests
{
    private static readonly GroupId Here = new(7);
    private static readonly GroupId There = new(8);
    private static readonly Configuration Three = Configuration.Genesis([new NodeId("n1"), new NodeId("n2"), new NodeId("n3")]);
    private readonly LogOf _log = new();

    [Fact]
    public void An_epoch_is_of_the_kind_that_the_shards_mode_names()
    {
        Assert.False(_log.Machine.MayOpen(RegisterKind.Quorum));
        Assert.Equal(EpochChange.None, _log.Step(Open()));
        Assert.True(_log.Step(0, new ShardLogEntry.SetMode(ShardMode.Async)));
        Assert.Equal((false, true), (_log.Machine.MayOpen(RegisterKind.Quorum), _log.Machine.MayOpen(RegisterKind.Async)));
        Assert.Equal(EpochChange.None, _log.Step(Open()));
        Assert.Equal(EpochChange.Opened, _log.Step(Open(RegisterKind.Async)));
        Assert.Equal(
            (RegisterKind.Async, new RegisterEpoch(4), 1u),
            (_log.Machine.Epochs.State.Kind, _log.Machine.Epochs.State.Epoch, _log.Machine.Epochs.State.ModeEpoch));

        // An empty entry changes nothing, and no second epoch opens while one runs.
        _log.Apply(0);
        Assert.Equal(EpochChange.None, _log.Machine.LastEpochChange);
        Assert.False(_log.Machine.MayOpen(RegisterKind.Async));
        Assert.Equal(EpochChange.None, _log.Step(Open(RegisterKind.Async)));
    }

    [Fact]
    public void Modes_of_the_log_have_no_kind_of_epoch()
    {
        Assert.Equal([null, null, null, RegisterKind.Quorum, RegisterKind.Async], Enum.GetValues<ShardMode>().Select(StateMachine.KindOf));
        foreach (var mode in (ShardMode[])[ShardMode.Sync, ShardMode.Chain])
        {
            Assert.True(_log.Step(0, new ShardLogEntry.SetMode(mode)));
            Assert.Equal((EpochChange.None, EpochChange.None), (_log.Step(Open()), _log.Step(Open(RegisterKind.Async))));
        }
    }

    [Fact]
    [Trait("Hazard", "52")]
    public void An_Open_counts_only_under_the_configuration_that_its_leader_saw()
    {
        _log.Step(0, new ShardLogEntry.SetMode(ShardMode.Quorum));
        Assert.Equal(EpochChange.None, _log.Step(Open(), new LogIndex(1)));
        var added = _log.Configure(Three.Adding(new NodeId("n4"), default, "there"));
        Assert.Equal((added, false), (_log.Machine.ConfigurationIndex, _log.Machine.IsConfigurationJoint));
        Assert.Equal(EpochChange.None, _log.Step(Open(), LogIndex.Zero));
        Assert.Equal(EpochChange.Opened, _log.Step(Open(), added));
    }

    [Fact]
    [Trait("Hazard", "52")]
    public void Nothing_opens_while_the_configuration_is_a_joint_one()
    {
        _log.Step(0, new ShardLogEntry.SetMode(ShardMode.Quorum));
        var joint = _log.Configure(Three.Removing(new NodeId("n3")));
        Assert.True(_log.Machine.IsConfigurationJoint);
        Assert.False(_log.Machine.MayOpen(RegisterKind.Quorum));
        Assert.Equal(EpochChange.None, _log.Step(Open(), joint));
        _log.Configure(Three.Removing(new NodeId("n3")).LeavingJoint());
        Assert.Equal(EpochChange.Opened, _log.Step(Open()));
    }

    [Fact]
    public void Nothing_opens_while_slots_leave_or_their_data_is_still_here()
    {
        _log.Apply(0, Command.Put(B("k"), B("v")));
        _log.Step(0, new ShardLogEntry.SetMode(ShardMode.Quorum));
        var slots = SlotEpochs.Of(SlotSet.Of([Slot.Of(B("k"))]), SlotEpoch.First);
        Refused(new ShardLogEntry.Begin(Here, new ShardId(2), There, slots));
        var move = _log.Machine.Ownership.Outgoing.Single().Begin;
        Refused(new ShardLogEntry.Freeze(move));
        Refused(new ShardLogEntry.Cede(move)); // The target must still be notified, and records must be purged.
        Refused(new ShardLogEntry.Close(move));
        Assert.False(_log.Machine.Ownership.ToPurge.IsEmpty);
        Refused(new ShardLogEntry.Purge(1, default, B("a")));
        Assert.True(_log.Step(0, new ShardLogEntry.Purge(1, B("a"), default)));
        Assert.Equal(EpochChange.Opened, _log.Step(Open()));
        Assert.False(_log.Machine.TermsFor(new NodeId("n1")).Slots.Slots.Contains(Slot.Of(B("k"))));
    }

    [Fact]
    public void Nothing_opens_while_slots_come_or_an_outcome_is_owed()
    {
        var log = new LogOf(new BTree(), AllSlots[1000..]);
        log.Step(0, new ShardLogEntry.SetMode(ShardMode.Async));
        var slots = SlotEpochs.Of(SlotSet.Of(AllSlots[..2]), SlotEpoch.First);
        var id = new MoveId(There, new LogIndex(3));
        Assert.True(log.Step(
            0, new ShardLogEntry.Receive(id, new MoveAttempt(new Term(1), 1), new ShardId(2), slots, [slots.Slots])));
        Assert.Equal(EpochChange.None, log.Step(Open(RegisterKind.Async)));
        Assert.True(log.Step(0, new ShardLogEntry.Abort(id)));
        Assert.Equal(EpochChange.None, log.Step(Open(RegisterKind.Async)));
        Assert.True(log.Step(0, new ShardLogEntry.Settle(There, id.Begin)));
        Assert.Equal(EpochChange.None, log.Step(Open(RegisterKind.Async))); // The staged records must be purged first.
        Assert.True(log.Step(0, new ShardLogEntry.Purge(1, default, default)));
        Assert.Equal(EpochChange.Opened, log.Step(Open(RegisterKind.Async)));
    }

    [Fact]
    public void Only_an_active_shard_opens()
    {
        var log = new LogOf(new BTree(), []);
        log.Step(0, new ShardLogEntry.SetMode(ShardMode.Quorum));
        Assert.Equal(EpochChange.None, log.Step(Open()));
        Assert.True(log.Step(0, new ShardLogEntry.SetState(ShardState.Active)));
        Assert.True(log.Step(0, new ShardLogEntry.SetState(ShardState.Leaving)));
        Assert.Equal(EpochChange.None, log.Step(Open()));
        Assert.True(log.Step(0, new ShardLogEntry.SetState(ShardState.Active)));
        Assert.Equal(EpochChange.Opened, log.Step(Open()));
    }

    [Fact]
    public void A_replica_is_told_its_place_and_a_state_that_only_the_merge_changes()
    {
        _log.Apply(5000, Command.Put(B("k"), B("old")));
        _log.Opened();
        var terms = _log.Machine.TermsFor(new NodeId("n2"));
        Assert.Equal(
            (new RegisterEpoch(3), new RegisterEpoch(3), new Voter(1), 3, 1u, 5000L),
            (terms.Epoch, terms.Origin, terms.Self!.Value, terms.Voters, terms.ModeEpoch, terms.StateTimeMs));
        Assert.Null(_log.Machine.TermsFor(new NodeId("n4")).Self);
        Assert.True(_log.Machine.Ownership.Slots.Equals(terms.Slots));
        _log.Apply(6000, Command.Put(B("k"), B("late")));
        Assert.True(terms.State.TryGet(B("k"), out var record));
        Assert.Equal("old", Text(record.Value));
        _log.Ended(next: null, _log.Value("k", "new", 9));
        Assert.Equal("new", _log.Get("k"));
    }

    [Fact]
    public void A_members_entry_that_is_no_configuration_is_refused()
    {
        Assert.Throws<MalformedPayloadException>(() =>
            new EntryRun(_log.Machine).Begin(new Entry(new LogIndex(1), new Term(1), EntryKind.Configuration, B("x")), null));
        Assert.Equal(LogIndex.Zero, _log.Machine.LastApplied);
    }

    private void Refused(ShardLogEntry step)
    {
        Assert.True(_log.Step(0, step), $"{step}");
        Assert.Equal(EpochChange.None, _log.Step(Open()));
    }
}
