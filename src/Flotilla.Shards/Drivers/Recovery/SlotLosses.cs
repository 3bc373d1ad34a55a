using Flotilla.Shards.State.Moves;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using Flotilla.Topology.Ownership;

namespace Flotilla.Shards.Drivers.Recovery;

/// <summary>Tells an operator which slots lose what, if all shards without a leader are recovered.</summary>
public static class SlotLosses
{
    /// <summary>A shard has about 100 ranges of slots. With the first ring it has thousands, which nobody would read.</summary>
    private const int MaxRanges = 120;

    /// <summary>A sentence for each group of slots with the same fate. Slots that lose nothing are left out.</summary>
    /// <param name="repair">The plan.</param>
    /// <param name="view">What the shards have published.</param>
    /// <param name="discarded">The shard without a replica that the operator gives up; null for none.</param>
    public static IReadOnlyList<string> Of(SlotRepair repair, OwnershipView view, ShardKey? discarded)
    {
        ArgumentNullException.ThrowIfNull(repair);
        ArgumentNullException.ThrowIfNull(view);
        var fates = new List<(string Fate, SlotSet Slots)>();
        var decided = SlotSet.All;
        foreach (var silent in repair.Leaderless.Where(shard => shard.Source == HoldingsSource.Gossip && shard.Key != discarded))
        {
            var owned = view.OwnedBy(view.Find(silent.Key)!);
            fates.Add(($"stay unavailable, because no replica of shard {silent.Key.Shard} answers", owned));
            decided = decided.Except(owned);
        }

        fates.AddRange(repair.Copies.Select(copy => (FateOf(copy), SlotsThatLose(copy, repair).Intersect(decided))));
        return
        [
            .. fates.Where(static fate => !fate.Slots.IsEmpty)
                .GroupBy(static fate => fate.Fate, static fate => fate.Slots, StringComparer.Ordinal)
                .Select(static same => Sentence(same.Aggregate(static (all, more) => all.Union(more)), same.Key)),
        ];
    }

    /// <summary>A sentence such as "3 slots have no owner: 5-6, 9."</summary>
    /// <param name="slots">The slots.</param>
    /// <param name="fate">The verb and the rest, in the plural.</param>
    public static string Sentence(SlotSet slots, string fate)
    {
        ArgumentNullException.ThrowIfNull(slots);
        var ranges = slots.Ranges();
        var more = ranges.Count > MaxRanges ? $" and {ranges.Count - MaxRanges} more ranges" : "";
        return $"{slots.Count} of {Slot.Count} slots {fate}: {string.Join(", ", ranges.Take(MaxRanges))}{more}.";
    }

    private static string FateOf(ChosenCopy copy) => copy switch
    {
        { Kind: CopyKind.Empty } => "have no surviving copy, and lose all their records",
        { Kind: CopyKind.Staged or CopyKind.Remains } =>
            $"have only an incomplete copy in shard {copy.Holder.Key.Shard}, and lose the other records and all large Redis collections",
        { Kind: CopyKind.Owned, Holder.Source: not HoldingsSource.Leader } =>
            $"continue from the survivor of shard {copy.Holder.Key.Shard}, and lose the writes that it has not received",
        _ => $"return to shard {copy.Holder.Key.Shard}, and lose the writes since they left it",
    };

    // A shard with a leader loses nothing of its own slots, except of those that it has frozen for a target without a leader.
    private static SlotSet SlotsThatLose(ChosenCopy copy, SlotRepair repair)
    {
        if (copy is not { Kind: CopyKind.Owned, Holder.Source: HoldingsSource.Leader })
        {
            return copy.Slots.Slots;
        }

        return copy.Holder.Outgoing
            .Where(move => move.Phase == OutgoingPhase.Frozen && repair.Leaderless.Any(target => target.Group == move.Target))
            .Aggregate(SlotSet.Empty, static (slots, move) => slots.Union(move.Slots.Slots))
            .Intersect(copy.Slots.Slots);
    }
}
