using Flotilla.Raft;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Moves;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Shards.Drivers.Recovery;

/// <summary>Where <see cref="SlotHoldings"/> come from. The values are on the wire, so they are explicit and append-only.</summary>
public enum HoldingsSource : byte
{
    /// <summary>The shard's leader has read them linearizably.</summary>
    Leader = 1,

    /// <summary>A replica that is not the confirmed leader has applied them. The shard may be further.</summary>
    Survivor = 2,

    /// <summary>The shard has published them at some time.</summary>
    Gossip = 3,

    /// <summary>A replica has not applied its log yet, so nothing is known.</summary>
    NotReady = 4,
}

/// <summary>The kinds of copies of a slot, the best first. The values are on the wire, so they are explicit and append-only.</summary>
public enum CopyKind : byte
{
    /// <summary>The shard owns the slot.</summary>
    Owned = 1,

    /// <summary>The slot has left the shard, which still has all records with which it left.</summary>
    Intact = 2,

    /// <summary>The shard has received some records in an undecided move.</summary>
    Staged = 3,

    /// <summary>The shard has some records that it is about to purge.</summary>
    Remains = 4,

    /// <summary>The shard has no records.</summary>
    Empty = 5,
}

/// <summary>A shard's copy of some slots.</summary>
/// <param name="Kind">The kind of the copy.</param>
/// <param name="Slots">The slots, each with the epoch in which its records were last served.</param>
/// <param name="BytesPerSlot">The average size of an incomplete copy; otherwise 0.</param>
public sealed record SlotCopy(CopyKind Kind, SlotEpochs Slots, long BytesPerSlot = 0)
{
    /// <summary>Whether the copy is a state that the slots have had.</summary>
    public bool IsComplete => Kind is CopyKind.Owned or CopyKind.Intact;
}

/// <summary>A move that its source has not closed yet.</summary>
/// <param name="Begin">The move's index in the source's log.</param>
/// <param name="Target">The target's group.</param>
/// <param name="Phase">The phase at the source.</param>
/// <param name="Slots">The slots with their epochs at the source; none once the move is over.</param>
public sealed record HeldMove(LogIndex Begin, GroupId Target, OutgoingPhase Phase, SlotEpochs Slots);

/// <summary>What one shard has of each slot, and which moves it remembers: the input of <see cref="SlotRepair"/>. Immutable.</summary>
/// <param name="Key">The shard.</param>
/// <param name="Source">How current these holdings are.</param>
/// <param name="State">The shard's state.</param>
/// <param name="Owned">The slots that the shard owns, including frozen and unconfirmed ones.</param>
public sealed record SlotHoldings(ShardKey Key, HoldingsSource Source, ShardState State, SlotEpochs Owned)
{
    /// <summary>The shard's group.</summary>
    public GroupId Group => new(Key.Group);

    /// <summary>The term and index of the last entry in the replica's log.</summary>
    public DescriptorVersion LogEnd { get; init; }

    /// <inheritdoc cref="Ownership.IsRolledBack"/>
    public bool IsRolledBack { get; init; }

    /// <summary>The nodes that the operator has declared lost by recovering the shard.</summary>
    public IReadOnlyList<NodeId> LostNodes { get; init; } = [];

    /// <inheritdoc cref="Ownership.Unconfirmed"/>
    public SlotSet Unconfirmed { get; init; } = SlotSet.Empty;

    /// <summary>The highest epoch under which the shard owns any slot, or has given one away.</summary>
    public SlotEpoch HighestEpoch { get; init; }

    /// <summary>The records of slots that the shard does not own.</summary>
    public IReadOnlyList<SlotCopy> OtherCopies { get; init; } = [];

    /// <summary>The moves from the shard.</summary>
    public IReadOnlyList<HeldMove> Outgoing { get; init; } = [];

    /// <summary>The moves to the shard that are not settled.</summary>
    public IReadOnlyList<MoveId> Incoming { get; init; } = [];

