using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards.State.Moves;
using Flotilla.Shards.State.Quotas;
using Flotilla.Topology;
using Flotilla.Topology.Access;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Shards.State;

/// <summary>
/// The replicated metadata of a shard: which slots it owns, which slots are moving to or from other shards, and its state, mode, quotas and
/// users. It is part of the state machine, so only that thread may use it. Only <see cref="ShardLogEntry"/>s change it.
/// <para>A slot's <em>epoch</em> rises with each new owner. A move is <em>settled</em> once both shards know its outcome and have
/// dropped it. A <em>lineage</em> is a number for slots that arrived together with the same copies of client sessions, which deduplicate
/// the retries of writes to these slots.</para>
/// <para>In a move, the target shard <em>stages</em> the data: it stores the data without serving it. The source then <em>freezes</em> the
/// slots, which means that it stops serving them, and the target takes them over.</para>
/// </summary>
public sealed class Ownership
{
    /// <summary>
    /// The most moves that are kept in each direction, including those that wait to be settled. It must never change or
    /// differ between nodes.
    /// </summary>
    public const int MaxMoves = 1024;

    private const int MaxAccessChanges = 16;

    private readonly Dictionary<ushort, Departure> _departures = [];
    private readonly Dictionary<ushort, int> _lineages = []; // of owned slots that arrived with sessions
    private readonly Queue<(ulong Version, ulong Hash)> _accessChanges = []; // the last 16, not in images
    private byte[]? _encoded;

    internal Ownership(SlotEpochs slots)
    {
        Slots = slots;
        State = slots.Count > 0 ? ShardState.Active : ShardState.Joining;
    }

    /// <summary>The group of this shard; none until the first move from here, and not needed before.</summary>
    public GroupId Group { get; internal set; }

    /// <summary>The state of the shard. It begins as active with slots, and as joining without.</summary>
    public ShardState State { get; internal set; }

    /// <summary>The version of the ring for the shard's slots. It only rises.</summary>
    public int RingVersion { get; internal set; } = Ring.First;

    /// <summary>Whether the shard begins no moves while it is active.</summary>
    public bool IsPaused { get; internal set; }

    /// <summary>
    /// The version of the users-and-permissions document that this log holds for all shards; 0 for none. It only increases.
    /// </summary>
    public ulong AccessVersion => Access.Version;

    /// <summary>The document of users and permissions that this log holds for all shards.</summary>
    public AccessPages Access { get; private set; } = AccessPages.Empty;

    /// <summary>The quotas that this shard enforces. It has none while its mode is quorum or async, which bypass the log.</summary>
    public QuotaTable Quotas { get; internal set; } = QuotaTable.Empty;

    /// <summary>How the shard's log time relates to the wall time.</summary>
    public ShardTime Time { get; internal set; }

    /// <summary>The shard's mode.</summary>
    public ShardMode Mode { get; internal set; } = ShardMode.Raft;

    /// <summary>Whether the mode requires all voters of the in-sync set to acknowledge a write, and not only a majority.</summary>
    internal bool NeedsAllInSync => Mode is ShardMode.Sync or ShardMode.Chain;

    /// <summary>Voters that were removed from the in-sync set; all others are in it. Ordered; some may no longer be voters.</summary>
    public SortedSet<NodeId> OutOfSync { get; } = [];

    /// <summary>The slots that this shard owns, including frozen ones.</summary>
    public SlotEpochs Slots { get; private set; }

    /// <summary>Owned slots that are not served until a repair has shown that no other shard has a newer copy of them.</summary>
    public SlotSet Unconfirmed { get; internal set; } = SlotSet.Empty;

    /// <summary>Whether the log may have lost entries that other shards depend on, and the repair of the slots has not ended.</summary>
    public bool IsRolledBack { get; internal set; }

    /// <inheritdoc cref="ShardDescriptor.Revivals"/>
    public int Revivals { get; internal set; }

    /// <summary>Whether the shard waits for a repair of the slots (<see cref="RecoveryRules"/>).</summary>
    public bool IsRecovering => IsRolledBack || !Unconfirmed.IsEmpty;

    /// <summary>Slots that are owned here, but not served: until their move is decided, or because they are unconfirmed.</summary>
    public SlotSet Frozen { get; private set; } = SlotSet.Empty;

    /// <summary>Slots in an undecided move from here.</summary>
    public SlotSet Leaving { get; private set; } = SlotSet.Empty;

    /// <summary>Slots in an undecided move to here.</summary>
    public SlotSet Staged { get; private set; } = SlotSet.Empty;

    /// <summary>Slots that are not here, but have data that must still be deleted.</summary>
    public SlotSet ToPurge => Purge.Pending;

    /// <summary>Moves from here, by age: those under way, and those whose end the target does not know yet.</summary>
    public IEnumerable<OutgoingMove> Outgoing => OutgoingByBegin.Values;

    /// <summary>Moves to here, by source and age: those under way, and outcomes that are not settled yet.</summary>
    public IEnumerable<IncomingMove> Incoming => IncomingById.Values;

