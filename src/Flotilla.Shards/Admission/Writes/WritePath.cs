using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards.Admission.Quotas;
using Flotilla.Shards.Admission.Scripting;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Hosting.Memory;
using Flotilla.Shards.Hosting.Modes;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State;
using Flotilla.Topology;

namespace Flotilla.Shards.Admission.Writes;

/// <summary>
/// The path of a write into the log: through the stages in their order, and then into the next entry. To add a rule that delays or refuses
/// writes, put a new <see cref="IWriteStage"/> at the head of the list. No new stage may hold a write back after the script stage, since
/// script rounds wait only for locks and heavy writes.
/// </summary>
/// <remarks>No write in a stage is in a log, so every refusal here is definite.</remarks>
internal sealed class WritePath : ReplicaPart
{
    private readonly HeldRequests _held;
    private readonly SyncModes _modes;
    private readonly CapacityRules _capacity;
    private readonly IWriteStage[] _stages;

    public WritePath(ReplicaContext context, HeldRequests held, SyncModes modes, CapacityRules capacity, MemoryClaim claim)
        : base(context)
    {
        _held = held;
        _modes = modes;
        _capacity = capacity;
        Quotas = new QuotaEnforcer(context, this, capacity.Quotas);
        Scripts = new ScriptQueues(context, this, capacity, claim);
        Locks = new LockQueue(context, this);
        Heavy = new HeavyWrites(context, this);
        _stages = [Quotas, Scripts, Locks, Heavy];
        Proposals = new Proposals(Options);
    }

    public QuotaEnforcer Quotas { get; }

    public ScriptQueues Scripts { get; }

    public LockQueue Locks { get; }

    public HeavyWrites Heavy { get; }

    /// <summary>The writes that have passed all stages.</summary>
    public Proposals Proposals { get; }

    /// <summary>When <see cref="Propose"/> has work, or a write that has passed all stages reaches its deadline.</summary>
    public Instant NextDeadline
    {
        get
        {
            var mayProposeMore = (Proposals.IsBehind && Proposals.HasGathered) || Proposals.Postponed.Count > 0;
            var next = mayProposeMore ? Now : Proposals.EarliestDeadline;
            foreach (var stage in _stages)
            {
                next = Instant.Min(next, stage.NextRelease);
            }

            return next;
        }
    }

    /// <summary>All writes that have passed the scripts are in the log.</summary>
    public bool HasProposedAll => !Proposals.HasGathered && CountIn(Locks) + CountIn(Heavy) == 0;

    /// <summary>Takes a valid write that its mode sends to the log.</summary>
    public void Enter(in PendingWrite write, ClockReading clock)
    {
        if (AnswerWithoutLog(write.Parsed.Command, clock.Now) is { } answer)
        {
            Output.Replies.Add((write.Id, answer));
        }
        else
        {
            Admit(in write, firstStage: 0);
        }
    }

    /// <summary>Passes a write that has waited in a stage on to the next stage.</summary>
    public void Pass(IWriteStage stage, HeldWrite write)
    {
        if (write.ClientDeadline <= Now)
        {
            Refuse(write, write.LateRefusal);
            return;
        }

        _held.Remove(write);
        var pending = new PendingWrite(write.Id, write.Parsed, write.ClientDeadline) { Script = write.Script };
        Admit(in pending, firstStage: Array.IndexOf(_stages, stage) + 1);
    }

    /// <summary>Refuses a write that has waited in a stage.</summary>
    public void Refuse(HeldWrite write, CommandResult refusal) => _held.Refuse(write, refusal);

    /// <summary>Answers a request that a stage has carried out without the log.</summary>
    public void Answer(HeldWrite write, CommandResult result)
    {
        _held.Remove(write);
        write.Answer(result, Output);
    }

    /// <summary>How many writes wait in a stage.</summary>
    public int CountIn(IWriteStage stage) => _held.CountOf(stage.WaitsFor);

    /// <summary>A lower bound for the earliest deadline of the writes that wait in a stage.</summary>
    public Instant NextRefusalIn(IWriteStage stage) => _held.EarliestDeadlineOf(stage.WaitsFor);

    /// <summary>Whether a key of a slot is locked, reserved or waited for.</summary>
    public bool IsLocked(Slot slot) => Locks.Holds(slot);

    /// <inheritdoc cref="LockQueue.HasReserved"/>
    public bool HasReserved(in ParsedCommand command) => Locks.HasReserved(command.Step);

    /// <summary>Whether a write to a slot may have passed the locks, and not be in the log yet.</summary>
    public bool HasUnproposed(Slot slot) => Proposals.HasGathered || Heavy.Holds(slot);

