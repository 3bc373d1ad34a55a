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
/// <para>Register epochs (docs/internals/registers.md): which log entries have an effect while an epoch runs, and how its end
/// changes the records.</para>
/// <list type="number">
/// <item>While an epoch runs (<see cref="EpochState.IsRunning"/>), only its merge changes records, and log time is paused.
/// Commands return the stored result of an earlier execution, or <see cref="ResultCode.InOtherMode"/> (<see cref="WhileEpochRuns"/>),
/// and change no session. Steps of moves and switches of the mode have no effect. Nothing expires.</item>
/// <item>So the state below the overlays is the same at every replica, however much of the epoch it has applied, and
/// acknowledged writes of the old mode remain (hazard 52).</item>
/// <item>The end of an epoch ends all sessions. So a state within the epoch decides the outcome of an earlier attempt
/// in a session for good. Either its result is stored, or it was not executed and never will be: until the end no
/// command is executed, and afterwards its session is unknown.</item>
/// <item>One step applies at any time: <see cref="ShardLogEntry.SetAccess"/>, since users and permissions must also change while an epoch
/// runs for weeks. It is outside the state that epochs need to be constant. It changes only the document and its version, and it reads only
/// them and whether the shard is retired. Nothing else reads them: neither commands, moves, registers nor a merge. It never advances log
/// time. So it has the same effect anywhere between its neighbours in the log, and 1 to 3 hold for all other state. Images and digests
/// contain the document as of their last entry, within an epoch too.</item>
/// <item>Settlements also apply at any time. No epoch opens while the shard has parts, so they change only decisions and the floor.</item>
/// </list>
/// </content>
public sealed partial class StateMachine
{
    /// <summary>
    /// The log's decisions about register epochs. Only for the state machine's thread. <see cref="EpochLog.Forget"/>
    /// may be called after an end.
    /// </summary>
    public EpochLog Epochs { get; }

    /// <summary>How the last applied entry changed epochs. None unless it was an <see cref="EpochStep"/> that had an effect.</summary>
    public EpochChange LastEpochChange { get; private set; }

    /// <summary>
    /// The index of the last applied configuration entry, with which an Open is proposed. 0 before the first, and if an
    /// image of format 4 or earlier did not contain it.
    /// </summary>
    public LogIndex ConfigurationIndex { get; private set; }

    /// <summary>Whether the last applied configuration is a joint configuration.</summary>
    public bool IsConfigurationJoint { get; private set; }

    /// <summary>
    /// False while an entry is paused, and from a merge until its end is forgotten, since an image would lack the tombstones (hazard 51).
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
    /// The answer to a command while an epoch runs: the stored result if the command was executed before, otherwise
    /// that it has no effect. Changes nothing.
    /// </summary>
    /// <remarks>
    /// <see cref="ResultCode.InOtherMode"/> is definite: the write was not executed. So there are other answers when
    /// this replica cannot know that:
    /// <list type="bullet">
    /// <item>The session was opened after this epoch's Open, so this replica's state is too old. A session of another
    /// shard may have arrived with slots since. The answer is <see cref="ResultCode.NotLeader"/>.</item>
    /// <item>The slot is not here. Its stored results moved with it, so the answer points to the new owner.</item>
    /// <item>The session is over, perhaps because an earlier epoch ended. Its results are gone:
    /// <see cref="ResultCode.SessionExpired"/>.</item>
    /// </list>
    /// </remarks>
    public CommandResult WhileEpochRuns(in Command command)
    {
        var slot = Slot.Of(command.Key.Span);
        switch (command.WriteIdentity)
        {
            case WriteIdentity.InSession once
                when MoveRules.SessionKeyOf(once, slot) is { } key && Sessions.TryRecall(key, once, slot, LogTimeMs, out var answer):
                return answer;
            case WriteIdentity.InSession or WriteIdentity.ByKey when SlotRefusal(slot, stale: false) is { } away:
                return away;
            case WriteIdentity.InSession once
                when once.Session.Index.Value > Epochs.State.Origin.Value || (once.Origin != default && once.Origin != Ownership.Group):
                return CommandResult.Of(ResultCode.NotLeader);
            case WriteIdentity.InSession { IsRetry: true } once
                when MoveRules.SessionKeyOf(once, slot) is not { } known || !Sessions.IsOpen(known, LogTimeMs):
                return CommandResult.Of(ResultCode.SessionExpired);
            case WriteIdentity.ByKey once when IdempotencyKeys.TryRecall(once, in command, slot, LogTimeMs, out var answer):
                return answer;
            case WriteIdentity.ByKey once when LogKeys.TryRead(once.Key.Span, out _):
                return RefusalOfEarlierStretch(in command) ?? CommandResult.Of(ResultCode.NotLeader);
            default:
                return CommandResult.Of(ResultCode.InOtherMode);
        }
    }

