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
internal sealed partial class EpochDriver(ReplicaOptions options, Func<byte[], LogIndex?> propose, Func<ShardMode, LogIndex?> setMode)
{
    private const double AgainMs = 200; // The pause before a step is proposed again.
    private const double SealMs = 10; // How long a merge waits for all voters to apply the Seal.
    private const double SwitchMs = 5000; // How long a request for another mode stays in force.
    private const double AfterReopenMs = 2000; // How long a reopened epoch is not sealed again.
    private const double StrangerMs = 1000; // A voter heard so long under another data directory (a stranger) has lost its data.
    private const double StrangerLastsMs = 5000; // That conclusion expires if the node is not heard for so long.

    /// <summary>When <see cref="Step"/> has work, if nothing is applied, received or requested before.</summary>
    public Instant NextDeadline { get; private set; } = Instant.Never;

    /// <summary>An Open is under way. A write that enters the log now would follow it.</summary>
    public bool IsOpening => _leading?.Work is Work.Awaiting { IsOpen: true };

    /// <summary>The open epoch is about to be sealed.</summary>
    public bool IsSealing { get; private set; }

    /// <summary>Whether a step is under way or requested, so that the group must not become quiescent.</summary>
    public bool IsBusy { get; private set; }

    /// <summary>A part of the merge waits to be proposed.</summary>
    public bool HasPart => _leading?.Work is Work.Reading { Part: not null };

    /// <summary>
    /// The voters that a switch waits for; otherwise those that the merge does not read. After the epoch,
    /// <see cref="EpochState.Lost"/> names them.
    /// </summary>
    public IReadOnlyList<NodeId> Missing => _leading switch
    {
        { Silent: { Count: > 0 } silent } => silent,
        { Work: Work.Reading reading } => reading.Lost,
        { Work: Work.Merged merged } => merged.Lost,
        _ => [],
    };

    private double RoundMs => 2.0 * options.Raft.ElectionTimeoutMs;

    /// <summary>Requests entries that an epoch forbids: the running epoch ends, and none opens for a while.</summary>
    public void WishForLog() => _isLogWished = true;

    /// <summary>Restarts this epoch.</summary>
    public void Renew(RegisterEpoch epoch) => _renewed = epoch;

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
        var kind = StateMachine.KindOf(mode);
        // Without slots, no epoch can be open.
        var isInRequestedMode = kind is null ? !state.IsRunning
            : (state.IsRunning && !state.IsSealed && state.Kind == kind) || machine.Ownership.State != ShardState.Active;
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

    /// <summary>
    /// Notes the data directory of a node. A node that is heard for a while under another one than the member's has lost its data.
    /// </summary>
    public void Heard(NodeId node, Incarnation incarnation, Incarnation named, Instant now)
    {
        if (named.IsNone || incarnation == named)
        {
            _ = _strangers.Count > 0 && _strangers.Remove(node);
        }
        else
        {
            var isKnown = _strangers.TryGetValue(node, out var known)
                && known.Incarnation == incarnation && now.MsSince(known.Last) < StrangerLastsMs;
            _strangers[node] = (incarnation, isKnown ? known.First : now, now);
        }
    }

    /// <summary>Receives a part of the merge from the registers.</summary>
    public void ReceiveMerged(RegisterEffect.Merged part)
    {
        if (_leading?.Work is Work.Reading reading && part.Epoch == reading.Epoch)
        {
            reading.Part = part;
        }
    }

