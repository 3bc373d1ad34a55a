using Flotilla.Data;
using Flotilla.Registers.Overlays;

namespace Flotilla.Registers;

/// <summary>The state of an epoch at a replica.</summary>
public enum EpochStanding
{
    /// <summary>There is no epoch, it has ended, or this replica is not one of its voters.</summary>
    Closed = 0,

    /// <summary>The epoch's <c>opened</c> milestone is being written to the disk.</summary>
    Opening = 1,

    /// <summary>The replica serves reads and writes in the epoch.</summary>
    Open = 2,

    /// <summary>The replica accepts no more writes in the epoch. The leader that ends the epoch can read its overlay.</summary>
    Sealed = 3,
}

/// <summary>
/// The storage role of a replica in the leaderless modes: stores items and reports their stamps (versions), like a server in the ABD
/// algorithm.
/// <para>A <i>register epoch</i> is a period in which a shard runs in a leaderless mode (quorum or async). During an epoch the shard's
/// state is frozen, and each replica stores new writes in its own <i>overlay</i> on top of that state. To end the epoch, the leader
/// <i>seals</i> it, which stops writes, and then <i>merges</i> the overlays into the state through the Raft log. The replica records on its
/// disk when it has opened, sealed and ended an epoch e. These <i>milestones</i> are written <c>opened(e)</c>, <c>sealed(e)</c> and
/// <c>ended(e)</c>. A <i>persist</i> is a numbered write to the disk.</para>
/// <para>An epoch is identified by the log index of its Open entry. If the merge cannot finish, a <i>Reopen</i> entry lets writes continue
/// in the same overlays, as an epoch with a higher index. The <i>origin</i> of an epoch is the index of the Open that it continues, so it
/// stays the same across Reopens.</para>
/// </summary>
/// <remarks>
/// <para>Invariants:</para>
/// <list type="number">
/// <item>A replica answers only in the epoch that it has open (<see cref="Serves"/>). So no answer is valid across a seal. A
/// coordinator that does not know of the seal finds no majority, because a majority is sealed.</item>
/// <item>A replica reports only what is on its disk: a reply waits until its content is durable. Otherwise a read could return a
/// value that a crash removes, and the next read an older one.</item>
/// <item>A replica answers a merge read only once <c>sealed(e)</c> is on its disk, after everything that it had accepted. So a
/// merge that has read a majority has read every acknowledged write. Each one was on a majority before those replicas were
/// sealed, and two majorities share a replica.</item>
/// <item>Only <c>ended(e)</c> deletes the overlay from the disk, in the order of the records. So no record of an earlier epoch
/// removes anything of a later one. A Reopen keeps the overlay. <see cref="EpochTerms.Origin"/> tells Open and Reopen apart, also
/// for a replica that learns of both from a snapshot.</item>
/// </list>
/// <para>Source: Attiya, Bar-Noy and Dolev (ABD), "Sharing Memory Robustly in Message-Passing Systems", 1995; Lynch and
/// Shvartsman, "Robust Emulation of Shared Memory Using Dynamic Quorum-Acknowledged Broadcasts", 1997.</para>
/// </remarks>
internal sealed class RegisterAcceptor(RegisterContext context, Overlay recovered)
{
    private ulong _sealedPersist; // The persist that contains the sealed milestone.
    private long _bytesStoredWhileFull; // The bytes that were stored for reads since the disk became full.

    public EpochStanding Standing { get; private set; }

    /// <summary>The log's description of the epoch in which this replica is a voter; null if there is none.</summary>
    public EpochTerms? Terms { get; private set; }

    public Overlay Overlay { get; private set; } = recovered;

    /// <summary>The disk is full.</summary>
    public bool HasNoSpace
    {
        get;
        set
        {
            field = value;
            if (!value)
            {
                _bytesStoredWhileFull = 0;
            }
        }
    }

    /// <summary>The voters that use far more memory than they should, one bit each.</summary>
    public ulong Overfull { get; set; }

    /// <summary>Whether a voter is one of <see cref="Overfull"/>.</summary>
    public bool IsOverfull(Voter voter) => (Overfull & (1UL << voter.Number)) != 0;

    public bool Serves(RegisterEpoch epoch) => Standing == EpochStanding.Open && Terms!.Epoch == epoch;

