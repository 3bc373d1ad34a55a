using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards.Drivers.Moves;
using Flotilla.Shards.Hosting.Moves;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Moves;
using Flotilla.Topology;

namespace Flotilla.Shards.Tests.Moves;

/// <summary>Slots move to the shards that the ring names.</summary>
public sealed class MovePlanTests
{
    private static readonly MoveLimits Limits = new(Moves: 3, MovesPerTarget: 1, SlotsPerMove: 300);

    [Theory, Slow]
    [InlineData(1UL)]
    public void Shards_that_come_and_go_end_with_what_the_ring_gives_them(ulong seed)
    {
        var options = new MoveOptions { PurgeVisits = 1000 };
        var shards = Enumerable.Range(1, 4).Select(i => new Shard(i, options, i == 1 ? Harness.Words.AllSlots : [])).ToArray();
        var random = new SplitMix64(seed);
        foreach (var active in (int[][])[[1, 2], [1, 2, 3, 4], [2, 4], [3]])
        {
            var ring = new Ring([.. active.Select(i => new ShardId(i))]);
            var now = new Instant(1_000_000);
            var steps = 0;
            while (!shards.All(
                s => s.Machine.Ownership.Slots.Slots.Equals(Has(s, active) ? ring.SlotsOf(s.Id) : SlotSet.Empty)
                    && s.Machine.Ownership.IsSettled))
            {
                Assert.True(++steps < 20_000);
                now = now.PlusMs(1);
                foreach (var shard in shards)
                {
                    shard.Driver!.DesiredSlots = Has(shard, active) ? ring.SlotsOf(shard.Id) : SlotSet.Empty;
                    foreach (var step in MovePlan.Next(
                        shard.Machine.Ownership, shard.Id, shard.Group, ring, id => shards[id.Value - 1].Group, Limits))
                    {
                        shard.Propose(ShardLogCodec.Encode(1000, step));
                    }

                    var output = new MoveOutput();
                    shard.Driver!.Step(shard.Machine, now, 1 << 20, output);
                    output.Steps.ForEach(s => shard.Propose(ShardLogCodec.Encode(1000, s)));
                    output.Messages.ForEach(m =>
                    {
                        if (random.Chance(0.95))
                        {
                            shards[m.Shard.Value - 1].Driver!.Receive(m.Message);
                        }
                    });
                    while (shard.Waiting > 0)
                    {
                        shard.Commit();
                    }

                    Assert.InRange(
                        shard.Machine.Ownership.Outgoing.Count(m => m.Phase is OutgoingPhase.Copying or OutgoingPhase.Frozen),
                        0, Limits.Moves);
                }
            }
        }
    }

    [Fact]
    public void Nothing_moves_without_an_active_shard_nor_towards_one_that_does_not_answer()
    {
        var shard = new Shard(1, new MoveOptions(), Harness.Words.AllSlots);
        Assert.Empty(MovePlan.Next(shard.Machine.Ownership, shard.Id, shard.Group, new Ring([]), _ => new GroupId(9), Limits));
        var ring = new Ring([new ShardId(2)]);
        Assert.Empty(MovePlan.Next(shard.Machine.Ownership, shard.Id, shard.Group, ring, _ => null, Limits));
        Assert.IsType<ShardLogEntry.Begin>(Assert.Single(
            MovePlan.Next(shard.Machine.Ownership, shard.Id, shard.Group, ring, _ => new GroupId(9), Limits)));
    }

    [Fact]
    public void No_more_slots_move_at_a_time_than_their_target_has_memory_for()
    {
        var shard = new Shard(1, new MoveOptions(), Harness.Words.AllSlots);
        var ring = new Ring([new ShardId(2)]);
        int Moves(int fits) =>
            MovePlan.Next(shard.Machine.Ownership, shard.Id, shard.Group, ring, _ => new GroupId(9), Limits with { FreeSpace = _ => fits })
                .OfType<ShardLogEntry.Begin>().Sum(static begin => begin.Slots.Count);
        Assert.Equal((300, 299, 18, 0, 0), (Moves(1000), Moves(299), Moves(18), Moves(17), Moves(0)));
    }

