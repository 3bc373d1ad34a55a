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
    // The persist that contains the sealed milestone, and the bytes that were stored for reads since the disk became full.
    private ulong _sealedIn;
    private long _keptWhileFull;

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
            _keptWhileFull = value ? _keptWhileFull : 0;
        }
    }

    /// <summary>The voters that use far more memory than they should, one bit each.</summary>
    public ulong Overfull { get; set; }

    /// <summary>Whether a voter is one of <see cref="Overfull"/>.</summary>
    public bool IsOverfull(Voter voter) => (Overfull & (1UL << voter.Number)) != 0;

    public bool Serves(RegisterEpoch epoch) => Standing == EpochStanding.Open && Terms!.Epoch == epoch;

    /// <summary>Opens or reopens an epoch. Returns true if the overlay is a new one.</summary>
    public bool Open(EpochTerms terms)
    {
        var milestones = context.Milestones;
        if (terms.Self is null || terms.Epoch <= milestones.Ended)
        {
            Close();
            return true;
        }

        Invariant.Require(
            terms.Voters is > 0 and <= 64 && terms.Self.Value.Number < terms.Voters,
            "an epoch has 1 to 64 voters, and this replica is one of them");
        Invariant.Require(terms.Origin <= terms.Epoch, "an epoch goes on with an earlier one, or with none");

        // An epoch is new if this replica has never opened it. It is known if this process already has its terms, perhaps from before a
        // Reopen.
        var isNew = milestones.Opened < terms.Origin;
        var isKnown = Terms?.Origin == terms.Origin;
        if (milestones.Opened < terms.Epoch)
        {
            Invariant.Require(!isNew || milestones.Ended >= milestones.Opened, "an epoch begins after the one before it has ended here");
            Overlay = isNew ? new Overlay() : Overlay;
            var number = context.Record(new RegisterRecord.Milestone(MilestoneKind.Opened, terms.Epoch, terms.Epoch.Value, terms.Origin));
            Standing = EpochStanding.Opening;
            context.When(
                number,
                () => Standing = Standing == EpochStanding.Opening && Terms?.Epoch == terms.Epoch ? EpochStanding.Open : Standing);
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

        return !isKnown;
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
            _sealedIn = context.Record(new RegisterRecord.Milestone(MilestoneKind.Sealed, epoch, index));
        }

        Standing = EpochStanding.Sealed;
        return true;
    }

    /// <summary>Ends an epoch, and deletes its overlay.</summary>
    public void End(RegisterEpoch epoch, ulong index)
    {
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
        return TryState(key, out var record) && record.Version.CompareTo(held.Version) > 0
            ? new Stamp(record.Version, Expired: false)
            : held;
    }

    /// <summary>The newest item of a key, copied. It has no stamp if the key was never written.</summary>
    public Item ItemOf(ReadOnlyMemory<byte> key)
    {
        var held = Overlay.TryGet(key, out var item) ? item : Item.Gone(key, Stamp.None);
        return TryState(key, out var record) && record.Version.CompareTo(held.Stamp.Version) > 0
            ? Item.Of(key, new Stamp(record.Version, Expired: false), record.Value.ToArray(), record.ExpiresAtMs)
            : held;
    }

    /// <summary>
    /// Stores an item, unless the overlay has the same or a newer one. Returns the persist that makes the stored item durable; 0
    /// if it is. Items that are older than the state below are also stored. Reads ignore them, but overlays become equal whatever
    /// the state below is.
    /// </summary>
    public ulong Hold(in Item item) =>
        Overlay.Put(in item, context.NextPersist)
            ? context.Record(new RegisterRecord.Held(Terms!.Epoch, item))
            : Overlay.UnsyncedIn(item.Key);

    /// <summary>
    /// Whether the disk has space for an item (hazard 16). A replica with a full disk accepts no new writes. It keeps a little
    /// space for reads. When disks become full, a write may be on too few of them, and reads cannot return it until a majority
    /// has it.
    /// </summary>
    public bool Takes(in Item item, bool forRead)
    {
        if (!HasNoSpace || item.Stamp <= Overlay.StampOf(item.Key.Span))
        {
            return true;
        }

        if (!forRead || _keptWhileFull + item.Cost > context.Options.FullDiskBytes)
        {
            return false;
        }

        _keptWhileFull += item.Cost;
        return true;
    }

    /// <summary>
    /// Whether the overlay has capacity for a client's write at this replica. Repairs and writes of other coordinators are always
    /// accepted.
    /// </summary>
    public bool HasSpaceFor(ReadOnlyMemory<byte> key, int valueBytes)
    {
        var stamp = Overlay.StampOf(key.Span);
        return Overlay.Bytes + valueBytes + (stamp.IsNone ? key.Length : 0) <= context.Options.MaxOverlayBytes
            && (!stamp.IsNone || Overlay.Count < context.Options.MaxOverlayKeys);
    }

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
            out var durable);
        reply(new RangeReply(query.Epoch, query.Question, items, isLast), durable);
    }

    public void Receive(Store store, Action<RegisterMessage, ulong> reply)
    {
        if (Takes(store.Item, store.ForRead))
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
            reply(new MergeReply(query.Epoch, query.Question, items, isLast), _sealedIn);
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
    private bool TryState(ReadOnlyMemory<byte> key, out Record record) =>
        Terms!.State.TryGet(key.Span, out record) && (record.ExpiresAtMs == 0 || record.ExpiresAtMs > Terms.StateTimeMs);
}
