using System.Runtime.InteropServices;
using Flotilla.Topology;

namespace Flotilla.Shards;

/// <summary>The number of records in each slot. So a shard can count its own records while it also has those of a move.</summary>
internal sealed class SlotCounts
{
    private readonly Dictionary<ushort, long> _counts = [];

    public void Add(Slot slot, long records)
    {
        if (records != 0 && (CollectionsMarshal.GetValueRefOrAddDefault(_counts, slot.Value, out _) += records) == 0)
        {
            _counts.Remove(slot.Value);
        }
    }

    public long Of(SlotSet slots) => _counts.Sum(count => slots.Contains(new Slot(count.Key)) ? count.Value : 0);

    /// <summary>A copy of the slots that have records, in any order.</summary>
    public KeyValuePair<ushort, long>[] ToArray() => [.. _counts];
}
