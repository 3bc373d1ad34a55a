using Flotilla.Raft;
using Flotilla.Shards.Drivers.Moves;
using Flotilla.Shards.Hosting.Moves;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Moves;
using Flotilla.Topology;
using static Flotilla.Shards.Tests.Harness.Words;

namespace Flotilla.Shards.Tests.Moves;

/// <summary>A large shard has one slot to purge while two others are moving. It purges all together, unless somebody waits.</summary>
[Trait("Hazard", "44")]
public sealed class LatePurgeTests
{
    private static readonly Slot Gone = Slot.Of("{a}"u8);
    private static readonly Slot[] Leaving = [Slot.Of("{b}"u8), Slot.Of("{c}"u8)];
    private static readonly ShardId Other = new(2);
    private static readonly GroupId OtherGroup = new(102);

    private readonly Shard _shard = new(1, new MoveOptions(), [Gone, .. Leaving]);
    private readonly SlotEpochs _goneThere;

    public LatePurgeTests()
    {
        var value = new byte[1 << 20];
        for (var i = 0; i < new MoveOptions().LargeShardBytes / value.Length; i++)
        {
            Commit(CommandCodec.Encode(1000, [Command.Put(B($"{{b}}{i}"), value)]));
        }

        var owned = _shard.Machine.Ownership.Slots;
        _goneThere = owned.Only(SlotSet.Of([Gone])).Next();
        Take(new ShardLogEntry.Yield(Other, OtherGroup, _goneThere));
        Take(new ShardLogEntry.Begin(_shard.Group, Other, OtherGroup, owned.Only(SlotSet.Of(Leaving))));
    }

    [Fact]
    public void A_purge_waits_until_a_larger_move_has_ended()
    {
        Assert.False(ProposesPurge());
        Take(new ShardLogEntry.Cancel(_shard.Machine.Ownership.Outgoing.Single().Begin));
        Assert.True(ProposesPurge());
    }

    [Fact]
    public void A_purge_does_not_wait_if_its_space_is_needed()
    {
        _shard.Driver!.HasMemory = false;
        Assert.True(ProposesPurge());
    }

    [Fact]
    public void A_purge_does_not_wait_if_its_slot_is_offered_again()
    {
        var id = new MoveId(OtherGroup, new LogIndex(7));
        _shard.Driver!.Receive(new MoveMessage.Offer(id, Other, new MoveAttempt(new Term(1), 1), _goneThere, [_goneThere.Slots]));
        Assert.True(ProposesPurge());
    }

    private bool ProposesPurge()
    {
        var output = new MoveOutput();
        _shard.Driver!.Step(_shard.Machine, new Instant(1_000_000), allowance: 1 << 20, output);
        return output.Steps.Exists(static step => step is ShardLogEntry.Purge);
    }

    private void Take(ShardLogEntry step) => Commit(ShardLogCodec.Encode(1000, step));

    private void Commit(byte[] payload)
    {
        _shard.Propose(payload);
        _shard.Commit();
    }
}