    /// <summary>The sources for which the shard has a floor (<see cref="Ownership.FloorOf"/>).</summary>
    public IReadOnlyList<GroupId> PastSources { get; init; } = [];

    /// <summary>All copies that the shard has.</summary>
    public IEnumerable<SlotCopy> Copies => OtherCopies.Prepend(new SlotCopy(CopyKind.Owned, Owned));

    /// <summary>The holdings that a shard has published.</summary>
    public static SlotHoldings Of(ShardDescriptor shard)
    {
        ArgumentNullException.ThrowIfNull(shard);
        return new SlotHoldings(shard.Key, HoldingsSource.Gossip, shard.State, shard.Slots) { HighestEpoch = HighestOf(shard.Slots) };
    }

    /// <summary>The holdings of a replica's applied state.</summary>
    public static SlotHoldings Of(ShardKey shard, HoldingsSource source, StateMachine machine)
    {
        ArgumentNullException.ThrowIfNull(machine);
        var ownership = machine.Ownership;
        var departedEpochs = ownership.Departures.Values.Select(static departure => departure.Epoch);
        return new SlotHoldings(shard, source, ownership.State, ownership.Slots)
        {
            IsRolledBack = ownership.IsRolledBack,
            Unconfirmed = ownership.Unconfirmed,
            HighestEpoch = departedEpochs.Append(HighestOf(ownership.Slots)).Max(),
            OtherCopies = [.. OtherCopiesOf(machine).Where(static copy => copy.Slots.Count > 0)],
            Outgoing = [.. ownership.Outgoing.Select(static move => new HeldMove(move.Begin, move.Target, move.Phase, move.Slots))],
            Incoming = [.. ownership.Incoming.Select(static move => move.Id)],
            PastSources = [.. ownership.Floors.Keys.Select(static source => new GroupId(source))],
        };
    }

    /// <summary>Whether no slot or move has changed between two holdings. The sizes of incomplete copies do not count.</summary>
    public bool IsSameAs(SlotHoldings other)
    {
        ArgumentNullException.ThrowIfNull(other);
        return (Key, Source, State, IsRolledBack) == (other.Key, other.Source, other.State, other.IsRolledBack)
            && Owned.Equals(other.Owned)
            && Unconfirmed.Equals(other.Unconfirmed)
            && OtherCopies.Where(static copy => copy.IsComplete).SequenceEqual(other.OtherCopies.Where(static copy => copy.IsComplete))
            && Outgoing.SequenceEqual(other.Outgoing)
            && Incoming.SequenceEqual(other.Incoming);
    }

    private static SlotEpoch HighestOf(SlotEpochs slots) => slots.OwnedRuns().Select(static run => run.Epoch).DefaultIfEmpty().Max();

    private static IEnumerable<SlotCopy> OtherCopiesOf(StateMachine machine)
    {
        var ownership = machine.Ownership;
        yield return new SlotCopy(CopyKind.Intact, BeforeDeparture(ownership.Purge.Intact));
        foreach (var move in ownership.Incoming.Where(static move => move.IsUndecided))
        {
            yield return Incomplete(CopyKind.Staged, move.Slots);
        }

        yield return Incomplete(CopyKind.Remains, BeforeDeparture(ownership.ToPurge.Except(ownership.Purge.Intact)));

        SlotCopy Incomplete(CopyKind kind, SlotEpochs slots) =>
            new(kind, slots, (machine.Store.Counts.ContentBytesOf(slots.Slots) + slots.Count - 1) / Math.Max(1, slots.Count));

        // A slot that has never left this shard was staged here in an aborted move, whose epochs are forgotten.
        SlotEpochs BeforeDeparture(SlotSet slots) =>
            SlotEpochs.OfEach(slots, [.. slots.Slots().Select(slot => Math.Max(2, ownership.DepartureOf(slot)?.Epoch.Value ?? 0) - 1)]);
    }
}
