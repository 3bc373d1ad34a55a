using Flotilla.Raft;
using Flotilla.Registers;
using Flotilla.Registers.Epochs;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Hosting.Epochs;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Epochs;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Shards.Drivers.Epochs;

/// <summary>
/// Opens and ends a shard's <em>register epochs</em>, the periods in the leaderless modes quorum and async (docs/internals/registers.md).
/// As the leader it proposes the log entries Open, Seal (stop serving), Merge (copy one <em>part</em> of the voters' writes into the log)
/// and Reopen. It decides from the applied state, so a new leader can continue. Callers repeat their requests.
/// </summary>
/// <remarks>
/// <para><b>Safety.</b> <see cref="EpochLog"/> decides whether a step has an effect when the step is applied. So a step
/// that is late, repeated or from a replaced leader has none. This class adds:</para>
/// <list type="number">
/// <item><b>No configuration entry is inside an epoch.</b> <c>Raft.HoldsMembers</c> blocks membership changes. It is
/// false only for a leader that has applied an entry of its own term, sees no epoch and has no Open under way.
/// Conversely, an Open names the last applied configuration, and has no effect if another one precedes it.</item>
/// <item><b>The merge is complete.</b> The last part is proposed only after all earlier parts of the same reading, in
/// one term. So it follows them in every log that contains it. A new term or a reopened epoch starts a new reading and
/// drops the parts of earlier ones.</item>
/// <item><b>Leaving async reads every voter.</b> A voter that is only heard under another data directory is not needed,
/// since it has lost its data. A forced switch also skips voters that are silent or don't let themselves be read to the
/// end, and names them. Until the Seal, a node with overfull memory counts as silent.</item>
/// <item><b>The voters to read are fixed</b> with the first part of the merge. Only a new reading changes them.</item>
/// <item><b>An async epoch is sealed only while every voter answers</b>, unless the switch is forced. It reopens under
/// another name if the merge makes no progress for <see cref="ReplicaOptions.MergeTimeoutMs"/>.</item>
/// </list>
/// <para><b>Progress.</b> One step is under way at a time, except that merge parts follow each other. It ends when it is applied,
/// or when this replica no longer leads. A step without effect is proposed again after a pause. Each step sets the next deadline
/// in the future, or to never if only an entry, an answer or a message can change anything. Each of these leads to a step.</para>
/// </remarks>
internal sealed class EpochDriver(ReplicaOptions options, Func<byte[], LogIndex?> propose, Func<ShardMode, LogIndex?> setMode)
{
    private const double RetryMs = 200; // The pause before a step is proposed again.
    private const double FullLogRetryMs = RetryMs / 10; // The pause before a part of the merge is offered to a full log again.
    private const double SealWaitMs = 10; // How long a merge waits for all voters to apply the Seal.
    private const double SwitchMs = 5000; // How long a request for another mode stays in force.
    private const double AfterReopenMs = 2000; // How long a reopened epoch is not sealed again.

    private static readonly Instant Past = new(long.MinValue / 2);

    private readonly ReplacedDirectories _replacedDirectories = new();
    private EpochLeadership? _leading; // Null while this replica does not lead.
    private RegisterEpoch _epochToRenew; // The epoch that a caller has asked to restart.
    private bool _isLogRequested; // A caller needs log entries that an epoch forbids.

    // Cooldowns: when this driver may repeat what it has just done or undone. Other leaders do not know these times.
    private Instant _logNeededUntil = Past; // No epoch should run before this time.
    private Instant _openAgainAt;
    private Instant _sealAgainAt = Past;

    /// <summary>When <see cref="Step"/> has work, if nothing is applied, received or requested before.</summary>
    public Instant NextDeadline { get; private set; } = Instant.Never;

    /// <summary>An Open is under way. A write that enters the log now would follow it.</summary>
    public bool IsOpening => _leading?.Work is EpochWork.Awaiting { IsOpen: true };

    /// <summary>The open epoch is about to be sealed.</summary>
    public bool IsSealing { get; private set; }

    /// <summary>Whether a step is under way or requested, so that the group must not become quiescent.</summary>
    public bool IsBusy { get; private set; }

