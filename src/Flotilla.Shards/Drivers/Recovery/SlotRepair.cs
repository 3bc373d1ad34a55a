using Flotilla.Raft;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Moves;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using Flotilla.Topology.Ownership;

namespace Flotilla.Shards.Drivers.Recovery;

/// <summary>
/// Decides what each shard must log after a forced recovery, so that every slot has exactly one owner, which has the newest surviving copy.
/// It is a pure function of a <em>census</em>: the holdings of all shards at one moment. Each leader takes a census, proposes the steps for
/// its own shard, and repeats that until no shard is recovering. <see cref="RecoveryRules"/> says what the steps do.
/// </summary>
/// <remarks>
/// <list type="number">
/// <item><b>No copy is given up too early.</b> A shard claims, yields and forgets only when the census is <em>complete</em>: every shard
/// has a leader, so no shard can lose more entries in a further recovery. It yields only to a shard that already owns the slot.</item>
/// <item><b>At most one shard serves a slot.</b> A shard confirms a slot only if a census that shows its own claim shows no rival: no claim
/// under the same or a higher epoch, no newer complete copy, and no move that could still create one. Of two shards that claim a slot at
/// the same time, at least one therefore sees the other.</item>
/// <item><b>A shard that may return is not overruled.</b> A shard without a leader may have received any slot unseen, and may come back
/// with it. So with an incomplete census, slots are confirmed only if the operator has declared all absent nodes lost. All that is known of
/// such a shard then counts as a rival: its newest replica, its last descriptor, and if no replica answers, its part of the ring.</item>
/// <item><b>The repair ends.</b> No move begins while a shard is recovering, and each step removes the reason for it. A rolled-back shard
/// ends its recovery last, when no shard has another step.</item>
/// </list>
/// </remarks>
public sealed class SlotRepair
{
    private readonly OwnershipView _view;

    // The shards that take part, in order, each with its most reliable holdings.
    private readonly List<SlotHoldings> _shards;

    private readonly NodeId[] _mayReturn;

    /// <summary>Plans the repair.</summary>
    /// <param name="census">The holdings of the replicas that have answered, one for each shard: its leader's, or else the newest.</param>
    /// <param name="view">What the shards have published.</param>
    /// <param name="absent">The nodes that have not described all their replicas.</param>
    public SlotRepair(IEnumerable<SlotHoldings> census, OwnershipView view, IEnumerable<NodeId> absent)
    {
        ArgumentNullException.ThrowIfNull(view);
        _view = view;
        var answered = census.OrderBy(static shard => shard.Key).ToList();
        Copies = NewestCopies.Of(answered, view.Ring);

        // A retired shard without a leader matters only if its replica has the best copy of some slot.
        var needed = Copies.Where(static copy => copy.Kind != CopyKind.Empty).Select(static copy => copy.Holder.Key).ToHashSet();
        if (answered.RemoveAll(shard => shard.Source != HoldingsSource.Leader && IsRetired(shard) && !needed.Contains(shard.Key)) > 0)
        {
            Copies = NewestCopies.Of(answered, view.Ring);
        }

        var silent = view.Shards.Where(shard => shard.State != ShardState.Retired && !answered.Exists(one => one.Key == shard.Key));
        _shards = [.. answered, .. silent.Select(SlotHoldings.Of)];
        Leaderless = _shards.FindAll(static shard => shard.Source != HoldingsSource.Leader);
        _mayReturn = [.. absent.Except(_shards.Where(static shard => shard.IsRolledBack).SelectMany(static shard => shard.LostNodes))];
    }

    /// <summary>The copy with which each slot continues, if the shards without a leader are recovered from their newest replicas.</summary>
    public IReadOnlyList<ChosenCopy> Copies { get; }

    /// <summary>The shards that the repair waits for, until they have a leader or are discarded.</summary>
    public IReadOnlyList<SlotHoldings> Leaderless { get; }

    /// <summary>Whether a shard is rolled back. All leaders then continue the repair by themselves.</summary>
    public bool IsUnderWay => _shards.Exists(static shard => shard.IsRolledBack);

    /// <summary>The retired shards that must be recovered too, because their replicas have the best copy of some slots.</summary>
    public IEnumerable<SlotHoldings> ToRevive => Leaderless.Where(IsRetired);

    /// <summary>Whether the repair can go on without an operator.</summary>
    public bool HasWork => Working.Any();

    /// <summary>The shards that have a step to take.</summary>
    public IEnumerable<SlotHoldings> Working => ToRevive.Concat(_shards.Where(shard => StepsOf(shard.Key).Count > 0));

    /// <summary>The number of slots that their owners do not serve until the repair has confirmed them.</summary>
    public int UnconfirmedSlots => _shards.Sum(static shard => shard.Unconfirmed.Count);

    /// <summary>A sentence that says which shards the repair waits for; null if it waits for none.</summary>
    public string? Obstacle => Leaderless.Count == 0
        ? null
        : "The recovery is not finished until these shards have a leader, or are recovered too: "
            + $"{string.Join(", ", Leaderless.Select(static shard => shard.Key.Shard))}. Until then no slots move, "
            + $"and {UnconfirmedSlots} slots that may have moved to them are not served.";

