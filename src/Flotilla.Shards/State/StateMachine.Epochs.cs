using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Raft.Membership;
using Flotilla.Registers;
using Flotilla.Registers.Epochs;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State.Epochs;
using Flotilla.Shards.State.ExactlyOnce;
using Flotilla.Shards.State.Moves;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.State;

/// <content>
/// <para>What the log does in the leaderless modes, quorum and async (docs/internals/registers.md). A <em>register epoch</em> is a period
/// in which writes bypass the log: each voter stores them in its <em>overlay</em>, a table on top of the unchanging records. An Open entry
/// starts the epoch, and Merge entries end it by copying the overlays into the records.</para>
/// <para>The <em>mode epoch</em> and the <em>slot epoch</em> are something else: counters in each version. The mode epoch rises when a
/// register epoch begins or ends, and the slot epoch rises when the slot moves to another shard. A <em>stretch</em> is a period in which
/// neither counter changes. Some idempotency keys are valid only in one stretch (<see cref="LogKeys"/>). The invariants:</para>
/// <list type="number">
/// <item>While a register epoch runs, only its merge changes records. Log time is paused, so nothing expires. Slot moves, mode switches
/// and commands in the log have no effect (<see cref="WhileEpochRuns"/>). So all replicas have the same records below their overlays,
/// however far each has applied the log, and no acknowledged write of the old mode is lost.</item>
/// <item>The end of a register epoch ends all client sessions. So if a session's write has no stored result during the epoch, the write
/// will never be executed: no command runs until the epoch ends, and afterwards the session is unknown.</item>
/// <item>Users and permissions can change at any time (<see cref="ShardLogEntry.SetAccess"/>), since an epoch may run for weeks. This is
/// safe because that step does not advance log time, and no command, move or merge reads the users.</item>
/// <item>The clean-up steps of transactions also apply at any time. They change no record, because no epoch opens while the shard
/// has prepared writes.</item>
/// </list>
/// </content>
public sealed partial class StateMachine
{
    /// <summary>The state of register epochs according to the log. Only for the state machine's thread.</summary>
    public EpochLog Epochs { get; }

    /// <summary>How the last applied entry changed epochs. None unless it was an <see cref="EpochStep"/> that had an effect.</summary>
    public EpochChange LastEpochChange { get; private set; }

    /// <summary>
    /// The index of the last applied configuration entry, which an Open must name; 0 for none, or if an old image lacked it.
    /// </summary>
    public LogIndex ConfigurationIndex { get; private set; }

    /// <summary>Whether the last applied configuration is a joint configuration.</summary>
    public bool IsConfigurationJoint { get; private set; }

    /// <summary>
    /// False in the middle of an entry or of a merge, when a snapshot would lack the tombstones of the merge.
    /// </summary>
    public bool MayTakeImage => !Epochs.IsMerging && !IsPaused;

    /// <summary>Whether an Open of this kind would have an effect if it were the next entry.</summary>
    public bool MayOpen(RegisterKind kind) => !Epochs.State.IsRunning && MayOpen(kind, ConfigurationIndex);

    /// <summary>What a replica must know of the running epoch. O(1).</summary>
    /// <param name="self">The replica's node.</param>
    public EpochTerms TermsFor(NodeId self) =>
        Epochs.TermsFor(self.Value, Ownership.Slots, _store, LogTimeMs) with { Mark = Renewal.Mark };

    /// <summary>The kind of epoch of a mode; null for modes that use the log.</summary>
    public static RegisterKind? KindOf(ShardMode mode) => mode switch
    {
        ShardMode.Quorum => RegisterKind.Quorum,
        ShardMode.Async => RegisterKind.Async,
        _ => null,
    };

    /// <summary>
    /// Answers a command while a register epoch runs, and changes nothing. A retry of an executed write gets its stored result. Most other
    /// commands get <see cref="ResultCode.InOtherMode"/>, which promises that the write was never executed.
    /// </summary>
    public CommandResult WhileEpochRuns(in Command command)
    {
        var slot = Slot.Of(command.Key.Span);
        return command.WriteIdentity switch
        {
            WriteIdentity.InSession write => AnswerSessionWrite(write, slot),
            WriteIdentity.ByKey write => AnswerKeyedWrite(write, in command, slot),
            _ => CommandResult.Of(ResultCode.InOtherMode),
        };
    }