    /// <summary>A part of the merge waits to be proposed.</summary>
    public bool HasPart => _leading?.Work is EpochWork.Reading { Part: not null };

    /// <summary>
    /// The voters that a switch waits for; otherwise those that the merge does not read. After the epoch,
    /// <see cref="EpochState.Lost"/> names them.
    /// </summary>
    public IReadOnlyList<NodeId> Missing => _leading switch
    {
        { Silent: { Count: > 0 } silent } => silent,
        { Work: EpochWork.Reading reading } => reading.Lost,
        { Work: EpochWork.Merged merged } => merged.Lost,
        _ => [],
    };

    // After so long without progress, a forced merge starts over without the voters that can't be read.
    private double GiveUpMs => 2.0 * options.MergeTimeoutMs;

    private double RoundMs => 2.0 * options.Raft.ElectionTimeoutMs;

    /// <summary>Requests entries that an epoch forbids: the running epoch ends, and none opens for a while.</summary>
    public void WishForLog() => _isLogRequested = true;

    /// <summary>Restarts this epoch.</summary>
    public void Renew(RegisterEpoch epoch) => _epochToRenew = epoch;

    /// <summary>
    /// Requests another mode. Only for a leader that has applied an entry of its term. Repeat the call until it returns done.
    /// </summary>
    public SwitchState Switch(ShardMode mode, bool force, StateMachine machine, Instant now)
    {
        if (_leading is not { } leading)
        {
            return SwitchState.NotLeader;
        }

        var state = machine.Epochs.State;
        var kind = StateMachine.KindOf(mode); // Null for a mode that uses the log.
        var isOpenInKind = state.IsRunning && !state.IsSealed && state.Kind == kind;
        var canOpenEpoch = machine.Ownership.State == ShardState.Active;
        var isInRequestedMode = kind is null ? !state.IsRunning : isOpenInKind || !canOpenEpoch;
        if (machine.Ownership.Mode == mode && isInRequestedMode)
        {
            leading.Switch = null;
            return SwitchState.Done;
        }

        leading.Switch = (mode, force, now.PlusMs(SwitchMs));
        return state is { IsRunning: true, IsSealed: false } && !force && leading.Silent.Count > 0
            ? SwitchState.HeldUp
            : SwitchState.UnderWay;
    }

    /// <inheritdoc cref="ReplacedDirectories.Observe"/>
    public void Heard(NodeId node, Incarnation heard, Incarnation configured, Instant now) =>
        _replacedDirectories.Observe(node, heard, configured, now);

    /// <summary>Receives a part of the merge from the registers.</summary>
    public void ReceiveMerged(RegisterEffect.Merged part)
    {
        if (_leading?.Work is EpochWork.Reading reading && part.Epoch == reading.Epoch)
        {
            reading.Part = part;
        }
    }

    /// <summary>Takes the next step. Call it after each batch of inputs. True if it proposed an entry or sent heartbeats.</summary>
    public bool Step(StateMachine machine, Raft.Raft raft, RegisterHost host, ClockReading clock)
    {
        var state = machine.Epochs.State;
        NextDeadline = Instant.Never;
        if (raft.Role != Role.Leader || _leading?.Term != raft.Term)
        {
            ResetForTerm(raft, host, clock);
        }

        _leading?.NoteApplied(machine.LastApplied);
        var isUpToDate = _leading is not null && machine.LastTerm == raft.Term;
        raft.HoldsMembers = !isUpToDate || state.IsRunning || IsOpening;
        var wantsEpoch = !state.IsRunning && StateMachine.KindOf(machine.Ownership.Mode) is not null
            && machine.Ownership.State == ShardState.Active;
        IsBusy = wantsEpoch || state.IsSealed;
        IsSealing = false;
        if (_leading is not { } leading || !isUpToDate || !raft.AcceptsProposals)
        {
            return false;
        }

        var now = clock.Now;
        if (leading.Switch is { } request && request.Until <= now)
        {
            leading.Switch = null;
        }

        if (_isLogRequested || (state.IsRunning && raft.IsHeldBack))
        {
            _isLogRequested = false;
            _logNeededUntil = now.PlusMs(options.LogWishMs);
        }

        IsBusy |= now < _logNeededUntil || leading.Switch is not null || leading.Work is EpochWork.Awaiting;
        if (leading.Work is EpochWork.Awaiting)
        {
            IsSealing = state is { IsRunning: true, IsSealed: false };
            return false;
        }

        var hasNotified = NotifyFollowers(leading, state, raft, now);
        var hasProposed = state switch
        {
            { IsRunning: false } => StepBetweenEpochs(leading, machine, raft, now),
            { IsSealed: false } => StepOpenEpoch(leading, state, machine, raft, host, now),
            _ => StepSealedEpoch(leading, state, raft, host, clock),
        };
        raft.HoldsMembers |= IsOpening;
        NextDeadline = Instant.Min(NextDeadline, leading.Switch?.Until ?? Instant.Never);
        return hasNotified || hasProposed;
    }