    /// <summary>The steps that a shard's leader should propose, in order, if its holdings are still those of the census.</summary>
    public IReadOnlyList<ShardLogEntry> StepsOf(ShardKey key)
    {
        if (_shards.Find(shard => shard.Key == key) is not { Source: HoldingsSource.Leader } self)
        {
            return [];
        }

        var mayEnd = self.IsRolledBack && Leaderless.Count == 0 && !_shards.SelectMany(RepairsOf).Any();
        return mayEnd ? [new ShardLogEntry.EndRecovery()] : [.. RepairsOf(self)];
    }

    private IEnumerable<ShardLogEntry> RepairsOf(SlotHoldings self) => Leaderless.Count == 0
        ? [.. EndsOfMovesFrom(self), .. ClaimsOf(self), .. YieldsOf(self), .. ForgottenSourcesOf(self), .. ConfirmationOf(self)]
        : ConfirmationOf(self);

    private bool IsRetired(SlotHoldings shard) => shard.State == ShardState.Retired || _view.Find(shard.Key)?.State == ShardState.Retired;

    private SlotHoldings? Find(GroupId group) => _shards.Find(shard => shard.Group == group);

    // A rolled-back target may have lost any step of a move, even its Accept. So it can't tell the source whether to serve the slots again.
    private IEnumerable<ShardLogEntry> EndsOfMovesFrom(SlotHoldings self) => self.Outgoing
        .Where(move => move.Slots.Count > 0 && Find(move.Target) is { IsRolledBack: true })
        .Select(static ShardLogEntry (move) =>
            move.Phase == OutgoingPhase.Frozen ? new ShardLogEntry.Claim(move.Slots) : new ShardLogEntry.Cancel(move.Begin));

    private IEnumerable<ShardLogEntry> ClaimsOf(SlotHoldings self) => Copies
        .Where(copy => copy.Holder.Key == self.Key && copy.Kind != CopyKind.Owned)
        .Select(static copy => new ShardLogEntry.Claim(copy.Slots));

    private IEnumerable<ShardLogEntry> YieldsOf(SlotHoldings self)
    {
        // An ordinary move gives up its frozen slots by itself.
        var owned = self.Outgoing.Where(static move => move.Phase == OutgoingPhase.Frozen)
            .Aggregate(self.Owned.Slots, static (slots, move) => slots.Except(move.Slots.Slots));
        return Copies
            .Where(copy => copy.Holder.Key != self.Key && copy.Kind == CopyKind.Owned && copy.Slots.Slots.Overlaps(owned))
            .Select(copy => new ShardLogEntry.Yield(copy.Holder.Key.Shard, copy.Holder.Group, copy.Slots.Only(owned)));
    }

    // A source names its moves by indexes of its log, and a rolled-back source uses these indexes again. Its old floor would refuse the new
    // moves. A move that its source does not know would never be settled.
    private IEnumerable<ShardLogEntry> ForgottenSourcesOf(SlotHoldings self)
    {
        var rolledBack = self.PastSources.Where(source => Find(source) is { IsRolledBack: true });
        var unaware = self.Incoming.Select(static move => move.Source)
            .Where(source => Find(source)?.Outgoing.Any(move => move.Target == self.Group) != true);
        return rolledBack.Union(unaware).Select(static source => new ShardLogEntry.ForgetMoves(source));
    }

    private IEnumerable<ShardLogEntry> ConfirmationOf(SlotHoldings self)
    {
        if (self.Unconfirmed.IsEmpty || (Leaderless.Count > 0 && _mayReturn.Length > 0))
        {
            return [];
        }

        var claimed = self.Owned.Only(self.Unconfirmed);
        var published = Leaderless.Select(shard => _view.Find(shard.Key)).OfType<ShardDescriptor>().Select(SlotHoldings.Of);
        var others = _shards.Where(shard => shard.Key != self.Key).Concat(published).ToList();
        var confirmed = others.Aggregate(claimed, (slots, other) => slots.Without(RivalledBy(other, claimed)));
        foreach (var silent in Leaderless.Where(static shard => shard.Source == HoldingsSource.Gossip))
        {
            confirmed = confirmed.Without(_view.ExpectedBy(silent.Key, SlotSet.Empty));
        }

        var highestEpoch = others.Append(self).Max(static shard => shard.HighestEpoch);
        return confirmed.Count == 0 ? [] : [new ShardLogEntry.Confirm(confirmed, highestEpoch)];
    }

    // The claimed slots for which another shard has, or may yet get, a copy that is at least as good.
    private static SlotSet RivalledBy(SlotHoldings other, SlotEpochs claimed)
    {
        var mayAccept = !other.IsRolledBack;
        return SlotSet.Of(other.Copies.SelectMany(copy => copy.Slots.Slots.Intersect(claimed.Slots).Slots().Where(slot => copy.Kind switch
        {
            CopyKind.Owned => copy.Slots[slot] >= claimed[slot],
            CopyKind.Intact => copy.Slots[slot] > claimed[slot],
            CopyKind.Staged => mayAccept && copy.Slots[slot] >= claimed[slot],
            _ => false,
        })));
    }
}
