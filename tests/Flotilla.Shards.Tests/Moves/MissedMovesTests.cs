using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Raft.Membership;
using Flotilla.Shards.Apply;
using Flotilla.Shards.Drivers.Moves;
using Flotilla.Shards.Hosting.Moves;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using Flotilla.Topology.Gossip;
using Flotilla.Topology.Ownership;
using static Flotilla.Shards.Tests.Harness.Words;

namespace Flotilla.Shards.Tests.Moves;

/// <summary>A shard is recovered from a survivor whose log ends after the Freeze of a move, or before it.</summary>
public sealed class MissedMovesTests
{
    private const long NowMs = 1_797_897_600_000;
    private static readonly Slot A = Slot.Of("{a}"u8);
    private static readonly Slot Other = Slot.Of("{b}"u8);
    private static readonly Term Recovered = new((ulong)NowMs << 10);

    private readonly Shard _source = new(1, new MoveOptions(), [A, Other]);
    private readonly Shard _target = new(2, new MoveOptions(), []);
    private StateMachine _survivor;

    public MissedMovesTests()
    {
        Do(_source, Command.Put(B("{a}x"), B("old")));
        _survivor = _source.Copy();
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void It_gives_up_slots_that_have_left(bool isFrozen)
    {
        MoveAway(isFrozen);
        Recover();
        Assert.Equal(ResultCode.Ok, Do(_target, Command.Put(B("{a}x"), B("new"))));
        foreach (var step in MissedMoves.Yield(_survivor.Ownership, View(), SlotSet.Empty))
        {
            Apply(step);
        }

        Drive();
        Assert.Equal([Other], _survivor.Ownership.Slots.Slots.Slots());
        Assert.True(_survivor.Ownership is { IsSettled: true, Frozen.IsEmpty: true, Leaving.IsEmpty: true });
        Assert.Equal(ResultCode.NotOwner, _survivor.Get(B("{a}x")).Code);
        var left = _survivor.Ownership.DepartureOf(A)!;
        Assert.Equal((_target.Id, new SlotEpoch(2)), (left.Shard, left.Epoch));
        Assert.Empty(MissedMoves.Yield(_survivor.Ownership, View(), SlotSet.Empty));
    }

    [Fact]
    public void It_serves_slots_again_whose_move_was_given_up()
    {
        // The target knows nothing of the move any more, and nobody else has the slots.
        Begin();
        Pair.Run(_source, _target, each: KeepFrozen);
        var unaware = new Shard(2, new MoveOptions(), []);
        unaware.Propose(ShardLogCodec.Encode(NowMs, new ShardLogEntry.Settle(_source.Group, _source.Machine.LastApplied)));
        unaware.Commit();
        Recover();
        var moves = Drive(unaware);
        Assert.Equal(TargetState.Over, Assert.Single(moves).TargetSays);
        var alone = OwnershipView.Of(GossipTable.Empty.Merge([Claim(_source, _survivor), Claim(unaware, unaware.Machine)], out _));
        Assert.Empty(MissedMoves.Unfreeze(_survivor.Ownership, alone, moves, isCurrent: static _ => false));
        Apply(Assert.Single(MissedMoves.Unfreeze(_survivor.Ownership, alone, moves, isCurrent: static _ => true)));
        Drive(unaware);
        Assert.Equal("old", Text(_survivor.Get(B("{a}x")).Value));
        Assert.True(_survivor.Ownership.IsSettled);
    }

    [Fact]
    public void Sessions_from_before_do_not_serve_a_slot_that_returns()
    {
        var session = new SessionId(new LogIndex(1), 0);
        MoveAway(isFrozen: false);
        Recover();
        Apply(Assert.Single(MissedMoves.Yield(_survivor.Ownership, View(), SlotSet.Empty)));
        Assert.True(session.Index <= _survivor.Ownership.DepartureOf(A)!.FrozenAt);
    }

    private void MoveAway(bool isFrozen)
    {
        Begin();
        Pair.Run(_source, _target, each: isFrozen ? KeepFrozen : static () => { });
        Assert.True(_source.Machine.Ownership.IsSettled && _target.Machine.Ownership.IsSettled);
    }

    private void Begin()
    {
        _source.Propose(ShardLogCodec.Encode(
            NowMs, new ShardLogEntry.Begin(_source.Group, _target.Id, _target.Group, SlotEpochs.Of(SlotSet.Of([A]), SlotEpoch.First))));
        _source.Commit();
    }

    private void KeepFrozen()
    {
        if (_survivor.Ownership.Frozen.IsEmpty && !_source.Machine.Ownership.Frozen.IsEmpty)
        {
            _survivor = _source.Copy();
        }
    }

    private void Recover() => new EntryRun(_survivor).Begin(
        new Entry(
            _survivor.LastApplied.Next, Recovered, EntryKind.Configuration,
            ConfigurationCodec.Encode(Configuration.Genesis([new NodeId("n1")], ReplayRule.Recovery)
                .Recovering(new NodeId("n1"), _survivor.LastApplied))),
        null);

    private void Apply(ShardLogEntry step) => new EntryRun(_survivor).Begin(
        new Entry(_survivor.LastApplied.Next, Recovered, EntryKind.Command, ShardLogCodec.Encode(NowMs, step)), null);

    private static ResultCode Do(Shard shard, Command command)
    {
        shard.Propose(CommandCodec.Encode(NowMs, [command]));
        shard.Commit();
        return shard.Machine.Get(command.Key).Code;
    }

    private OwnershipView View() => OwnershipView.Of(
        GossipTable.Empty.Merge([Claim(_source, _survivor), Claim(_target, _target.Machine)], out _));

    private static ShardItem Claim(Shard shard, StateMachine machine) => ShardItem.Of(new ShardDescriptor
    {
        Key = new ShardKey(shard.Id, shard.Group.Value),
        Version = new DescriptorVersion(1, 1),
        State = ShardState.Active,
        Slots = machine.Ownership.Slots,
    });

    /// <summary>The leaders of both shards drive their moves for 20 s. Returns what the survivor's sees of its moves.</summary>
    private IReadOnlyList<MoveStatus> Drive(Shard? other = null)
    {
        var target = other ?? _target;
        var driver = new MoveDriver(new MoveOptions(), _source.Id, _source.Group, Recovered);
        var now = new Instant(9_000_000);
        for (var i = 0; i < 2000; i++, now = now.PlusMs(10))
        {
            var output = new MoveOutput();
            driver.Step(_survivor, now, 1 << 20, output);
            output.Messages.ForEach(message => target.Driver!.Receive(message.Message));
            output.Steps.ForEach(Apply);
            output = new MoveOutput();
            target.Driver!.Step(target.Machine, now, 1 << 20, output);
            output.Messages.ForEach(message => driver.Receive(message.Message));
            output.Steps.ForEach(step => target.Propose(ShardLogCodec.Encode(NowMs, step)));
            while (target.Waiting > 0)
            {
                target.Commit();
            }
        }

        return driver.Progress(_survivor, now);
    }
}