    // Tells the followers at once what to apply, and not with the next heartbeat, because requests wait meanwhile.
    private static bool NotifyFollowers(EpochLeadership leading, EpochState state, Raft.Raft raft, Instant now)
    {
        if (leading.Reported == (state.Epoch, state.IsSealed))
        {
            return false;
        }

        leading.Reported = (state.Epoch, state.IsSealed);
        leading.Round = new HeartbeatRound(raft.BeginRound(now), now, leading.Silent);
        return true;
    }

    // The term has changed, or this replica no longer leads. Steps from before may not be in the log.
    private void ResetForTerm(Raft.Raft raft, RegisterHost host, ClockReading clock)
    {
        if (_leading is not null)
        {
            StopReading(_leading, host, clock);
        }

        _leading = raft.Role == Role.Leader ? new EpochLeadership(raft.Term) : null;
        _isLogRequested &= _leading is not null;
    }

    // No epoch runs, so the log serves. A switch of the mode comes first, then other requests for the log.
    private bool StepBetweenEpochs(EpochLeadership leading, StateMachine machine, Raft.Raft raft, Instant now)
    {
        leading.Work = EpochWork.None; // The applied state has the names of the lost voters now.
        leading.Round = null;
        if (leading.Switch is { } request && request.Mode != machine.Ownership.Mode && machine.Ownership.Allows(request.Mode))
        {
            return AwaitOrRetry(leading, setMode(request.Mode), now);
        }

        if (StateMachine.KindOf(machine.Ownership.Mode) is not { } kind)
        {
            return false;
        }

        if (now < _logNeededUntil || now < _openAgainAt)
        {
            NextDeadline = _logNeededUntil > _openAgainAt ? _logNeededUntil : _openAgainAt;
            return false;
        }

        var configuration = raft.ConfigurationAt(machine.LastApplied);
        var isChangingMembers = raft.ConfigurationIndex > machine.LastApplied || configuration.IsJoint;
        if (!machine.MayOpen(kind) || isChangingMembers || configuration.Voters.Count == 0 || raft.ReplicasDiffer)
        {
            return false; // Later entries will remove the obstacle.
        }

        // If Raft proposes an entry that records the voters' data directories, that entry must be applied first.
        if (raft.NameIncarnations(now))
        {
            return leading.Await(raft.Log.LastIndex);
        }

        _openAgainAt = now.PlusMs(RetryMs);
        var open = new EpochStep.Open(kind, [.. configuration.Voters.Select(static voter => voter.Value)]);
        return AwaitOrRetry(leading, propose(EpochStepCodec.Encode(open, machine.ConfigurationIndex)), now, isOpen: true);
    }

