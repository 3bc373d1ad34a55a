using Flotilla.Topology;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Shards.Drivers.Recovery;

/// <summary>Slots whose best copy is the same one.</summary>
/// <param name="Holder">The shard with the copy.</param>
/// <param name="Kind">The kind of the copy.</param>
/// <param name="Slots">The slots, with the epochs of the copy.</param>
public sealed record ChosenCopy(SlotHoldings Holder, CopyKind Kind, SlotEpochs Slots);

/// <summary>Chooses the copy with which each slot continues after a recovery. A pure function, so all shards choose alike.</summary>
public static class NewestCopies
{
    /// <summary>
    /// Chooses the complete copy with the highest epoch, or else the incomplete one with the highest epoch and the most bytes. A slot
    /// without any copy starts empty, at the shard that the ring assigns it to.
    /// </summary>
    /// <param name="shards">The shards, one entry for each. Between equal copies, the first shard wins.</param>
    /// <param name="ring">The ring.</param>
    public static IReadOnlyList<ChosenCopy> Of(IReadOnlyList<SlotHoldings> shards, Ring ring)
    {
        ArgumentNullException.ThrowIfNull(shards);
        ArgumentNullException.ThrowIfNull(ring);
        var copies = shards.SelectMany(static shard => shard.Copies, static (shard, copy) => (Shard: shard, Copy: copy))
            .Where(static held => held.Copy.IsComplete || held.Copy.BytesPerSlot > 0)
            .ToArray();
        var bestOfSlot = new int?[Slot.Count];
        for (var i = 0; i < copies.Length; i++)
        {
            foreach (var slot in copies[i].Copy.Slots.Slots.Slots())
            {
                if (bestOfSlot[slot.Value] is not { } best || RankOf(copies[i].Copy, slot).CompareTo(RankOf(copies[best].Copy, slot)) > 0)
                {
                    bestOfSlot[slot.Value] = i;
                }
            }
        }

        var chosen = new List<ChosenCopy>();
        foreach (var slots in SlotSet.All.Slots().GroupBy(slot => bestOfSlot[slot.Value]))
        {
            if (slots.Key is { } best)
            {
                var (holder, copy) = copies[best];
                chosen.Add(new ChosenCopy(holder, copy.Kind, copy.Slots.Only(SlotSet.Of(slots))));
            }
            else
            {
                chosen.AddRange(EmptyCopies(slots, shards, ring));
            }
        }

        return chosen;
    }

    // Ranks compare field by field, and true is higher.
    private static (bool IsComplete, SlotEpoch Epoch, bool IsOwned, long Bytes) RankOf(SlotCopy copy, Slot slot) =>
        (copy.IsComplete, copy.Slots[slot], copy.Kind == CopyKind.Owned, copy.BytesPerSlot);

    // If the ring's shard is not among the shards, another one takes the slot, and an ordinary move corrects that later.
    private static IEnumerable<ChosenCopy> EmptyCopies(IEnumerable<Slot> slots, IReadOnlyList<SlotHoldings> shards, Ring ring)
    {
        var living = shards.Where(static shard => shard.State != ShardState.Retired).ToList();
        if (living.Count == 0)
        {
            return [];
        }

        return slots.GroupBy(slot => ring.Shards.Count > 0 ? ring.Owner(slot) : default).Select(desired => new ChosenCopy(
            living.Find(shard => shard.Key.Shard == desired.Key) ?? living[0],
            CopyKind.Empty,
            SlotEpochs.Of(SlotSet.Of(desired), SlotEpoch.First)));
    }
}