    private CommandResult AnswerSessionWrite(WriteIdentity.InSession write, Slot slot)
    {
        var session = MoveRules.SessionKeyOf(write, slot);
        if (session is not null && Sessions.TryRecall(session.Value, write, slot, LogTimeMs, out var storedResult))
        {
            return storedResult;
        }

        if (SlotRefusal(slot, stale: false) is { } slotIsElsewhere)
        {
            return slotIsElsewhere; // The stored results have moved away with the slot, so the answer points to the new owner.
        }

        var isNewerThanEpoch = write.Session.Index.Value > Epochs.State.Origin.Value;
        var isFromOtherShard = write.Origin != default && write.Origin != Ownership.Group;
        if (isNewerThanEpoch || isFromOtherShard)
        {
            return CommandResult.Of(ResultCode.NotLeader); // This replica's state may be too old to know the session.
        }

        // The results of an ended session are gone, so nobody knows whether an earlier attempt of a retry was executed.
        var hasEnded = session is null || !Sessions.IsOpen(session.Value, LogTimeMs);
        return CommandResult.Of(write.IsRetry && hasEnded ? ResultCode.SessionExpired : ResultCode.InOtherMode);
    }

    private CommandResult AnswerKeyedWrite(WriteIdentity.ByKey write, in Command command, Slot slot)
    {
        if (SlotRefusal(slot, stale: false) is { } slotIsElsewhere)
        {
            return slotIsElsewhere;
        }

        if (IdempotencyKeys.TryRecall(write, in command, slot, LogTimeMs, out var storedResult))
        {
            return storedResult;
        }

        var namesStretch = LogKeys.TryRead(write.Key.Span, out _);
        if (!namesStretch)
        {
            return CommandResult.Of(ResultCode.InOtherMode);
        }

        // If the key's stretch is not over here, this replica may be behind, so the client must ask another.
        return RefusalOfEarlierStretch(in command) ?? CommandResult.Of(ResultCode.NotLeader);
    }

    /// <summary>
    /// Refuses a write whose idempotency key is valid only in a stretch that is over. Null for other writes, and if the write's result is
    /// stored. Changes nothing.
    /// </summary>
    /// <remarks>
    /// The refusal holds for all attempts, even if this replica lags: it has applied the whole stretch, and no log runs the write later.
    /// </remarks>
    public CommandResult? RefusalOfEarlierStretch(in Command command)
    {
        if (command.WriteIdentity is not WriteIdentity.ByKey once || !LogKeys.TryRead(once.Key.Span, out var stretch))
        {
            return null;
        }

        var slot = Slot.Of(command.Key.Span);
        if (SlotRefusal(slot, stale: false) is not null
            || stretch.CompareTo(StretchOf(slot)) >= 0
            || IdempotencyKeys.TryRecall(once, in command, slot, LogTimeMs, out _))
        {
            return null;
        }

        // After the idempotency key has expired, its result may have been deleted, so the refusal must not claim that the write never ran.
        if (once.UntilMs != 0)
        {
            var wallMs = once.WallTimeAt(LogTimeMs, Ownership.Time);
            if (once.UntilMs <= wallMs)
            {
                return CommandResult.Of(new Reason.KeyEnded(wallMs));
            }
        }

        return CommandResult.Of(new Reason.StretchEnded(Epochs.State.IsRunning ? Version.None : StretchOf(slot)));
    }