    /// <summary>Whether a move is in progress, the outcome of a move is not settled yet, or data must be purged.</summary>
    internal bool HasMoves => !IsSettled || !ToPurge.IsEmpty;

    /// <summary>Whether no move or repair is in progress, and the outcomes of all moves are settled.</summary>
    public bool IsSettled => OutgoingByBegin.Count == 0 && IncomingById.Count == 0 && !IsRecovering;

    // These are lists, since the loop enumerates them several times in each pass during a move, and a tree would allocate.
    internal SortedList<LogIndex, OutgoingMove> OutgoingByBegin { get; } = [];

    internal SortedList<MoveId, IncomingMove> IncomingById { get; } = [];

    /// <summary>For the group of each source shard, the log index up to which its moves have ended (<see cref="FloorOf"/>).</summary>
    internal SortedDictionary<ulong, LogIndex> Floors { get; } = [];

    internal PurgeWalk Purge { get; } = new();

    /// <summary>The highest lineage number that was assigned; 0 for none.</summary>
    internal int LastLineage { get; set; }

    internal IReadOnlyDictionary<ushort, Departure> Departures => _departures;

    internal IReadOnlyDictionary<ushort, int> Lineages => _lineages;

    /// <summary>Slots whose data only their move may change.</summary>
    internal SlotSet Held => Frozen.Union(Staged);

    /// <summary>
    /// The ownership without the slots' epochs, encoded by <see cref="OwnershipCodec"/>. It is cached until the next change, because
    /// snapshots are frequent and moves are rare.
    /// </summary>
    internal byte[] Encoded => _encoded ??= OwnershipCodec.Encode(this);

    /// <summary>Whether the shard may switch to a mode. Quorum and async would bypass its quotas.</summary>
    public bool Allows(ShardMode mode) => Quotas.All.Count == 0 || mode is not (ShardMode.Quorum or ShardMode.Async);

    /// <summary>The epoch of a slot; 0 if the shard does not own it.</summary>
    internal uint EpochOf(Slot slot) => Slots[slot].Value;

    /// <summary>Whether a slot has ever left.</summary>
    internal bool HasGiven => _departures.Count > 0;

    /// <summary>Where a slot went when it last left; null if it never did.</summary>
    public Departure? DepartureOf(Slot slot) => _departures.GetValueOrDefault(slot.Value);

    /// <summary>Whether a move from here is past its Freeze; null if the move is unknown or over.</summary>
    public bool? HasFrozen(LogIndex move) => OutgoingByBegin.TryGetValue(move, out var known) ? known.Phase != OutgoingPhase.Copying : null;

    /// <summary>The index up to which all moves of this source have ended at the source; 0 if none is known to have ended.</summary>
    public LogIndex FloorOf(GroupId source) => Floors.GetValueOrDefault(source.Value);

    /// <summary>The lineage number that identifies the sessions with which a slot arrived; 0 for none.</summary>
    internal int LineageOf(Slot slot) => _lineages.GetValueOrDefault(slot.Value);

    /// <summary>The move of a frozen slot that is not unconfirmed.</summary>
    internal OutgoingMove FrozenBy(Slot slot) => Outgoing.First(m => m.Phase == OutgoingPhase.Frozen && m.Slots.Slots.Contains(slot));

    /// <summary>The slots that the shard serves: owned and not frozen.</summary>
    internal SlotSet Served => Frozen.IsEmpty ? Slots.Slots : Slots.Slots.Except(Frozen);

    /// <summary>Whether the shard owns all these slots with these epochs.</summary>
    internal bool Owns(SlotEpochs slots)
    {
        foreach (var (slot, epoch) in slots.Entries())
        {
            if (Slots[slot] != epoch)
            {
                return false;
            }
        }

        return true;
    }

    /// <summary>
    /// Whether the shard may receive these slots: it owns none of them, and has given none of them away under a higher epoch, which would
    /// show that the move is outdated.
    /// </summary>
    internal bool MayTake(SlotEpochs slots)
    {
        foreach (var (slot, epoch) in slots.Entries())
        {
            var hasLeftSince = DepartureOf(slot) is { } departure && departure.Epoch > epoch;
            if (Slots.Slots.Contains(slot) || hasLeftSince)
            {
                return false;
            }
        }

        return true;
    }

    /// <summary>
    /// Takes over the slots of a move with their next epochs, and gives each set of <paramref name="lineages"/> a new number.
    /// </summary>
    internal void Take(SlotEpochs slots, IReadOnlyList<SlotSet> lineages)
    {
        Slots = Slots.With(slots.Next());
        foreach (var set in lineages)
        {
            LastLineage++;
            foreach (var slot in set.Slots())
            {
                _lineages[slot.Value] = LastLineage;
            }
        }
    }

    /// <summary>Becomes the owner of slots without a move. No copies of sessions serve them.</summary>
    internal void Adopt(SlotEpochs slots) => Slots = Slots.With(slots);

