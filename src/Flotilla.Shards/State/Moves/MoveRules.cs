using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State.ExactlyOnce;
using Flotilla.Shards.State.Quotas;
using Flotilla.Shards.State.Records;
using Flotilla.Shards.State.Transactions;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Shards.State.Moves;

/// <summary>
/// The state transitions with which slots move from a source shard to a target shard. This class applies each <see cref="ShardLogEntry"/>
/// to a shard's state. The safety of moves depends on these rules alone. Drivers (<c>MoveDriver</c>) only cause progress; they may forget,
/// repeat and be wrong.
/// <para>The source logs Begin and copies its data in chunks, which the target <em>stages</em>: stores, but does not serve. The source then
/// stops serving the slots (Freeze), the target takes them over (Accept), and the source gives them up (Cede). A slot's <em>epoch</em>
/// counts its owners. A <em>lineage</em> is a group of slots whose retries are recognized by the same client sessions.
/// A target's <em>floor</em> is the index in a source's log up to which all moves from that source are over.</para>
/// </summary>
/// <remarks>
/// <para>Invariants over the states of all shards (docs/internals/sharding.md). <see cref="RecoveryRules"/> restores them after a
/// recovery:</para>
/// <list type="number">
/// <item><b>One owner.</b> At each epoch of a slot, at most one shard owns it. At any time, at most one shard
/// <em>serves</em> it, which means that it owns the slot and has not frozen it.</item>
/// <item><b>One history.</b> Each new owner raises the slot's epoch, and starts with the previous owner's state
/// at its Freeze.</item>
/// <item><b>One outcome.</b> A log applies Accept or Abort of a move, never both. A source ends a frozen move only as
/// the target's log says.</item>
/// </list>
/// <para><b>Why a slot never has two owners.</b> Epoch e + 1 begins only with an Accept at the target that the Begin of
/// epoch e's owner names. There is at most one such Accept:</para>
/// <list type="number">
/// <item>While a move is open or frozen, its slots are in no other move (Begin).</item>
/// <item>A move is cancelled only before its Freeze. Accept is requested only after Freeze is applied, since only then
/// the digest that Accept must match is final.</item>
/// <item>After Freeze, the source unfreezes the slots only if the target's log has an Abort. After an Abort there is never an
/// Accept: the target keeps the outcome until the source reports that the move is over, and then a floor replaces it.</item>
/// <item>The floor refuses all earlier moves of this source. The source sets it below its oldest move to this target that is still
/// open or frozen, so it refuses no move that may still be accepted.</item>
/// </list>
/// <para>Freeze at the source precedes Accept at the target, and nobody serves the slot in between.</para>
/// <para><b>Why no write is lost.</b> Accept has an effect only if all chunks of the attempt are staged, and their digest is that of
/// the source after Freeze. The digest covers records with versions and expiry times, and sessions with marks and results. Neither side
/// changes meanwhile. The source refuses writes to frozen slots before they touch a session, and copies its sessions at Freeze. Both
/// sides hold back expiry (<see cref="ExpiryIndex.Held"/>). Purge only deletes slots that were released, or staged and aborted.</para>
/// <para><b>Why no write takes effect twice.</b> A write is executed where its slot is served, and its result moves
/// with the slot, under the same digest (<see cref="SessionKeyOf"/>). Idempotency keys belong to a slot like its
/// records. They state that a write was executed, which remains true. So targets only add them, each attempt sends all
/// of them, and no digest includes them. An aborted move leaves them behind until they expire.</para>
/// <para><b>Why reads are linearizable.</b> A read of a frozen slot waits, since the target may already own the slot. A
/// read that begins after the target's first write gets a read index at or above the source's Freeze. So it finds the
/// slot frozen or gone, and never the old value.</para>
/// <para><b>Cost.</b> Freeze takes time linear in the results of all sessions (10 ms for a million), Accept in slots
/// and copied sessions. While a slot is staged, the target stores its keys twice.</para>
/// </remarks>
internal sealed class MoveRules(
    ChecksummedStore store, ExpiryIndex expiry, StagedKeys staged, SessionTable sessions, Lifetimes lifetimes, Ownership ownership,
    TransactionTable transactions)
{
    private IEnumerable<Pause> _remainingWork = [];

    private bool IsJoiningOrActive => ownership.State is ShardState.Joining or ShardState.Active;

    /// <summary>The last step's remaining work on the records, which may wait for the disk. It must finish before the next step.</summary>
    public IEnumerable<Pause> TakeRest()
    {
        var work = _remainingWork;
        _remainingWork = [];
        return work;
    }

    /// <summary>Applies a step, except for <see cref="TakeRest"/>.</summary>
    /// <param name="step">The step.</param>
    /// <param name="index">The index of its entry.</param>
    /// <param name="logTimeMs">The log time; an Accept may raise it.</param>
    /// <returns>False if it has no effect.</returns>
    public bool Apply(ShardLogEntry step, LogIndex index, ref long logTimeMs)
    {
        var hadEffect = step switch
        {
            ShardLogEntry.Begin s => Begin(s, index),
            ShardLogEntry.Cancel s => Outgoing(s.Move, OutgoingPhase.Copying) is { } move && End(move, OutgoingPhase.Cancelled),
            ShardLogEntry.Freeze s => Outgoing(s.Move, OutgoingPhase.Copying) is { } move && Freeze(move, index, logTimeMs),
            ShardLogEntry.Cede s => Outgoing(s.Move, OutgoingPhase.Frozen) is { } move && Cede(move),
            ShardLogEntry.Unfreeze s => Outgoing(s.Move, OutgoingPhase.Frozen) is { } move && End(move, OutgoingPhase.Cancelled),
            ShardLogEntry.Close s => Close(s.Move),
            ShardLogEntry.Receive s => Receive(s),
            ShardLogEntry.Stage s => Stage(s, logTimeMs),
            ShardLogEntry.Prepare s => Incoming(s.Id, s.Attempt) is { Phase: IncomingPhase.Staging } move && Prepare(move),
            ShardLogEntry.Accept s =>
                Incoming(s.Id, s.Attempt) is { Phase: IncomingPhase.Prepared } move && Accept(move, s, ref logTimeMs),
            ShardLogEntry.Abort s => Abort(s.Id),
            ShardLogEntry.Settle s => Settle(s),
            ShardLogEntry.Purge s => ownership.Purge.Step(s, store, expiry, out _remainingWork),
            ShardLogEntry.SetState s => SetState(s.State),
            ShardLogEntry.SetRing s => SetRing(s),
            ShardLogEntry.SetMode s => SetMode(s.Mode),
            ShardLogEntry.SetQuotas s => SetQuotas(s.Table),
            ShardLogEntry.Yield s => Yield(s, index),
            ShardLogEntry.Bookmark s => KeepBookmark(s, index),
            ShardLogEntry.SetInSync { IsIn: true } s => ownership.OutOfSync.Remove(s.Node),
            ShardLogEntry.SetInSync s => ownership.NeedsAllInSync && ownership.OutOfSync.Add(s.Node),
            ShardLogEntry.SetAccess or ShardLogEntry.Renew or ShardLogEntry.Hold or ShardLogEntry.SetOffset or ShardLogEntry.Evict
                or ShardLogEntry.RecoveryStep => throw new InvalidOperationException($"ShardSteps applies {step.GetType().Name} itself."),
        };
        if (hadEffect)
        {
            ownership.Changed();
        }

        if (hadEffect && step is not (ShardLogEntry.Stage or ShardLogEntry.Purge))
        {
            Refresh();
        }

        return hadEffect;
    }

    /// <summary>Updates all that is derived from the slots and moves. Must be called after they have changed.</summary>
    public void Refresh()
    {
        ownership.Changed();
        ownership.Recount();
        expiry.Held = ownership.Held;
        if (ownership.Staged.IsEmpty)
        {
            staged.Clear();
        }

        store.Journals.RemoveAll(journal => ownership.OutgoingByBegin.GetValueOrDefault(journal.Move.Begin) is not { Slots.Count: > 0 });
    }

    /// <summary>Sets the mode that follows a register epoch, as SetMode does.</summary>
    public void Switch(ShardMode mode)
    {
        if (SetMode(mode))
        {
            ownership.Changed();
        }
    }

    /// <summary>
    /// Forgets the outgoing moves that began after this entry, as if the log ended there. Their slots are not frozen yet, since a Freeze is
    /// only requested once the Begin is committed.
    /// </summary>
    public void ForgetAfter(LogIndex entry)
    {
        OutgoingMove[] doubtful = [.. ownership.Outgoing.Where(move => move.Begin > entry && move.Phase == OutgoingPhase.Copying)];
        if (doubtful.Length > 0)
        {
            Array.ForEach(doubtful, move => ownership.OutgoingByBegin.Remove(move.Begin));
            Refresh();
        }
    }

    /// <summary>
    /// The session that serves a write to a slot. Null if there is none; the answer is then <see cref="ResultCode.SessionExpired"/>.
    /// </summary>
    /// <remarks>
    /// <list type="number">
    /// <item>The shard's own session serves the slot, unless it existed when the slot was last frozen here to leave. In that case
    /// another shard may have executed its writes since, under the copy that moved with the slot. Only the copy that returned
    /// with the slot has their results. A session that was opened later was unknown elsewhere while the slot was away.</item>
    /// <item>A session of another group is served by the copy that arrived with the slot. If there is none, the session
    /// was not open at the source when the slot was frozen, or served another lineage there.</item>
    /// <item>So at each owner of a slot, only one table can execute a write (group, session, sequence), and it hands
    /// its results to the next owner's.</item>
    /// </list>
    /// </remarks>
    public SessionKey? SessionKeyOf(WriteIdentity.InSession once, Slot slot)
    {
        var isOwn = once.Origin == default || once.Origin == ownership.Group;
        var predatesDeparture = isOwn && ownership.DepartureOf(slot) is { } departure && once.Session.Index <= departure.FrozenAt;
        if (isOwn && !predatesDeparture)
        {
            return SessionKey.Own(once.Session);
        }

        var lineage = ownership.LineageOf(slot);
        return lineage == 0 ? null : new SessionKey(lineage, isOwn ? ownership.Group : once.Origin, once.Session);
    }

    /// <summary>Splits the slots of a move from here by the sessions that serve them. Ordered by the lowest slot.</summary>
    public static List<SlotSet> LineagesOf(Ownership ownership, SlotSet slots) =>
        [.. slots.Slots().GroupBy(s => (ownership.LineageOf(s), ownership.DepartureOf(s)?.FrozenAt ?? LogIndex.Zero)).Select(SlotSet.Of)];

    // These two methods find the move that a step refers to. They return null if the step is outdated.
    private OutgoingMove? Outgoing(LogIndex begin, OutgoingPhase phase) =>
        ownership.OutgoingByBegin.TryGetValue(begin, out var move) && move.Phase == phase ? move : null;

    private IncomingMove? Incoming(MoveId id, MoveAttempt attempt) =>
        ownership.IncomingById.TryGetValue(id, out var move) && move.IsUndecided && move.Attempt == attempt ? move : null;

    private bool Begin(ShardLogEntry.Begin step, LogIndex index)
    {
        var namesOtherGroup = ownership.Group != default && ownership.Group != step.Source;
        var isMalformed = step.Target == step.Source || step.Slots.Count == 0 || namesOtherGroup;
        var slotsAreFree = ownership.Owns(step.Slots) && !ownership.Leaving.Overlaps(step.Slots.Slots) && !ownership.IsRecovering;
        if (isMalformed || !slotsAreFree || ownership.OutgoingByBegin.Count >= Ownership.MaxMoves)
        {
            return false;
        }

        ownership.Group = step.Source;
        ownership.OutgoingByBegin.Add(index, new OutgoingMove(index, step.TargetShard, step.Target, step.Slots));
        return true;
    }

    private bool Freeze(OutgoingMove move, LogIndex index, long logTimeMs)
    {
        if (transactions.PartsIn(move.Slots.Slots).Any())
        {
            return false; // A transaction has prepared writes in these slots, and those cannot move.
        }

        move.Phase = OutgoingPhase.Frozen;
        move.FrozenAt = index;
        move.FrozenTimeMs = logTimeMs;
        var copies = new List<CopiedSession>();
        var lineages = LineagesOf(ownership, move.Slots.Slots);
        for (var i = 0; i < lineages.Count; i++)
        {
            var first = lineages[i].Lowest;
            var serving = CopiedSession.Of(
                sessions, ownership.LineageOf(first), ownership.DepartureOf(first)?.FrozenAt ?? LogIndex.Zero,
                ownership.Group, lineages[i], i, logTimeMs);

            // After a recovery, this shard may not know that the slots have been away. It then has both its own session and the copy
            // that came back. Its own session serves the slots, and comes first.
            var dropsTwins = lifetimes.Level >= FormatLevel.SlotRepair;
            copies.AddRange(dropsTwins ? serving.DistinctBy(static copy => (copy.Origin, copy.Id)) : serving);
        }

        move.Sessions = copies;
        return true;
    }

    // A bookmark tells the next leader how far the copy has come. It changes no replicated state, so this always returns false.
    private bool KeepBookmark(ShardLogEntry.Bookmark step, LogIndex index)
    {
        if (ownership.OutgoingByBegin.GetValueOrDefault(step.Move) is { Slots.Count: > 0 } move)
        {
            if (store.JournalOf(move) is not { } journal)
            {
                journal = new MoveJournal(move, index);
                store.Journals.Add(journal);
            }

            journal.Keep(step);
        }

        return false;
    }

    private bool Cede(OutgoingMove move)
    {
        Give(move.Slots.Next(), move.TargetShard, move.Target, move.FrozenAt);
        if (lifetimes.Level >= FormatLevel.SlotRepair)
        {
            ownership.Purge.Intact = ownership.Purge.Intact.Union(move.Slots.Slots);
        }

        return End(move, OutgoingPhase.Released);
    }

    // Gives up the slots that another shard owns under higher epochs. Moves that include such a slot can no longer be decided here, so they
    // are cancelled. The other slots of these moves stay here, until they are yielded too.
    private bool Yield(ShardLogEntry.Yield step, LogIndex index)
    {
        var yieldsTies = lifetimes.Level >= FormatLevel.SlotRepair;
        var outdatedSlots = SlotSet.Of(step.Slots.Entries()
            .Where(claim => ownership.Slots[claim.Slot] is { IsNone: false } here
                && (yieldsTies ? here <= claim.Epoch : here < claim.Epoch))
            .Select(static claim => claim.Slot));
        if (outdatedSlots.IsEmpty)
        {
            return false;
        }

        foreach (var move in ownership.Outgoing.Where(move => move.Slots.Slots.Overlaps(outdatedSlots)))
        {
            End(move, OutgoingPhase.Cancelled);
        }

        Give(step.Slots.Only(outdatedSlots), step.OwnerShard, step.Owner, index);
        return true;
    }

    private void Give(SlotEpochs slots, ShardId targetShard, GroupId target, LogIndex frozenAt)
    {
        var lineages = slots.Slots.Slots().Select(ownership.LineageOf).Where(l => l != 0).Distinct().Order().ToArray();
        ownership.Give(slots, targetShard, target, frozenAt);
        foreach (var lineage in lineages.Except(ownership.Lineages.Values)) // the lineages that have no slot here any more
        {
            sessions.RemoveLineage(lineage);
        }

        ownership.Purge.Pending = ownership.Purge.Pending.Union(slots.Slots);
    }

    private static bool End(OutgoingMove move, OutgoingPhase phase)
    {
        move.End(phase);
        return true;
    }

    // Removes a move that has ended.
    private bool Close(LogIndex begin)
    {
        var hasEnded = ownership.OutgoingByBegin.GetValueOrDefault(begin)?.Phase is OutgoingPhase.Released or OutgoingPhase.Cancelled;
        return hasEnded && ownership.OutgoingByBegin.Remove(begin);
    }

    private bool Receive(ShardLogEntry.Receive step)
    {
        if (ownership.IncomingById.TryGetValue(step.Id, out var move))
        {
            if (!move.IsUndecided || step.Attempt <= move.Attempt || !step.Slots.Equals(move.Slots))
            {
                return false;
            }
        }
        else
        {
            var isOver = step.Id.Begin <= ownership.FloorOf(step.Id.Source);
            var takesMoves = IsJoiningOrActive && ownership.IncomingById.Count < Ownership.MaxMoves;
            var slotsAreInUse = ownership.Staged.Overlaps(step.Slots.Slots) || ownership.Purge.Pending.Overlaps(step.Slots.Slots);
            if (isOver || !takesMoves || slotsAreInUse || step.Slots.Count == 0 || !ownership.MayTake(step.Slots))
            {
                return false;
            }

            var slotsAreEmpty = step.Slots.Slots.Slots().All(slot => store.Counts.BytesOf(slot) == 0);
            move = new IncomingMove(step.Id, step.SourceShard)
            {
                Phase = IncomingPhase.Staging,
                Slots = step.Slots,
                Lineages = step.Lineages,
                Digests = new UInt128[step.Slots.Count],
                HighestKey = slotsAreEmpty ? [] : null, // null: no bound for the stored keys is known
            };
            ownership.IncomingById.Add(step.Id, move);
        }

        move.Attempt = step.Attempt;
        move.Chunks = 0;
        return true;
    }

    private bool Stage(ShardLogEntry.Stage step, long logTimeMs)
    {
        if (Incoming(step.Id, step.Attempt) is not { } move || step.Number != move.Chunks)
        {
            return false;
        }

        var items = Chunk.Read(step.Items);
        var staging = new Staging(move, store, expiry, staged, lifetimes, logTimeMs);
        if (!staging.Fits(items))
        {
            return false;
        }

        _remainingWork = staging.Apply(items);
        move.Chunks++;
        return true;
    }

    private bool Prepare(IncomingMove move)
    {
        if (!IsJoiningOrActive)
        {
            return false;
        }

        move.Phase = IncomingPhase.Prepared;
        return true;
    }

    private bool Accept(IncomingMove move, ShardLogEntry.Accept step, ref long logTimeMs)
    {
        if (step.Chunks != move.Chunks || step.Digest != ItemDigest.OfMove(move.Slots, move.Digests, move.SessionsDigest(), step.LogTimeMs))
        {
            return false;
        }

        logTimeMs = lifetimes.Advance(logTimeMs, step.LogTimeMs);
        var firstNewLineage = ownership.LastLineage + 1; // The move's lineages get consecutive numbers from this one on.
        ownership.Take(move.Slots, move.Lineages);
        foreach (var copy in move.Sessions)
        {
            var key = new SessionKey(firstNewLineage + copy.Lineage, copy.Origin, copy.Id);
            var session = sessions.NewSession(key, copy.Terms, lifetimes.LastUseOf(copy, logTimeMs));
            session.MoveMark(copy.Mark);
            foreach (var result in copy.Results)
            {
                session.Record(in result);
            }

            sessions.Install(session);
        }

        move.Decide(IncomingPhase.Accepted);
        return true;
    }

    private bool Abort(MoveId id)
    {
        if (!ownership.IncomingById.TryGetValue(id, out var move))
        {
            if (id.Begin <= ownership.FloorOf(id.Source) || ownership.IncomingById.Count >= Ownership.MaxMoves)
            {
                return false;
            }

            ownership.IncomingById.Add(id, new IncomingMove(id, default) { Phase = IncomingPhase.Aborted });
            return true;
        }

        if (!move.IsUndecided)
        {
            return false;
        }

        ownership.Abort(move);
        return true;
    }

    private bool Settle(ShardLogEntry.Settle step)
    {
        if (step.Floor <= ownership.FloorOf(step.Source))
        {
            return false;
        }

        ownership.Floors[step.Source.Value] = step.Floor;
        ownership.RemoveIncoming(id => id.Source == step.Source && id.Begin <= step.Floor);
        return true;
    }

    private bool SetState(ShardState state)
    {
        var isAllowed = (ownership.State, state) switch
        {
            (ShardState.Joining, ShardState.Active or ShardState.Leaving) => true,
            (ShardState.Active, ShardState.Leaving) => true,
            (ShardState.Leaving, ShardState.Active) => true,
            (ShardState.Joining or ShardState.Leaving, ShardState.Retired) =>
                ownership.Slots.Count == 0 && ownership.IsSettled && transactions.IsEmpty,
            _ => false,
        };
        ownership.State = isAllowed ? state : ownership.State;
        return isAllowed;
    }

    private bool SetMode(ShardMode mode)
    {
        if (!ownership.Allows(mode))
        {
            return false;
        }

        var isNewMode = ownership.Mode != mode;
        if (isNewMode && !ownership.NeedsAllInSync)
        {
            // When mode sync or chain is left, the in-sync set is kept, because its members must still hold the entries proposed in that
            // mode. So the set is reset only by a later switch.
            ownership.OutOfSync.Clear();
        }

        ownership.Mode = mode;
        return isNewMode;
    }

    private bool SetQuotas(QuotaTable table)
    {
        var isAccepted = table.Version > ownership.Quotas.Version && StateMachine.KindOf(ownership.Mode) is null;
        ownership.Quotas = isAccepted ? table : ownership.Quotas;
        return isAccepted;
    }

    private bool SetRing(ShardLogEntry.SetRing step)
    {
        var before = (ownership.RingVersion, ownership.IsPaused);
        ownership.RingVersion = Math.Max(ownership.RingVersion, step.Version);
        ownership.IsPaused = step.IsPaused;
        return before != (ownership.RingVersion, ownership.IsPaused);
    }
}