    /// <summary>
    /// Whether the leaderless write with the version <paramref name="attempt"/> took effect, once its register epoch has ended here. True
    /// if this write or a newer write of the same epoch did. False if it did not and never will. Null if later writes or deletes hide the
    /// answer.
    /// </summary>
    internal bool? WasDone(Version attempt, ReadOnlySpan<byte> key)
    {
        var slot = Slot.Of(key);
        if (SlotRefusal(slot, stale: false) is not null || Ownership.EpochOf(slot) < attempt.SlotEpoch)
        {
            return null; // The slot has moved, or the attempt's slot epoch shows a later owner.
        }

        var slotHasStayed = Ownership.EpochOf(slot) == attempt.SlotEpoch;
        if (slotHasStayed && LastEnd?.WasDone(attempt, key) is { } wasDone)
        {
            return wasDone;
        }

        if (!_store.TryGet(key, out var record))
        {
            // A missing record proves that the write did not take effect, but only if no record was removed since.
            var noneWasRemoved = slotHasStayed && Removals.NoneFrom(attempt.ModeEpoch, key);
            return noneWasRemoved ? false : null;
        }

        if (record.Version.CompareTo(attempt) < 0)
        {
            return false; // The versions of a key only rise, so the write has never replaced this older record.
        }

        // A record from the same register epoch is this write or a newer one. A record from a later time proves nothing.
        var isOfSameEpoch = record.Version.SlotEpoch == attempt.SlotEpoch && record.Version.ModeEpoch == attempt.ModeEpoch;
        return isOfSameEpoch ? true : null;
    }

    /// <summary>Whether a version is of the register epoch that ended last.</summary>
    internal bool IsOfLastEpoch(Version version) => LastEnd?.IsOf(version) == true;

    /// <summary>The slot's current stretch: the slot epoch and the mode epoch that writes to the slot get now.</summary>
    public Version StretchOf(Slot slot) => new(Ownership.EpochOf(slot), Epochs.State.ModeEpoch, 0, 0);

    /// <summary>A version with the epoch of a key's slot, for a transaction whose keys have several slots.</summary>
    internal Version InSlotOf(ReadOnlySpan<byte> key, Version version) => version with { SlotEpoch = Ownership.EpochOf(Slot.Of(key)) };

    // The slots and voters of an epoch are fixed, so nothing that would change them may be under way.
    private bool MayOpen(RegisterKind kind, LogIndex configuration)
    {
        var votersAreStable = configuration == ConfigurationIndex && !IsConfigurationJoint;
        var slotsAreStable = !Ownership.HasMoves && Ownership.State == ShardState.Active;
        return votersAreStable && slotsAreStable && KindOf(Ownership.Mode) == kind && !Transactions.HasParts;
    }

    /// <summary>Applies a step of a register epoch.</summary>
    internal IEnumerable<Pause> StepEpoch((EpochStep Step, LogIndex Configuration) entry, LogIndex index)
    {
        if (entry.Step is EpochStep.Merge merge && Epochs.Takes(merge))
        {
            foreach (var pause in _store.ForEach(merge.Items, static item => item.Key, item => Epochs.Merge(in item)))
            {
                yield return pause;
            }

            // The items were merged above, with pauses for the disk. Apply does only the rest of the step.
            entry.Step = merge with { Items = [] };
        }

        var nextMode = Epochs.State.Next;
        var mayOpen = entry.Step is EpochStep.Open open && MayOpen(open.Kind, entry.Configuration);
        LastEpochChange = Epochs.Apply(entry.Step, index.Value, mayOpen);
        if (LastEpochChange != EpochChange.Ended)
        {
            yield break;
        }

        // The epoch has ended. A key that it removed has no record, so retries need the version of its tombstone.
        LastEnd = LastEnd.After(Epochs);
        Removals.NoteMerge(Epochs.State.ModeEpoch - 1, Epochs.Tombstones.Select(static tombstone => tombstone.Key));
        RaiseModeEpoch();
        Sessions.Clear();
        if (nextMode is { } mode)
        {
            MoveRules.Switch(mode);
        }
    }

    /// <summary>Applies a configuration entry.</summary>
    internal IEnumerable<Pause> AdoptConfiguration(in Entry entry)
    {
        var configuration = ConfigurationCodec.Decode(entry.Payload.Span)
            ?? throw new MalformedPayloadException("it names no configuration", 0);
        ConfigurationIndex = entry.Index;
        IsConfigurationJoint = configuration.IsJoint;
        Level = configuration.Level;
        return RenewAfterRecovery(entry, configuration);
    }
}
