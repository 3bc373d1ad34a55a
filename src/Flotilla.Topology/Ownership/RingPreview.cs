namespace Flotilla.Topology.Ownership;

/// <summary>The input of a <see cref="RingPreview"/> for one shard: what the shard holds now.</summary>
/// <param name="Shard">Its number.</param>
/// <param name="Slots">The slots that it owns.</param>
/// <param name="IsActive">Whether it is on the ring, so neither joining nor leaving.</param>
public sealed record RingShare(ShardId Shard, SlotSet Slots, bool IsActive = true)
{
    /// <summary>The approximate number of its records.</summary>
    public long Records { get; init; }

    /// <summary>The approximate size of its records in bytes.</summary>
    public long Bytes { get; init; }
}

/// <summary>A planned change of the ring. A closed union.</summary>
public closed record RingEdit
{
    /// <summary>No change: shows what still has to move.</summary>
    public sealed record None : RingEdit;

    /// <summary>Another version of the ring.</summary>
    public sealed record Upgrade(int Version) : RingEdit;

    /// <summary>Another shard joins.</summary>
    public sealed record Add(ShardId Shard) : RingEdit;

    /// <summary>A shard leaves.</summary>
    public sealed record Remove(ShardId Shard) : RingEdit;
}

/// <summary>The slots that would move to and from a shard. Records and bytes are estimated in proportion to the slots.</summary>
/// <param name="Shard">The shard.</param>
/// <param name="Slots">The number of slots that it would own.</param>
/// <param name="In">What would move to it.</param>
/// <param name="Out">What would move from it.</param>
public sealed record ShardFlow(ShardId Shard, int Slots, Flow In, Flow Out);

/// <summary>A number of slots, with approximate numbers of records and bytes.</summary>
public readonly record struct Flow(int Slots, long Records, long Bytes)
{
    /// <summary>The sum of both.</summary>
    public static Flow operator +(Flow a, Flow b) => new(a.Slots + b.Slots, a.Records + b.Records, a.Bytes + b.Bytes);
}

/// <summary>
/// Shows an operator how many slots, records and bytes a planned change of the consistent-hash ring would move. Changes nothing.
/// </summary>
public static class RingPreview
{
    /// <summary>What would move, for each shard.</summary>
    /// <param name="shards">All shards that own slots or are on the ring.</param>
    /// <param name="version">The current version of the ring.</param>
    /// <param name="edit">The change.</param>
    /// <exception cref="ArgumentException">The change is invalid, for example because the shard already exists.</exception>
    public static IReadOnlyList<ShardFlow> Of(IReadOnlyList<RingShare> shards, int version, RingEdit edit)
    {
        ArgumentNullException.ThrowIfNull(shards);
        ArgumentNullException.ThrowIfNull(edit);
        var active = shards.Where(static share => share.IsActive).Select(static share => share.Shard);
        var activeAfterEdit = edit switch
        {
            RingEdit.Add add => active.Append(add.Shard),
            RingEdit.Remove remove => active.Where(shard => shard != remove.Shard),
            RingEdit.Upgrade or RingEdit.None => active,
        };
        var versionAfterEdit = edit is RingEdit.Upgrade upgrade ? upgrade.Version : version;
        var ring = new Ring([.. activeAfterEdit], versionAfterEdit);
        if (ring.Shards.Count == 0)
        {
            return [.. shards.Select(static share => new ShardFlow(share.Shard, share.Slots.Count, default, default))];
        }

        var incoming = ring.Shards.ToDictionary(static shard => shard, static _ => default(Flow));
        var outgoing = shards.ToDictionary(static share => share.Shard, static _ => default(Flow));
        foreach (var source in shards)
        {
            var slotsByNewOwner = source.Slots.Slots().CountBy(ring.Owner);
            foreach (var (target, slots) in slotsByNewOwner.Where(owner => owner.Key != source.Shard))
            {
                var flow = new Flow(slots, EstimateInSlots(source.Records, slots, source), EstimateInSlots(source.Bytes, slots, source));
                incoming[target] += flow;
                outgoing[source.Shard] += flow;
            }
        }

        var allShards = incoming.Keys.Union(outgoing.Keys).Order();
        return [.. allShards.Select(shard =>
            new ShardFlow(shard, ring.SlotsOf(shard).Count, incoming.GetValueOrDefault(shard), outgoing.GetValueOrDefault(shard)))];
    }

    /// <summary>The fraction of a shard's records or bytes that lies in so many of its slots, if all slots hold the same amount.</summary>
    private static long EstimateInSlots(long amount, int slots, RingShare shard) =>
        slots == 0 ? 0 : (long)((Int128)amount * slots / shard.Slots.Count);
}
