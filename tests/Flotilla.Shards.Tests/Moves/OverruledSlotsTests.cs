using Flotilla.Raft;
using Flotilla.Shards.Drivers.Moves;
using Flotilla.Shards.Hosting.Moves;
using Flotilla.Shards.State;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using Flotilla.Topology.Gossip;
using Flotilla.Topology.Ownership;

namespace Flotilla.Shards.Tests.Moves;

/// <summary>
/// Shard 1 was recovered from a survivor that missed how half of its slots moved to shard 5. If it gave them to the new shard 3 too, that
/// would have old records under the same epoch as shard 5, and the lower number would win.
/// </summary>
public sealed class OverruledSlotsTests
{
    private static readonly SlotSet Half = SlotSet.Of([SlotRange.Of(0, 8191)]);

    [Fact]
    public void A_shard_gives_no_slots_away_that_another_one_has_under_a_higher_epoch()
    {
        var behind = new Shard(1, new MoveOptions(), [.. SlotSet.All.Slots()]);
        var self = new ShardKey(behind.Id, behind.Group.Value);
        var view = OwnershipView.Of(GossipTable.Empty.Merge(
            [
                Claim(self, behind.Machine.Ownership.Slots),
                Claim(new ShardKey(new ShardId(3), 3), SlotEpochs.Empty),
                Claim(new ShardKey(new ShardId(5), 5), SlotEpochs.Of(Half, new SlotEpoch(2))),
            ],
            out _));
        var steps = ShardLife.Next(
            behind.Machine.Ownership, self, view, hasReplicas: true, static shard => new GroupId((ulong)shard.Value),
            new MoveLimits(SlotsPerMove: Slot.Count));
        Assert.Equal([3, 5], steps.Cast<ShardLogEntry.Begin>().Select(static begin => begin.TargetShard.Value));
        Assert.All(steps.Cast<ShardLogEntry.Begin>(), static begin => Assert.False(begin.Slots.Slots.Overlaps(Half)));
    }

    private static ShardItem Claim(ShardKey shard, SlotEpochs slots) => ShardItem.Of(new ShardDescriptor
    {
        Key = shard,
        Version = new DescriptorVersion(1, 1),
        State = ShardState.Active,
        Slots = slots,
    });
}
