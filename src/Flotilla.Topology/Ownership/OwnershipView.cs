using Flotilla.Topology.Descriptors;
using Flotilla.Topology.Gossip;

namespace Flotilla.Topology.Ownership;

/// <summary>
/// Slots that two shards claim under the same epoch. The logs never allow this, so an old disk was restored, or there is a bug.
/// </summary>
/// <param name="Owner">The shard that the view uses as the owner: the one with the lower number and group.</param>
/// <param name="Other">The other shard.</param>
/// <param name="Slots">The slots that both claim.</param>
public sealed record SlotConflict(ShardKey Owner, ShardKey Other, SlotSet Slots);

/// <summary>
/// The routing table that a process derives from gossip. For each slot it tells the shard that owns it now, and the shard that should own
/// it according to the consistent-hash ring. Each shard <i>claims</i> the slots that it publishes as its own. A slot's <i>epoch</i> counts
/// its changes of owner, so of two claims to a slot, the one with the higher epoch is the later.
/// <para>The view may be outdated. That is safe, because a shard rejects requests for slots that it does not own. Immutable and
/// thread-safe.</para>
/// </summary>
public sealed class OwnershipView
{
    private readonly Claims _claims;
    private readonly Dictionary<ShardKey, ShardDescriptor> _byKey;
    private readonly Dictionary<ShardId, ShardDescriptor> _onRing;

    private OwnershipView(GossipTable table, OwnershipView? previous)
    {
        Table = table;
        Shards = [.. table.Shards.Select(s => s.Descriptor)];
        _byKey = Shards.ToDictionary(d => d.Key);
        IsRecovering = Shards.Any(static d => d.IsRecovering);

        // If two active Raft groups have the same shard number by mistake, the one with the lower group id is on the ring. Neither takes
        // part in moves, but all nodes must still calculate the same ring.
        _onRing = [];
        foreach (var shard in Shards.Where(d => d.State == ShardState.Active))
        {
            _onRing.TryAdd(shard.Shard, shard);
        }

        ShardId[] active = [.. _onRing.Keys.Order()];

        // The ring's version must never fall. So the highest version of any shard counts, even that of a retired shard.
        var highestVersion = Shards.Select(static d => d.RingVersion).DefaultIfEmpty(Ring.First).Max();
        var version = Math.Clamp(highestVersion, Ring.First, Ring.Newest);

        // The ring and the claims are expensive to calculate, so they are taken from the previous view if their inputs are unchanged.
        var isSameRing = previous is not null && previous.Ring.Version == version && previous.Ring.Shards.SequenceEqual(active);
        Ring = isSameRing ? previous!.Ring : new Ring(active, version);
        _claims = previous is not null && previous._claims.AreOf(Shards) ? previous._claims : new Claims(Shards);
    }

    /// <summary>The gossip table of this view.</summary>
    public GossipTable Table { get; }

    /// <summary>All shards, ordered by number and group, including retired ones.</summary>
    public IReadOnlyList<ShardDescriptor> Shards { get; }

    /// <summary>The ring of the active shards, in the highest version that any shard names.</summary>
    public Ring Ring { get; }

    /// <summary>Slots that two shards claim. Normally empty.</summary>
    public IReadOnlyList<SlotConflict> Conflicts => _claims.Conflicts;

    /// <summary>Shard numbers that belong to two groups. Normally empty.</summary>
    public IReadOnlyList<ShardId> Doubled => Table.Doubled;

    /// <summary>Slots without a known owner: their shard is not known yet, or they are being moved.</summary>
    public SlotSet Unowned => _claims.Unowned;

    /// <summary>Whether any shard waits for the repair of slots after a recovery.</summary>
    public bool IsRecovering { get; }

    /// <summary>Creates the view of a table.</summary>
    /// <param name="table">The table.</param>
    /// <param name="previous">An earlier view, from which unchanged parts are reused; null if there is none.</param>
    public static OwnershipView Of(GossipTable table, OwnershipView? previous = null)
    {
        ArgumentNullException.ThrowIfNull(table);
        return new OwnershipView(table, previous);
    }

    /// <summary>The owner of a slot: of all shards that claim it, the one with the highest slot epoch. Null if there is none.</summary>
    public ShardDescriptor? OwnerOf(Slot slot)
    {
        var index = _claims.IndexOf(slot);
        return index >= 0 ? Shards[index] : null;
    }

    /// <summary>The slots that a shard of this view owns.</summary>
    /// <param name="shard">One of <see cref="Shards"/>.</param>
    public SlotSet OwnedBy(ShardDescriptor shard)
    {
        ArgumentNullException.ThrowIfNull(shard);
        var claimed = shard.Slots.Slots;
        var contended = _claims.Contended.Intersect(claimed);
        if (contended.IsEmpty)
        {
            return claimed;
        }

        var lostToOthers = contended.Slots().Where(slot => !ReferenceEquals(OwnerOf(slot), shard));
        return claimed.Except(SlotSet.Of(lostToOthers));
    }

    /// <summary>
    /// The slots that a shard claims, but that another shard owns under a higher epoch. The shard does not know that they have moved,
    /// either because it was recovered from a survivor that was behind, or because it is only now learning of the move.
    /// </summary>
    /// <param name="claimed">The slots that the shard owns according to its log.</param>
    public SlotSet Overruled(SlotEpochs claimed)
    {
        ArgumentNullException.ThrowIfNull(claimed);
        if (_claims.Contended.IsEmpty)
        {
            return SlotSet.Empty;
        }

        var outdatedClaims = claimed.Entries().Where(claim => EpochOf(claim.Slot) > claim.Epoch);
        return SlotSet.Of(outdatedClaims.Select(static claim => claim.Slot));
    }

    /// <summary>The epoch of a slot's owner; none if the slot has no owner.</summary>
    public SlotEpoch EpochOf(Slot slot) => OwnerOf(slot)?.Slots[slot] ?? SlotEpoch.None;

    /// <summary>A shard, or null.</summary>
    public ShardDescriptor? Find(ShardKey key) => _byKey.GetValueOrDefault(key);

    /// <summary>
    /// The slots that the ring assigns to a shard, but that the shard does not own yet. Other shards send these slots only after the shard
    /// has published the digest of this ring. So a shard that expects no slots need not publish anything after a change of the ring.
    /// </summary>
    /// <param name="shard">The shard.</param>
    /// <param name="owned">The slots that the shard owns according to its log.</param>
    public SlotSet ExpectedBy(ShardKey shard, SlotSet owned)
    {
        ArgumentNullException.ThrowIfNull(owned);
        return _onRing.TryGetValue(shard.Shard, out var onRing) && onRing.Key == shard
            ? Ring.SlotsOf(shard.Shard).Except(owned)
            : SlotSet.Empty;
    }
}