    /// <summary>
    /// Opens or reopens an epoch. Returns false if it continues the epoch that this process already has (the origin is the same). Returns
    /// true otherwise, also if this replica cannot take part: the caller must then discard its coordinator.
    /// </summary>
    public bool Open(EpochTerms terms)
    {
        var milestones = context.Milestones;
        if (terms.Self is null || terms.Epoch <= milestones.Ended)
        {
            Close(); // This replica is not a voter, or the epoch has already ended here.
            return true;
        }

        Invariant.Require(
            terms.Voters is > 0 and <= 64 && terms.Self.Value.Number < terms.Voters,
            "an epoch has 1 to 64 voters, and this replica is one of them");
        Invariant.Require(terms.Origin <= terms.Epoch, "an epoch goes on with an earlier one, or with none");

        // The disk and this process may know different things. The milestones show whether this replica has ever opened the origin, even
        // before a restart. Terms shows what this process has opened.
        var needsNewOverlay = milestones.Opened < terms.Origin;
        var continuesCurrentEpoch = Terms?.Origin == terms.Origin;
        if (milestones.Opened < terms.Epoch)
        {
            // The epoch is not on the disk yet. The replica serves it once the milestone is durable, unless it was sealed or replaced by
            // then.
            Invariant.Require(
                !needsNewOverlay || milestones.Ended >= milestones.Opened, "an epoch begins after the one before it has ended here");
            if (needsNewOverlay)
            {
                Overlay = new Overlay();
            }

            var persist = context.Record(new RegisterRecord.Milestone(MilestoneKind.Opened, terms.Epoch, terms.Epoch.Value, terms.Origin));
            Standing = EpochStanding.Opening;
            context.When(persist, () =>
            {
                if (Standing == EpochStanding.Opening && Terms?.Epoch == terms.Epoch)
                {
                    Standing = EpochStanding.Open;
                }
            });
        }
        else if (milestones.Opened > terms.Epoch || milestones.Sealed >= terms.Epoch)
        {
            // Sealed before this process started, or before a Reopen that is already on the disk and that the log is about to
            // apply.
            Standing = EpochStanding.Sealed;
        }
        else if (Terms is null || Terms.Epoch < terms.Epoch)
        {
            Standing = EpochStanding.Open; // The milestone was on the disk when this process started.
        }

        Terms = terms;
        if (terms.Kind == RegisterKind.Async)
        {
            Overlay.KeepDigests();
        }

        return !continuesCurrentEpoch;
    }

    /// <summary>Seals an epoch. Returns true if this replica is one of its voters.</summary>
    public bool Seal(RegisterEpoch epoch, ulong index)
    {
        if (Terms?.Epoch != epoch)
        {
            return false;
        }

        if (context.Milestones.Sealed < epoch)
        {
            _sealedPersist = context.Record(new RegisterRecord.Milestone(MilestoneKind.Sealed, epoch, index));
        }

        Standing = EpochStanding.Sealed;
        return true;
    }

    /// <summary>Ends an epoch, and deletes its overlay.</summary>
    public void End(RegisterEpoch epoch, ulong index)
    {
        // Has no effect for an epoch before the last opened one, or if that one has already ended.
        if (epoch >= context.Milestones.Opened && context.Milestones.Opened > context.Milestones.Ended)
        {
            _ = context.Record(new RegisterRecord.Milestone(MilestoneKind.Ended, epoch, index));
            Overlay = new Overlay();
            Close();
        }
    }

    /// <summary>
    /// The newer stamp of a key in the overlay and in the state below it. The state can be newer if a merge changed it before a
    /// Reopen.
    /// </summary>
    public Stamp StampOf(ReadOnlyMemory<byte> key)
    {
        var held = Overlay.StampOf(key.Span);
        return TryGetFrozenRecord(key, out var record) && record.Version.CompareTo(held.Version) > 0
            ? new Stamp(record.Version, Expired: false)
            : held;
    }

    /// <summary>The newest item of a key, copied. It has no stamp if the key was never written.</summary>
    public Item ItemOf(ReadOnlyMemory<byte> key)
    {
        var held = Overlay.TryGet(key, out var item) ? item : Item.Gone(key, Stamp.None);
        return TryGetFrozenRecord(key, out var record) && record.Version.CompareTo(held.Stamp.Version) > 0
            ? Item.Of(key, new Stamp(record.Version, Expired: false), record.Value.ToArray(), record.ExpiresAtMs)
            : held;
    }

