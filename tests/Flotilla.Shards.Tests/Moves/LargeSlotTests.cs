using Flotilla.Shards.Hosting.Moves;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State;
using Flotilla.Topology;
using static Flotilla.Shards.Tests.Harness.Words;

namespace Flotilla.Shards.Tests.Moves;

public sealed class LargeSlotTests
{
    private const int Records = 400;

    private static readonly Slot Large = Slot.Of("{redis:1}"u8);
    private static readonly MoveOptions Options = new() { LargeSlotBytes = 1000, ChunkBytes = 500, PurgeVisits = 20 };

    [Fact]
    public void After_a_new_leader_without_a_bookmark_the_target_drops_a_large_slot_in_steps()
    {
        var (source, target) = Begin(Options);
        var (term, staged) = (source.Term, 0L);
        Pair.Run(source, target, each: () =>
        {
            Assert.True(staged - target.Machine.Records.Count <= Options.PurgeVisits);
            staged = target.Machine.Records.Count;
            if (staged > Records / 4 && source.Term == term)
            {
                source.Depose(committed: 0);
                source.Elect();
            }
        });
        Assert.Equal((Records, 0), (source.Machine.Records.Count, target.Machine.Records.Count));

        Begin(source, target);
        Pair.Run(source, target);
        Assert.Equal((0, Records), (source.Machine.Records.Count, target.Machine.Records.Count));
        Assert.Equal(Records, target.Copy().Store.Counts.Databases.KeysOf("{redis:1}"u8));
    }

    [Fact]
    public void Moves_and_purges_of_other_slots_jump_over_a_database()
    {
        string[] others = ["a", "{redis:1|", "{redis:1~", "{redis:2}a", "{z}"];
        var (slots, options) = (SlotSet.Of(others.Select(static key => Slot.Of(B(key)))), Options with { VisitsPerStep = 20 });
        var (source, target) = (new Shard(1, options, [Large, .. slots.Slots()]), new Shard(2, options, []));
        Fill(source, others);
        Begin(source, target, slots);
        var (purges, visited) = (0, 0L);
        source.Applied = (step, _) => purges += step is ShardLogEntry.Purge ? 1 : 0;
        Pair.Run(source, target, each: () =>
            visited = Math.Max(visited, source.Driver!.Progress(source.Machine, default).Sum(static move => move.Visited)));
        Assert.Equal((Records, others.Length), (source.Machine.Records.Count, target.Machine.Records.Count));
        Assert.Equal((2, 23), (purges, visited));
    }

    private static void Fill(Shard shard, params string[] others)
    {
        var keys = Enumerable.Range(0, Records).Select(static i => $"{{redis:1}}{i}").Concat(others);
        shard.Propose(CommandCodec.Encode(1000, [.. keys.Select(static key => Command.Put(B(key), B("v")))]));
        shard.Commit();
    }

    private static (Shard Source, Shard Target) Begin(MoveOptions options)
    {
        var (source, target) = (new Shard(1, options, [Large]), new Shard(2, options, []));
        Fill(source);
        Begin(source, target);
        return (source, target);
    }

    private static void Begin(Shard source, Shard target, SlotSet? slots = null)
    {
        var moving = source.Machine.Ownership.Slots.Only(slots ?? SlotSet.All);
        source.Propose(ShardLogCodec.Encode(1000, new ShardLogEntry.Begin(source.Group, target.Id, target.Group, moving)));
        source.Commit();
    }
}