    /// <summary>Takes the next step, after each batch of inputs and the entries that it applied. True if it proposed an entry.</summary>
    public bool Step(StateMachine machine, Raft.Raft raft, RegisterHost host, ClockReading clock)
    {
        var state = machine.Epochs.State;
        NextDeadline = Instant.Never;
        if (raft.Role != Role.Leader || _leading?.Term != raft.Term)
        {
            Begin(raft, host, clock);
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
        leading.Switch = leading.Switch is { } wish && wish.Until > now ? wish : null;
        if (_isLogWished || (state.IsRunning && raft.IsHeldBack))
        {
            (_isLogWished, _logUntil) = (false, now.PlusMs(options.LogWishMs));
        }

        IsBusy |= now < _logUntil || leading.Switch is not null || leading.Work is Work.Awaiting;
        if (leading.Work is Work.Awaiting)
        {
            IsSealing = state is { IsRunning: true, IsSealed: false };
            return false;
        }

        var hasNotified = NotifyFollowers(leading, state, raft, now);
        var proposed = hasNotified | ( // Not ||: one of the three steps always runs.
            !state.IsRunning ? StepBetweenEpochs(leading, machine, raft, now)
            : !state.IsSealed ? StepOpenEpoch(leading, state, machine, raft, host, now)
            : StepSealedEpoch(leading, state, raft, host, clock));
        raft.HoldsMembers |= IsOpening;
        NextDeadline = Instant.Min(NextDeadline, leading.Switch?.Until ?? Instant.Never);
        return proposed;
    }

    // Tells the followers at once what to apply, and not with the next heartbeat, because requests wait meanwhile.
    private static bool NotifyFollowers(Leading leading, EpochState state, Raft.Raft raft, Instant now)
    {
        if (leading.Reported == (state.Epoch, state.IsSealed))
        {
            return false;
        }

        leading.Reported = (state.Epoch, state.IsSealed);
        leading.Round = new Round(raft.BeginRound(now), now, leading.Silent);
        return true;
    }

    // The term has changed, or this replica no longer leads. Steps from before may not be in the log.
    private void Begin(Raft.Raft raft, RegisterHost host, ClockReading clock)
    {
        if (_leading is not null)
        {
            StopReading(_leading, host, clock);
        }

        _leading = raft.Role == Role.Leader ? new Leading(raft.Term) : null;
        _isLogWished &= _leading is not null;
    }

    // No epoch runs, so the log serves. A switch of the mode comes first, then other requests for the log.
    private bool StepBetweenEpochs(Leading leading, StateMachine machine, Raft.Raft raft, Instant now)
    {
        (leading.Work, leading.Round) = (Work.None, null); // The applied state has the names of the lost voters now.
        if (leading.Switch is { } wish && wish.Mode != machine.Ownership.Mode && machine.Ownership.Allows(wish.Mode))
        {
            return leading.Await(setMode(wish.Mode)) || RetryLater(now);
        }

        if (StateMachine.KindOf(machine.Ownership.Mode) is not { } kind)
        {
            return false;
        }

        if (now < _logUntil || now < _openAgainAt)
        {
            NextDeadline = _logUntil > _openAgainAt ? _logUntil : _openAgainAt;
            return false;
        }

        var configuration = raft.ConfigurationAt(machine.LastApplied);
        if (!machine.MayOpen(kind) || raft.ConfigurationIndex > machine.LastApplied
            || configuration.IsJoint || configuration.Voters.Count == 0 || raft.ReplicasDiffer)
        {
            return false; // Later entries will remove the obstacle.
        }

        if (raft.NameIncarnations(now))
        {
            return leading.Await(raft.Log.LastIndex);
        }

        _openAgainAt = now.PlusMs(AgainMs);
        var open = new EpochStep.Open(kind, [.. configuration.Voters.Select(static voter => voter.Value)]);
        return leading.Await(propose(EpochStepCodec.Encode(open, machine.ConfigurationIndex)), isOpen: true) || RetryLater(now);
    }

    // The registers serve until there is a reason to end the epoch.
    private bool StepOpenEpoch(Leading leading, EpochState state, StateMachine machine, Raft.Raft raft, RegisterHost host, Instant now)
    {
        var next = leading.Switch is { } wish && wish.Mode != machine.Ownership.Mode ? wish.Mode : (ShardMode?)null;
        IsSealing = next is not null || now < _logUntil
            || host.Registers.WantsRenewal || _renewed == state.Epoch
            || state.Voters.Any(voter => IsNoMember(raft, voter));
        IsBusy |= IsSealing;
        if (!IsSealing)
        {
            leading.Round = null;
            return false;
        }

        NextDeadline = now < _logUntil ? _logUntil : Instant.Never;
        if (state.Kind == RegisterKind.Async)
        {
            var isForced = next is not null && leading.Switch is { Force: true };
            if (now < _sealAgainAt && !isForced)
            {
                NextDeadline = Instant.Min(NextDeadline, _sealAgainAt);
                return false;
            }

            if (!PollVoters(leading, state, raft, host, now) && !(isForced && leading.Silent.Count > 0))
            {
                return false;
            }
        }

        return leading.Await(propose(EpochStepCodec.Encode(new EpochStep.Seal(state.Epoch, next)))) || RetryLater(now);
    }

    // The epoch is sealed. Its overlays are read, and written to the log in parts. The last part ends the epoch.
    private bool StepSealedEpoch(Leading leading, EpochState state, Raft.Raft raft, RegisterHost host, ClockReading clock)
    {
        var now = clock.Now;
        if (host.Registers.Terms?.Epoch != state.Epoch || leading.Work is Work.Merged)
        {
            return false;
        }

        if (leading.Work is not Work.Reading reading || reading.Epoch != state.Epoch)
        {
            leading.Work = reading = new Work.Reading(state.Epoch, now);
        }

        var proposed = ProposePart(leading, reading, host, clock);
        if (leading.Work is Work.Merged)
        {
            return true;
        }

        var isForced = leading.Switch is { Force: true };
        var isStuck = reading.Part is null && now.MsSince(reading.ProgressAt) >= options.MergeTimeoutMs;
        if (state.Kind == RegisterKind.Async && (isForced || isStuck || leading.Round is not null))
        {
            _ = PollVoters(leading, state, raft, host, now);
        }

        if (isStuck && state.Kind == RegisterKind.Async && !isForced)
        {
            StopReading(leading, host, clock);
            _sealAgainAt = now.PlusMs(AfterReopenMs);
            return leading.Await(propose(EpochStepCodec.Encode(new EpochStep.Reopen(state.Epoch)))) || RetryLater(now) || proposed;
        }

        if (reading.Readers is null && now.MsSince(reading.ProgressAt) < SealMs && !PollVoters(leading, state, raft, host, now))
        {
            // A voter that has not applied the Seal would not answer, and the next request to it would come only after a while.
            NextDeadline = Instant.Min(NextDeadline, reading.ProgressAt.PlusMs(SealMs));
            return proposed;
        }

        if (isForced && state.Kind == RegisterKind.Async && reading.Part is null
            && now.MsSince(reading.ProgressAt) >= 2.0 * options.MergeTimeoutMs)
        {
            reading = GiveUpStalled(leading, reading, state, host, clock);
        }

        Read(reading, leading, state, raft, host, isForced, clock);

        if (state.Kind == RegisterKind.Async && reading.Part is null)
        {
            var timeout = reading.ProgressAt.PlusMs(options.MergeTimeoutMs); // Wake up at the timeout, and then at twice the timeout.
            NextDeadline = Instant.Min(
                NextDeadline,
                timeout > now ? timeout
                    : reading.ProgressAt.PlusMs(2.0 * options.MergeTimeoutMs) is var end && end > now ? end : Instant.Never);
        }

        return proposed;
    }

    private bool ProposePart(Leading leading, Work.Reading reading, RegisterHost host, ClockReading clock)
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
            NextDeadline = clock.Now.PlusMs(AgainMs / 10); // The log is full for the moment.
            return false;
        }