    /// <summary>Raises the epochs of those of these owned slots that are below <paramref name="lowest"/>.</summary>
    internal void RaiseEpochs(SlotSet slots, SlotEpoch lowest) =>
        Slots = Slots.With(SlotEpochs.Of(SlotSet.Of(slots.Slots().Where(slot => Slots[slot] < lowest)), lowest));

    /// <summary>Aborts an undecided move to here. Its staged records will be purged.</summary>
    internal void Abort(IncomingMove move)
    {
        Purge.Pending = Purge.Pending.Union(move.Slots.Slots);
        move.Decide(IncomingPhase.Aborted);
    }

    /// <summary>Forgets moves to here, and aborts those of them that are undecided.</summary>
    internal void RemoveIncoming(Func<MoveId, bool> isRemoved)
    {
        foreach (var move in Incoming.Where(move => isRemoved(move.Id)).ToArray())
        {
            if (move.IsUndecided)
            {
                Abort(move);
            }

            IncomingById.Remove(move.Id);
        }
    }

    /// <summary>Hands slots over to another shard.</summary>
    /// <param name="slots">The slots with their epochs at the new owner.</param>
    /// <param name="targetShard">The new owner.</param>
    /// <param name="target">The new owner's group.</param>
    /// <param name="frozenAt">The last entry here that could write to the slots.</param>
    internal void Give(SlotEpochs slots, ShardId targetShard, GroupId target, LogIndex frozenAt)
    {
        Slots = Slots.Without(slots.Slots);
        Unconfirmed = Unconfirmed.Except(slots.Slots);
        foreach (var (slot, epoch) in slots.Entries())
        {
            _lineages.Remove(slot.Value);
            _departures[slot.Value] = new Departure(epoch, targetShard, target, frozenAt);
        }
    }

    /// <summary>
    /// Whether this change produced this version of the document of users and permissions. Null if that is unknown: the version does not
    /// exist yet, or it is older than the last 16 changes or than the image from which this replica started.
    /// </summary>
    public bool? HadAccess(ulong version, ReadOnlySpan<byte> change)
    {
        if (version > AccessVersion || !_accessChanges.TryPeek(out var oldest) || version < oldest.Version)
        {
            return null;
        }

        return _accessChanges.Contains((version, HashOf(change)));
    }

    /// <summary>Replaces pages of the document of users and permissions. False if the change has no effect.</summary>
    internal bool SetAccess(ulong version, ReadOnlyMemory<byte> change)
    {
        if (version <= AccessVersion || State == ShardState.Retired)
        {
            return false;
        }

        if (AccessPages.Read(version, change) is not { } pages)
        {
            return false; // The change is malformed.
        }

        // Each page must be newer, and the resulting version must match. Otherwise the change was based on another document.
        var next = Access.With(pages);
        var hasOutdatedPage = pages.Any(page => page.Version <= (Access[page.Number]?.Version ?? 0));
        if (next.Version != version || hasOutdatedPage)
        {
            return false;
        }

        Access = next;
        RememberAccessChange(version, change.Span);
        Changed();
        return true;
    }

    /// <summary>Restores the document of users and permissions from an image. False if it is malformed.</summary>
    internal bool RestoreAccess(ulong version, ReadOnlyMemory<byte> document)
    {
        Access = AccessPages.Empty.With(AccessPages.Read(version, document) ?? []);
        if (Access[0]?.Version == version)
        {
            RememberAccessChange(version, document.Span); // A document of one page was written as a whole.
        }

        return version > 0 && AccessVersion == version;
    }

    private void RememberAccessChange(ulong version, ReadOnlySpan<byte> change)
    {
        if (_accessChanges.Count == MaxAccessChanges)
        {
            _accessChanges.Dequeue();
        }

        _accessChanges.Enqueue((version, HashOf(change)));
    }

    /// <summary>Discards the cached <see cref="Encoded"/>. Must be called after every change.</summary>
    internal void Changed() => _encoded = null;

    /// <summary>Computes again which slots are in which kind of move.</summary>
    internal void Recount()
    {
        Leaving = Union(Outgoing.Where(m => m.Phase is OutgoingPhase.Copying or OutgoingPhase.Frozen).Select(m => m.Slots.Slots));
        Frozen = Union(Outgoing.Where(m => m.Phase == OutgoingPhase.Frozen).Select(m => m.Slots.Slots)).Union(Unconfirmed);
        Staged = Union(Incoming.Where(m => m.IsUndecided).Select(m => m.Slots.Slots));
    }

    internal void RestoreDeparture(Slot slot, Departure departure) => _departures[slot.Value] = departure;

    internal void RestoreLineage(Slot slot, int lineage) => _lineages[slot.Value] = lineage;

    private static ulong HashOf(ReadOnlySpan<byte> document)
    {
        var hash = new StableHash(0);
        hash.Add(document);
        return hash.Value;
    }

    private static SlotSet Union(IEnumerable<SlotSet> sets) => sets.Aggregate(SlotSet.Empty, (a, b) => a.Union(b));
}
