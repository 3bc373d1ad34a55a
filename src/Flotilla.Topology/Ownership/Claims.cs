using Flotilla.Topology.Descriptors;

namespace Flotilla.Topology.Ownership;

/// <summary>
/// The owner of each slot, calculated from the claims of all shards. Separate from the view, because most changes concern leaders
/// and members, and no claims. Immutable and thread-safe.
/// </summary>
internal sealed class Claims
{
    private readonly (ShardKey Shard, SlotEpochs Slots)[] _claims;
    private readonly ushort[] _owners = new ushort[Slot.Count]; // For each slot the owner's index in _claims plus 1; 0 for none.

    /// <summary>The claims of these shards.</summary>
    /// <param name="shards">The shards, in order. Of two equal claims, the one with the lower key wins on every node.</param>
    public Claims(IReadOnlyList<ShardDescriptor> shards)
    {
        _claims = [.. shards.Select(static shard => (shard.Key, shard.Slots))];
        var (areEqual, owned) = (false, SlotSet.Empty);
        for (var index = 0; index < _claims.Length; index++)
        {
            var (claimed, claimant) = (_claims[index].Slots, checked((ushort)(index + 1)));
            foreach (var range in claimed.Slots.Except(owned).Ranges())
            {
                _owners.AsSpan(range.First.Value, range.Count).Fill(claimant);
            }

            var contended = claimed.Slots.Intersect(owned);
            foreach (var slot in contended.Slots())
            {
                var other = _claims[IndexOf(slot)].Slots[slot];
                areEqual |= claimed[slot] == other;
                _owners[slot.Value] = claimed[slot] > other ? claimant : _owners[slot.Value];
            }

            (owned, Contended) = (owned.Union(claimed.Slots), Contended.Union(contended));
        }

        Unowned = SlotSet.All.Except(owned);
        Conflicts = areEqual ? FindConflicts() : [];
    }

    /// <summary>The slots that several shards claim.</summary>
    public SlotSet Contended { get; } = SlotSet.Empty;

    /// <summary>The slots that no shard claims.</summary>
    public SlotSet Unowned { get; }

    /// <summary>The slots that two shards claim under the same epoch.</summary>
    public IReadOnlyList<SlotConflict> Conflicts { get; }

    /// <summary>The owner's index among the shards; negative if the slot has no owner.</summary>
    public int IndexOf(Slot slot) => _owners[slot.Value] - 1;

    /// <summary>Whether these shards have the same claims.</summary>
    public bool AreOf(IReadOnlyList<ShardDescriptor> shards)
    {
        if (shards.Count != _claims.Length)
        {
            return false;
        }

        for (var index = 0; index < _claims.Length; index++)
        {
            if (shards[index].Key != _claims[index].Shard || !shards[index].Slots.Equals(_claims[index].Slots))
            {
                return false;
            }
        }

        return true;
    }

    private SlotConflict[] FindConflicts()
    {
        var both = new SortedDictionary<(int Owner, int Other), List<Slot>>();
        for (var index = 0; index < _claims.Length; index++)
        {
            foreach (var (slot, epoch) in _claims[index].Slots.Entries())
            {
                var pair = (IndexOf(slot), index);
                if (pair.Item1 != index && epoch == _claims[pair.Item1].Slots[slot])
                {
                    if (!both.TryGetValue(pair, out var slots))
                    {
                        both[pair] = slots = [];
                    }

                    slots.Add(slot);
                }
            }
        }

        return
        [
            .. both.Select(pair =>
                new SlotConflict(_claims[pair.Key.Owner].Shard, _claims[pair.Key.Other].Shard, SlotSet.Of(pair.Value)))
        ];
    }
}