    // The registers serve until there is a reason to end the epoch.
    private bool StepOpenEpoch(
        EpochLeadership leading, EpochState state, StateMachine machine, Raft.Raft raft, RegisterHost host, Instant now)
    {
        ShardMode? nextMode = leading.Switch is { } request && request.Mode != machine.Ownership.Mode ? request.Mode : null;
        var needsRenewal = host.Registers.WantsRenewal || _epochToRenew == state.Epoch;
        IsSealing = nextMode is not null || now < _logNeededUntil || needsRenewal
            || state.Voters.Any(voter => EpochVoters.IsNoMember(raft, voter));
        IsBusy |= IsSealing;
        if (!IsSealing)
        {
            leading.Round = null;
            return false;
        }

        NextDeadline = now < _logNeededUntil ? _logNeededUntil : Instant.Never;
        if (state.Kind == RegisterKind.Async)
        {
            var isForced = nextMode is not null && leading.Switch is { Force: true };
            if (now < _sealAgainAt && !isForced)
            {
                NextDeadline = Instant.Min(NextDeadline, _sealAgainAt);
                return false;
            }

            var haveAllAnswered = PollVoters(leading, state, raft, host, now);
            var skipsSilentVoters = isForced && leading.Silent.Count > 0;
            if (!haveAllAnswered && !skipsSilentVoters)
            {
                return false;
            }
        }

        return AwaitOrRetry(leading, propose(EpochStepCodec.Encode(new EpochStep.Seal(state.Epoch, nextMode))), now);
    }

    // The epoch is sealed. Its overlays (each voter's writes of the epoch) are read, and written to the log in parts.
    // The last part ends the epoch.
    private bool StepSealedEpoch(EpochLeadership leading, EpochState state, Raft.Raft raft, RegisterHost host, ClockReading clock)
    {
        var now = clock.Now;
        if (host.Registers.Terms?.Epoch != state.Epoch || leading.Work is EpochWork.Merged)
        {
            return false;
        }

        if (leading.Work is not EpochWork.Reading reading || reading.Epoch != state.Epoch)
        {
            reading = new EpochWork.Reading(state.Epoch, now);
            leading.Work = reading;
        }

        var proposed = ProposePart(leading, reading, host, clock);
        if (leading.Work is EpochWork.Merged)
        {
            return true;
        }

        var isForced = leading.Switch is { Force: true };
        var isAsync = state.Kind == RegisterKind.Async;
        var isStuck = reading.Part is null && now.MsSince(reading.ProgressAt) >= options.MergeTimeoutMs;
        if (isAsync && (isForced || isStuck || leading.Round is not null))
        {
            _ = PollVoters(leading, state, raft, host, now); // Keeps the list of silent voters up to date.
        }

        if (isStuck && isAsync && !isForced)
        {
            StopReading(leading, host, clock);
            _sealAgainAt = now.PlusMs(AfterReopenMs);
            var hasProposedReopen = AwaitOrRetry(leading, propose(EpochStepCodec.Encode(new EpochStep.Reopen(state.Epoch))), now);
            return hasProposedReopen || proposed;
        }

        var wasJustSealed = reading.Readers is null && now.MsSince(reading.ProgressAt) < SealWaitMs;
        if (wasJustSealed && !PollVoters(leading, state, raft, host, now))
        {
            // A voter that has not applied the Seal would not answer, and the next request to it would come only after a while.
            NextDeadline = Instant.Min(NextDeadline, reading.ProgressAt.PlusMs(SealWaitMs));
            return proposed;
        }

        if (isForced && isAsync && reading.Part is null && now.MsSince(reading.ProgressAt) >= GiveUpMs)
        {
            reading = GiveUpStalled(leading, reading, state, host, clock);
        }

        StartReading(reading, leading, state, raft, host, isForced, clock);

        if (isAsync && reading.Part is null)
        {
            NextDeadline = Instant.Min(NextDeadline, NextTimeoutOf(reading, now));
        }

        return proposed;
    }

    private Instant NextTimeoutOf(EpochWork.Reading reading, Instant now)
    {
        var stuckAt = reading.ProgressAt.PlusMs(options.MergeTimeoutMs);
        if (stuckAt > now)
        {
            return stuckAt;
        }

        var giveUpAt = reading.ProgressAt.PlusMs(GiveUpMs);
        return giveUpAt > now ? giveUpAt : Instant.Never;
    }