    /// <summary>Releases the writes whose turn it is, and proposes those that have passed all stages.</summary>
    public void Propose(bool isBehind, BusyCause? heldBy, ClockReading clock)
    {
        Proposals.IsBehind = isBehind;
        Proposals.HeldBy = heldBy;
        Proposals.Limits = Heavy.Limits;
        AdmitPostponed();
        foreach (var stage in _stages)
        {
            if (!Leads)
            {
                RefuseAllIn(stage, CommandResult.Of(ResultCode.NotLeader));
            }

            stage.Release(clock);
            if (_held.RefuseLate(stage.WaitsFor))
            {
                stage.ForgetRefused();
            }
        }

        if (Leads)
        {
            RefuseBeforeProposing();
        }

        var stampMs = Context.LogClock.Stamp(clock);
        var last = Proposals.Propose(Raft, stampMs, Now, Output);
        if (last != LogIndex.Zero)
        {
            Context.NoteProposed(last, stampMs, Now);
        }

        // Heavy writes must not overtake earlier ones that the log has refused.
        if (Proposals.Refusal is { } refusal)
        {
            RefuseAllIn(Heavy, refusal);
        }

        Quotas.Proposed();
        Heavy.Proposed();
        Scripts.Proposed();
    }

    /// <summary>
    /// The leader's refusal for a key whose slot is frozen or has moved away; null if the request may proceed. Refusing at once keeps such
    /// requests out of the log. If the slot was never here, only the log can answer, because the slot may be arriving.
    /// </summary>
    public CommandResult? KeyRefusal(ReadOnlySpan<byte> key, bool stale)
    {
        // The commands that open and close sessions have no key.
        if (stale || key.IsEmpty || !Leads)
        {
            return null;
        }

        // The refusal has a reason only if the slot is frozen or has moved away.
        return Machine.SlotRefusal(Slot.Of(key), stale) is { Reason: not null } refusal ? refusal : null;
    }

    private void Admit(in PendingWrite write, int firstStage)
    {
        for (var i = firstStage; i < _stages.Length; i++)
        {
            switch (_stages[i].Admit(in write))
            {
                case Verdict.Wait wait:
                    _held.Add(wait.Write, _stages[i].WaitsFor);
                    return;
                case Verdict.Refuse refuse:
                    Output.Replies.Add((write.Id, refuse.Refusal));
                    return;
            }
        }

        Proposals.Gather(write.Id, write.Parsed.Command, write.Deadline, write.Script);
    }

    // A write is postponed if its log entry had spent its memory budget, or if it is a script whose slot has changed since the script ran.
    // Such writes are admitted again. They begin a new entry, so that newer writes can't spend that entry's budget before them.
    private void AdmitPostponed()
    {
        if (Proposals.Postponed.Count > 0)
        {
            Proposals.EndEntry();
        }

        while (Proposals.Postponed.TryDequeue(out var write))
        {
            Array.ForEach(write.Parsed.Slots(), Scripts.AwaitAgain);

            // A script that must run again comes back in its original form, without a guard, and returns to the script stage. Other writes
            // have passed the scripts and locks already.
            var runsAgain = write.Script is not null && write.Parsed.Redis!.Head.Guard is null;
            Admit(in write, Array.IndexOf(_stages, runsAgain ? Scripts : Heavy));
        }
    }

    private void RefuseAllIn(IWriteStage stage, CommandResult refusal)
    {
        if (CountIn(stage) == 0)
        {
            return;
        }

        foreach (var write in _held.TakeAll(stage.WaitsFor))
        {
            write.Answer(refusal, Output);
        }

        stage.ForgetRefused();
    }

    // The conditions checked here may change while a write waits, so they are checked just before it is proposed.
    private void RefuseBeforeProposing()
    {
        if (Raft.ReplicasDiffer)
        {
            Proposals.Refuse(static (command, _) => command.NamesKey ? CommandResult.Of(new Reason.ReplicasDiffer()) : null, Output);
        }

        if (_capacity.Memory.Full.Count > 0)
        {
            Proposals.Refuse((command, _) => _capacity.RefusalForMemory(in command), Output);
        }

        if (Raft.Level < FormatLevel.Newest)
        {
            Proposals.Refuse((command, _) => command.Level > Raft.Level ? CommandResult.Of(ResultCode.NeedsUpgrade) : null, Output);
        }
    }

    private CommandResult? AnswerWithoutLog(in Command command, Instant now)
    {
        if ((KeyRefusal(command.Key.Span, stale: false) ?? Recall(in command)) is { } known)
        {
            return known;
        }

        if (command.WriteIdentity is WriteIdentity.ByKey { IsRetry: true, UntilMs: 0 } && Leads && Machine.LastTerm < Raft.Term)
        {
            // A new leader may not have applied the first attempt yet. The gateway retries.
            return CommandResult.Of(ResultCode.NotLeader);
        }

        if (Machine.RefusalOfEarlierStretch(in command) is { } settled)
        {
            return settled; // The log would give the same answer, only later.
        }

        return command.NamesKey && _modes.HeldUpBy(now) is { IsNone: false } silent
            ? CommandResult.Of(new Reason.SilentMember(silent))
            : null;
    }

    /// <summary>
    /// The stored result for a retry under an idempotency key; null if the retry must go into the log. In sync and chain, every in-sync
    /// member must hold the write before its result is returned. If that is not certain, the retry's own log entry waits for them.
    /// </summary>
    private CommandResult? Recall(in Command command)
    {
        if (command.WriteIdentity is not WriteIdentity.ByKey { IsRetry: true } || !Machine.TryRecall(in command, out var known))
        {
            return null;
        }

        var isStoredByAll = !Ownership.NeedsAllInSync || (!Machine.IsPaused && _modes.HeldByAll >= LastApplied);
        return isStoredByAll && Machine.KnowsVersionOf(in command) ? known : null;
    }
}
