using Flotilla.Topology.Descriptors;

namespace Flotilla.Topology.Ownership;

/// <summary>
/// Calculates the owner of each slot. Each shard <i>claims</i> the slots that it publishes as its own. During a move, two shards may claim
/// the same slot. A slot's <i>epoch</i> counts its changes of owner, so of two claims to a slot, the one with the higher epoch is the
/// later. That claim wins.
/// <para>This is separate from <see cref="OwnershipView"/> so that it can be reused: most gossip changes leaders and members, but no
/// claims. Immutable and thread-safe.</para>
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
        var hasConflict = false;
        var owned = SlotSet.Empty; // The slots that the shards before the current one claim.
        for (var index = 0; index < _claims.Length; index++)
        {
            var claimed = _claims[index].Slots;
            var claimant = checked((ushort)(index + 1)); // This shard, as _owners stores it.

            // Slots that no earlier shard claims go to this shard. For the others, the higher epoch decides.
            foreach (var range in claimed.Slots.Except(owned).Ranges())
            {
                _owners.AsSpan(range.First.Value, range.Count).Fill(claimant);
            }

            var contended = claimed.Slots.Intersect(owned);
            foreach (var slot in contended.Slots())
            {
                var ownerEpoch = _claims[IndexOf(slot)].Slots[slot];
                hasConflict |= claimed[slot] == ownerEpoch;
                if (claimed[slot] > ownerEpoch)
                {
                    _owners[slot.Value] = claimant;
                }
            }

            owned = owned.Union(claimed.Slots);
            Contended = Contended.Union(contended);
        }

        Unowned = SlotSet.All.Except(owned);
        Conflicts = hasConflict ? FindConflicts() : [];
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
        var slotsByPair = new SortedDictionary<(int Owner, int Other), List<Slot>>();
        for (var index = 0; index < _claims.Length; index++)
        {
            foreach (var (slot, epoch) in _claims[index].Slots.Entries())
            {
                var owner = IndexOf(slot);
                if (owner != index && epoch == _claims[owner].Slots[slot])
                {
                    if (!slotsByPair.TryGetValue((owner, index), out var slots))
                    {
                        slots = [];
                        slotsByPair[(owner, index)] = slots;
                    }

                    slots.Add(slot);
                }
            }
        }

        return
        [
            .. slotsByPair.Select(pair =>
                new SlotConflict(_claims[pair.Key.Owner].Shard, _claims[pair.Key.Other].Shard, SlotSet.Of(pair.Value)))
        ];
    }
}