    /// <summary>
    /// Refuses a write under a key of a stretch of the log that is over (<see cref="LogKeys"/>). The refusal holds for
    /// all attempts. Null for other writes, and if the result is stored. Changes nothing.
    /// </summary>
    /// <remarks>
    /// Any replica may refuse, however old its state. It has applied everything up to the end of the stretch, and later
    /// no log executes such a write.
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

        // After the key's end time, its result may have been deleted.
        return once.UntilMs != 0 && once.WallTimeAt(LogTimeMs, Ownership.Time) is var wallMs && once.UntilMs <= wallMs
            ? CommandResult.Of(new Reason.KeyEnded(wallMs))
            : CommandResult.Of(new Reason.StretchEnded(Epochs.State.IsRunning ? Version.None : StretchOf(slot)));
    }

    /// <summary>
    /// Whether a write of a register epoch took effect, once the end of that epoch is applied here. True if this write or
    /// a newer one of the epoch did. False if it did not and never will. Null if later writes or deletes hide the answer.
    /// </summary>
    internal bool? WasDone(Version attempt, ReadOnlySpan<byte> key)
    {
        var slot = Slot.Of(key);
        if (SlotRefusal(slot, stale: false) is not null || Ownership.EpochOf(slot) < attempt.SlotEpoch)
        {
            return null; // The slot has moved, or the attempt's slot epoch shows a later owner.
        }

        if (Ownership.EpochOf(slot) == attempt.SlotEpoch && LastEnd?.WasDone(attempt, key) is { } wasDone)
        {
            return wasDone;
        }

        // Versions of a key only rise. So an older version shows that the write did not take effect. So does a missing
        // record, if no record was removed since.
        if (!_store.TryGet(key, out var record))
        {
            return Ownership.EpochOf(slot) == attempt.SlotEpoch && Removals.NoneFrom(attempt.ModeEpoch, slot) ? false : null;
        }

        return record.Version.CompareTo(attempt) < 0 ? false
            : record.Version.SlotEpoch == attempt.SlotEpoch && record.Version.ModeEpoch == attempt.ModeEpoch ? true
            : null;
    }

    /// <summary>Whether a version is of the register epoch that ended last.</summary>
    internal bool IsOfLastEpoch(Version version) => LastEnd?.IsOf(version) == true;

    /// <summary>The slot epoch and mode epoch that writes to a slot get now; see <see cref="LogKeys"/>.</summary>
    public Version StretchOf(Slot slot) => new(Ownership.EpochOf(slot), Epochs.State.ModeEpoch, 0, 0);

    /// <summary>A version with the epoch of a key's slot, for a transaction whose keys have several slots.</summary>
    internal Version InSlotOf(ReadOnlySpan<byte> key, Version version) => version with { SlotEpoch = Ownership.EpochOf(Slot.Of(key)) };

    // The slots and voters of an epoch are fixed, so nothing that would change them may be under way.
    private bool MayOpen(RegisterKind kind, LogIndex configuration) =>
        configuration == ConfigurationIndex && !IsConfigurationJoint
        && !Ownership.HasMoves && Ownership.State == ShardState.Active && KindOf(Ownership.Mode) == kind && !Transactions.HasParts;

    /// <summary>Applies a step of a register epoch.</summary>
    internal IEnumerable<Pause> StepEpoch((EpochStep Step, LogIndex Configuration) entry, LogIndex index)
    {
        if (entry.Step is EpochStep.Merge merge && Epochs.Takes(merge))
        {
            foreach (var pause in _store.ForEach(merge.Items, static item => item.Key, item => Epochs.Merge(in item)))
            {
                yield return pause;
            }

            entry.Step = merge with { Items = [] };
        }

        var next = Epochs.State.Next;
        LastEpochChange = Epochs.Apply(
            entry.Step, index.Value,
            entry.Step is EpochStep.Open open && MayOpen(open.Kind, entry.Configuration));
        if (LastEpochChange != EpochChange.Ended)
        {
            yield break;
        }

        LastEnd = new LastEnd(Epochs.State.ModeEpoch);
        foreach (var (key, stamp) in Epochs.Tombstones)
        {
            LastEnd.Note(key.Span, stamp.Version);
        }

        RaiseModeEpoch();
        Sessions.Clear();
        if (next is { } mode)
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