    /// <summary>
    /// Stores an item, unless the overlay has the same or a newer one. Returns the persist that makes the stored item durable; 0
    /// if it is. Items that are older than the state below are also stored. Reads ignore them, but overlays become equal whatever
    /// the state below is.
    /// </summary>
    public ulong Hold(in Item item)
    {
        var isNewer = Overlay.Put(in item, context.NextPersist);
        return isNewer ? context.Record(new RegisterRecord.Held(Terms!.Epoch, item)) : Overlay.UnsyncedIn(item.Key);
    }

    /// <summary>
    /// Whether an item may be stored. A replica with a full disk accepts no new writes, since it could not make them durable (hazard 16).
    /// But a write may then be on too few disks, and reads cannot return it until a majority has it. So the replica still accepts a few
    /// bytes for reads (<paramref name="forRead"/>), and this method deducts the item from that allowance.
    /// </summary>
    public bool TryReserveSpace(in Item item, bool forRead)
    {
        if (!HasNoSpace || item.Stamp <= Overlay.StampOf(item.Key.Span))
        {
            return true;
        }

        if (!forRead || _bytesStoredWhileFull + item.Cost > context.Options.FullDiskBytes)
        {
            return false;
        }

        _bytesStoredWhileFull += item.Cost;
        return true;
    }

    /// <summary>
    /// Whether the overlay has capacity for a client's write at this replica. Repairs and writes of other coordinators are always
    /// accepted.
    /// </summary>
    public bool HasSpaceFor(ReadOnlyMemory<byte> key, int valueBytes)
    {
        var isNewKey = Overlay.StampOf(key.Span).IsNone;
        var bytesAfterWrite = Overlay.Bytes + valueBytes + (isNewKey ? key.Length : 0);
        var exceedsKeyLimit = isNewKey && Overlay.Count >= context.Options.MaxOverlayKeys;
        return bytesAfterWrite <= context.Options.MaxOverlayBytes && !exceedsKeyLimit;
    }

    // Each Receive passes its reply to `reply`, together with the persist that must be durable before the reply is sent.
    public void Receive(Query query, Action<RegisterMessage, ulong> reply)
    {
        if (!Terms!.State.Fetch(query.Key.Span))
        {
            Postpone(query, reply);
            return;
        }

        var stamp = StampOf(query.Key);
        Item? item = query.WantsItem && stamp > query.Above ? ItemOf(query.Key) : null;
        reply(new QueryReply(query.Epoch, query.Question, stamp, item, HasNoSpace), Overlay.UnsyncedIn(query.Key));
    }

    public void Receive(RangeQuery query, Action<RegisterMessage, ulong> reply)
    {
        var items = new List<Item>();
        var isLast = Overlay.Read(
            query.From.Span,
            query.Prefix.Span,
            Math.Clamp(query.Limit, 1, context.Options.MaxItems),
            context.Options.MaxBytes,
            items,
            out var persist);
        reply(new RangeReply(query.Epoch, query.Question, items, isLast), persist);
    }

    public void Receive(Store store, Action<RegisterMessage, ulong> reply)
    {
        if (TryReserveSpace(store.Item, store.ForRead))
        {
            reply(new Stored(store.Epoch, store.Question), Hold(store.Item));
        }
    }

    public void Receive(MergeQuery query, Action<RegisterMessage, ulong> reply)
    {
        if (Standing == EpochStanding.Sealed && Terms!.Epoch == query.Epoch)
        {
            var items = new List<Item>();
            var isLast = Overlay.Read(query.After.Span, query.Known, context.Options.MaxMergeItems, context.Options.MaxBytes, items);
            reply(new MergeReply(query.Epoch, query.Question, items, isLast), _sealedPersist);
        }
    }

    // A postponed query is handled as if it had arrived later.
    private void Postpone(Query query, Action<RegisterMessage, ulong> reply) => context.WhenFetched(() =>
    {
        if (Serves(query.Epoch))
        {
            Receive(query, reply);
        }
    });

    private void Close()
    {
        Standing = EpochStanding.Closed;
        Terms = null;
    }

    /// <summary>
    /// Looks a key up in the frozen state below the overlay. A record that had expired when the epoch began is not found.
    /// </summary>
    private bool TryGetFrozenRecord(ReadOnlyMemory<byte> key, out Record record) =>
        Terms!.State.TryGet(key.Span, out record) && (record.ExpiresAtMs == 0 || record.ExpiresAtMs > Terms.StateTimeMs);
}