    private bool ProposePart(EpochLeadership leading, EpochWork.Reading reading, RegisterHost host, ClockReading clock)
    {
        if (reading.Part is not { } part)
        {
            return false;
        }

        reading.ProgressAt = clock.Now;
        var merge = new EpochStep.Merge(part.Epoch, part.Items, part.IsLast)
        {
            Lost = part.IsLast ? [.. reading.Lost.Select(static voter => voter.Value)] : []
        };
        if (propose(EpochStepCodec.Encode(merge)) is null)
        {
            NextDeadline = clock.Now.PlusMs(FullLogRetryMs);
            return false;
        }

        if (part.IsLast)
        {
            leading.Work = new EpochWork.Merged(reading.Lost);
        }
        else
        {
            reading.Part = null;
            host.Step(new RegisterInput.MergeOn(part.Epoch), clock);
        }

        return true;
    }

    private static void StopReading(EpochLeadership leading, RegisterHost host, ClockReading clock)
    {
        leading.Work = EpochWork.None;
        host.Step(new RegisterInput.MergeOff(), clock);
    }

    // Starts to read the overlays. After the first part, the voters to read are fixed: earlier keys were read without a
    // voter that returns later. So writes of skipped voters are lost, unless a new reading starts.
    private void StartReading(
        EpochWork.Reading reading, EpochLeadership leading, EpochState state, Raft.Raft raft, RegisterHost host, bool isForced,
        ClockReading clock)
    {
        if (host.Registers.HasHandedOut)
        {
            return; // The first part exists.
        }

        var voters = new EpochVoters(state, raft, _replacedDirectories, clock.Now);
        var readers = voters.ToRead(reading.Stalled, leading.Silent, host, isForced);
        if (reading.Readers is { } previous && readers.SequenceEqual(previous))
        {
            return;
        }

        reading.Readers = readers;
        if (state.Kind == RegisterKind.Async)
        {
            reading.Lost = [.. host.Voters.Where((_, index) => !readers.Contains(new Voter((ushort)index)))];
        }

        var answersNeeded = state.Kind == RegisterKind.Quorum ? Math.Min(EpochVoters.MajorityOf(state), readers.Count) : readers.Count;
        host.Step(new RegisterInput.Merge(state.Epoch, answersNeeded, readers), clock);
    }

    // A voter responds, but its overlay can't be read to the end. Starts over without it if a majority remains.
    private static EpochWork.Reading GiveUpStalled(
        EpochLeadership leading, EpochWork.Reading reading, EpochState state, RegisterHost host, ClockReading clock)
    {
        var lagging = host.Registers.MergeLacks;
        var newlyStalled = (reading.Readers ?? []).Where(lagging.Contains).Select(voter => host.Voters[voter.Number]);
        List<NodeId> stalled = [.. reading.Stalled, .. newlyStalled];
        var keepsMajority = state.Voters.Count - stalled.Count >= EpochVoters.MajorityOf(state);
        if (stalled.Count <= reading.Stalled.Count || !keepsMajority)
        {
            return reading;
        }

        StopReading(leading, host, clock);
        var restarted = new EpochWork.Reading(state.Epoch, clock.Now) { Stalled = stalled };
        leading.Work = restarted;
        return restarted;
    }

    /// <summary>Whether every voter that can still have data has answered a round of heartbeats. Starts and repeats these rounds.</summary>
    private bool PollVoters(EpochLeadership leading, EpochState state, Raft.Raft raft, RegisterHost host, Instant now)
    {
        leading.Round ??= new HeartbeatRound(raft.BeginRound(now), now, []);
        var round = leading.Round.Value;
        var silent = new EpochVoters(state, raft, _replacedDirectories, now).SilentIn(round.Number, host);
        if (silent.Count == 0)
        {
            leading.Round = round with { Silent = [] };
            return true;
        }

        if (now.MsSince(round.At) >= RoundMs)
        {
            round = new HeartbeatRound(raft.BeginRound(now), now, silent);
            leading.Round = round;
        }

        NextDeadline = Instant.Min(NextDeadline, round.At.PlusMs(RoundMs));
        return false;
    }

    // Waits until a proposed step is applied. If the log has refused the step (null), returns false and schedules another try.
    private bool AwaitOrRetry(EpochLeadership leading, LogIndex? proposed, Instant now, bool isOpen = false)
    {
        if (leading.Await(proposed, isOpen))
        {
            return true;
        }

        NextDeadline = now.PlusMs(RetryMs);
        return false;
    }
}