    [Theory, InlineData(100_000, Slot.Count), InlineData(4000, 1000), InlineData(400, 300), InlineData(200, 200)]
    public void A_move_takes_more_slots_only_within_its_share_of_the_space(int space, int slots)
    {
        var shard = new Shard(1, new MoveOptions(), Harness.Words.AllSlots);
        var limits = Limits with { FreeSpace = _ => space, ShareForMore = 0.25 };
        var steps = MovePlan.Next(shard.Machine.Ownership, shard.Id, shard.Group, new Ring([new ShardId(2)]), _ => new GroupId(9), limits);
        Assert.Equal(slots, Assert.IsType<ShardLogEntry.Begin>(Assert.Single(steps)).Slots.Count);
    }

    [Fact]
    public void A_large_move_survives_one_more_shard_but_no_pause_and_no_loss_of_most_slots()
    {
        var shard = new Shard(1, new MoveOptions(), Harness.Words.AllSlots);
        var limits = Limits with { ShareForMore = 1 };
        Apply(shard, Plan(shards: 2, limits));
        Assert.Empty(Plan(shards: 3, limits).OfType<ShardLogEntry.Cancel>());
        Assert.Single(Plan(shards: 8, limits).OfType<ShardLogEntry.Cancel>());
        Assert.Single(Plan(shards: 2, limits with { Moves = 0 }).OfType<ShardLogEntry.Cancel>());

        IReadOnlyList<ShardLogEntry> Plan(int shards, MoveLimits within)
        {
            var ring = new Ring([.. Enumerable.Range(1, shards).Select(static number => new ShardId(number))]);
            return MovePlan.Next(shard.Machine.Ownership, shard.Id, shard.Group, ring, _ => new GroupId(9), within);
        }
    }

    [Theory, InlineData(999, false, 300), InlineData(1100, true, 101)]
    public void A_large_slot_moves_only_where_it_fits_and_holds_up_no_others(int space, bool moves, int slots)
    {
        var shard = new Shard(1, new MoveOptions(), Harness.Words.AllSlots);
        var limits = Limits with { FreeSpace = _ => space, BytesOf = static slot => slot.Value == 0 ? 1000 : 1 };
        var begin = Assert.IsType<ShardLogEntry.Begin>(Assert.Single(
            MovePlan.Next(shard.Machine.Ownership, shard.Id, shard.Group, new Ring([new ShardId(2)]), _ => new GroupId(9), limits)));
        Assert.Equal((moves, slots), (begin.Slots.Slots.Contains(new Slot(0)), begin.Slots.Count));
    }

    [Fact]
    public void A_move_that_the_ring_does_not_want_any_more_is_cancelled_and_its_target_gets_no_other_until_it_knows()
    {
        var shard = new Shard(1, new MoveOptions(), Harness.Words.AllSlots);
        var there = new GroupId(9);
        Apply(
            shard,
            MovePlan.Next(
                shard.Machine.Ownership, shard.Id, shard.Group, new Ring([new ShardId(2)]), _ => there, Limits));
        var home = new Ring([shard.Id]);
        var cancel = Assert.IsType<ShardLogEntry.Cancel>(Assert.Single(
            MovePlan.Next(shard.Machine.Ownership, shard.Id, shard.Group, home, _ => there, Limits)));
        Apply(shard, [cancel]);
        Assert.Empty(MovePlan.Next(
            shard.Machine.Ownership, shard.Id, shard.Group, new Ring([new ShardId(2)]), _ => there, Limits));
    }

    private static bool Has(Shard shard, int[] active) => active.Contains(shard.Id.Value);

    private static void Apply(Shard shard, IReadOnlyList<ShardLogEntry> steps)
    {
        foreach (var step in steps)
        {
            shard.Propose(ShardLogCodec.Encode(1000, step));
            shard.Commit();
        }
    }
}