        if (part.IsLast)
        {
            leading.Work = new Work.Merged(reading.Lost);
        }
        else
        {
            reading.Part = null;
            host.Step(new RegisterInput.MergeOn(part.Epoch), clock);
        }

        return true;
    }

    private static void StopReading(Leading leading, RegisterHost host, ClockReading clock)
    {
        leading.Work = Work.None;
        host.Step(new RegisterInput.MergeOff(), clock);
    }

    // Starts to read the overlays. After the first part, the voters to read are fixed: earlier keys were read without a
    // voter that returns later. So writes of skipped voters are lost, unless a new reading starts.
    private void Read(
        Work.Reading reading, Leading leading, EpochState state, Raft.Raft raft, RegisterHost host, bool isForced, ClockReading clock)
    {
        if (host.Registers.HasHandedOut
            || (Readers(reading, leading, state, raft, host, isForced, clock.Now) is var readers
                && reading.Readers is { } present && readers.SequenceEqual(present)))
        {
            return;
        }

        reading.Readers = readers;
        if (state.Kind == RegisterKind.Async)
        {
            reading.Lost = [.. host.Voters.Where((_, index) => !readers.Contains(new Voter((ushort)index)))];
        }

        host.Step(
            new RegisterInput.Merge(state.Epoch,
                state.Kind == RegisterKind.Quorum ? Math.Min(MajorityOf(state), readers.Count) : readers.Count,
                readers),
            clock);
    }

    // A voter responds, but its overlay can't be read to the end. Starts over without it if a majority remains.
    private static Work.Reading GiveUpStalled(
        Leading leading, Work.Reading reading, EpochState state, RegisterHost host, ClockReading clock)
    {
        var lagging = host.Registers.MergeLacks;
        List<NodeId> stalled =
            [.. reading.Stalled, .. (reading.Readers ?? []).Where(lagging.Contains).Select(voter => host.Voters[voter.Number])];
        if (stalled.Count <= reading.Stalled.Count || state.Voters.Count - stalled.Count < MajorityOf(state))
        {
            return reading;
        }

        StopReading(leading, host, clock);
        leading.Work = reading = new Work.Reading(state.Epoch, clock.Now) { Stalled = stalled };
        return reading;
    }

    // The voters to read. In quorum, any majority of all is enough. In async, voters that have lost their data directory are skipped. A
    // forced switch also skips silent and stalled voters, as long as a majority remains.
    private List<Voter> Readers(
        Work.Reading reading, Leading leading, EpochState state, Raft.Raft raft, RegisterHost host, bool isForced, Instant now)
    {
        var all = Enumerable.Range(0, state.Voters.Count)
            .Where(index => !IsNoMember(raft, state.Voters[index]))
            .Select(static index => new Voter((ushort)index));
        if (state.Kind == RegisterKind.Quorum)
        {
            return [.. all];
        }

        List<Voter> known = [.. all.Where(voter =>
            !IsStranger(new NodeId(state.Voters[voter.Number]), now)
            && !reading.Stalled.Contains(new NodeId(state.Voters[voter.Number])))];
        // Overfull nodes are alive.
        List<Voter> heard = [.. known.Where(voter =>
            new NodeId(state.Voters[voter.Number]) is var node
            && (!leading.Silent.Contains(node) || host.Overfull.Contains(node)))];
        return isForced && heard.Count >= Math.Min(MajorityOf(state), known.Count) ? heard : known;
    }

    /// <summary>
    /// Whether a voter is no longer a member. Members only change between epochs, except in a recovery: the voter and
    /// its data were lost then.
    /// </summary>
    private static bool IsNoMember(Raft.Raft raft, string voter) => raft.Configuration.Find(new NodeId(voter)) is null;

    private static int MajorityOf(EpochState state) => (state.Voters.Count / 2) + 1;

    /// <summary>Whether every voter that can still have data has answered a round of heartbeats. Starts and repeats these rounds.</summary>
    private bool PollVoters(Leading leading, EpochState state, Raft.Raft raft, RegisterHost host, Instant now)
    {
        var round = leading.Round ??= new Round(raft.BeginRound(now), now, []);

        // A full disk could not store the Seal, and without it the voter can't be read. The merge would give a node
        // with overfull memory the values that async withholds from it.
        IReadOnlyList<NodeId> full = state.IsSealed ? [] : [.. raft.WithoutSpace, .. host.Overfull];
        var silent = new List<NodeId>();
        foreach (var voter in state.Voters)
        {
            var node = new NodeId(voter);
            if (!IsNoMember(raft, voter) && (!raft.HasAnswered(node, round.Number) || full.Contains(node)) && !IsStranger(node, now))
            {
                silent.Add(node);
            }
        }

        if (silent.Count == 0)
        {
            leading.Round = round with { Silent = [] };
        }
        else if (now.MsSince(round.At) >= RoundMs)
        {
            leading.Round = round = new Round(raft.BeginRound(now), now, silent);
        }

        NextDeadline = silent.Count == 0 ? NextDeadline : Instant.Min(NextDeadline, round.At.PlusMs(RoundMs));
        return silent.Count == 0;
    }

    private bool IsStranger(NodeId node, Instant now) =>
        _strangers.Count > 0 && _strangers.TryGetValue(node, out var known)
            && known.Last.MsSince(known.First) >= StrangerMs && now.MsSince(known.Last) < StrangerLastsMs;

    // The step could not be proposed, so it is tried again after a pause. Always false: nothing was proposed.
    private bool RetryLater(Instant now)
    {
        NextDeadline = now.PlusMs(AgainMs);
        return false;
    }
}
