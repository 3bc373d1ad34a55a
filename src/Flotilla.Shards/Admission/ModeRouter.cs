using Flotilla.Raft;
using Flotilla.Registers;
using Flotilla.Shards.Admission.Reads;
using Flotilla.Shards.Admission.Writes;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Hosting.Epochs;
using Flotilla.Shards.Hosting.Modes;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State;
using Flotilla.Shards.State.ExactlyOnce;
using Flotilla.Shards.State.Records;
using Flotilla.Topology;

namespace Flotilla.Shards.Admission;

/// <summary>
/// <para>Routes each request by the shard's replication mode: to the Raft log, or to the <em>registers</em>, which serve the leaderless
/// modes quorum and async (docs/internals/registers.md). A period in such a mode is an <em>epoch</em>. Log entries open it, seal it (stop
/// serving), and end it by merging the voters' writes (their <em>overlays</em>) into the log. During a switch, requests are held here. The
/// <em>name</em> of a write identifies it across retries.</para>
/// <para>The applied state decides the route. That state may be old, but that does no harm:</para>
/// <list type="number">
/// <item>A request may go to the registers of an epoch that is over elsewhere. In quorum it finds no majority there. In
/// async it still belongs to the epoch, whose end reads every voter.</item>
/// <item>A write may go into the log while an epoch runs. Then it has no effect when it is applied
/// (<see cref="ResultCode.InOtherMode"/>).</item>
/// <item>A linearizable read of the log's state waits for a read index. If an epoch runs by then, the read goes to the
/// registers instead. So the frozen state below an overlay answers no such read.</item>
/// </list>
/// </summary>
internal sealed class ModeRouter(
    ReplicaContext context, HeldRequests held, ReadBarrier barrier, WritePath writes, WaitingReads reads, RegisterHost registers,
    SyncModes modes, CapacityRules capacity, Func<bool> isEpochOpening)
    : ReplicaPart(context)
{
    private readonly BarrierQueue<HeldCall> _awaitingConfirmation = new(barrier);
    private readonly List<PendingRead> _diverted = [];

    /// <summary>Where a request would go now.</summary>
    public CallPath Path
    {
        get
        {
            if (registers.IsCatchingUp(LastApplied))
            {
                return CallPath.Held;
            }

            if (!Machine.Epochs.State.IsRunning)
            {
                return CallPath.Log;
            }

            if (Raft.IsRolledBack)
            {
                return CallPath.Elsewhere;
            }

            if (registers.IsOpen)
            {
                // A replica that listens has just started, and is still checking whether its disk was rolled back.
                return Raft.IsListening ? CallPath.Held : CallPath.Registers;
            }

            return registers.HasPartIn(Machine.Epochs.State) ? CallPath.Held : CallPath.Elsewhere;
        }
    }

    /// <summary>When a held request can next be released, if nothing else happens before.</summary>
    public Instant NextRelease
    {
        get
        {
            if (_awaitingConfirmation.MustRequest || _awaitingConfirmation.HasAnswer)
            {
                return Now;
            }

            return HasHeld && modes.Tracker.DoubtEndsAt > Now ? modes.Tracker.DoubtEndsAt : Instant.Never;
        }
    }

    private bool HasHeld => held.CountOf(WaitReason.Mode) > 0;

    // Writes are held while the entry that opens an epoch is under way. Behind that entry they would have no effect, and need a retry.
    private CallPath PathOfWrites => Path == CallPath.Log && isEpochOpening() ? CallPath.Held : Path;

    // A follower with a full disk may not receive the entries that held requests wait for, so it sends those requests elsewhere.
    private CallPath PathOfHeld => PathOfWrites == CallPath.Held && Raft.HasNoSpace && !Leads ? CallPath.Elsewhere : PathOfWrites;

    /// <summary>Routes a valid write to the log or the registers, or holds it.</summary>
    public void RouteWrite(RequestId id, in ParsedCommand parsed, Instant deadline, ClockReading clock)
    {
        if (parsed.Command.NamesKey && WaitsForMembers(clock.Now))
        {
            Hold(RegisterCall.Write(id, parsed.Command, deadline), WaitReason.Mode);
        }
        else
        {
            Begin(id, in parsed, deadline, PathOfWrites, clock);
        }
    }

    /// <summary>Routes a request that owns its memory along the given path.</summary>
    public void Route(RegisterCall call, CallPath path, ClockReading clock)
    {
        if (call.Retry is { } earlier && earlier.Version.ModeEpoch < Machine.Epochs.State.ModeEpoch)
        {
            AnswerRetryOfEndedEpoch(call, earlier.Version);
            return;
        }

        switch (path)
        {
            case CallPath.Held:
                Hold(call, WaitReason.Mode);
                break;
            case CallPath.Elsewhere:
                Output.Answer(call, CommandResult.Of(ResultCode.NotLeader));
                break;

            // Registers can't read several keys together. The refusal waits until a read index confirms that the epoch still runs.
            case CallPath.Registers when call.Scan is { Keys: not null }:
                Hold(call, WaitReason.Confirmation);
                break;
            case CallPath.Registers when call.Scan is { Limit: < 1 or > ScanPages.MaxLimit }:
                Output.Answer(call, CommandResult.Of(ResultCode.BadRequest));
                break;
            case CallPath.Registers when call.Name is { } name && !IsOfThisEpoch(name.Version, call.Command.Key.Span):
                // The name is from an epoch that is over. The write needs a new one.
                Output.Answer(call, CommandResult.Of(ResultCode.InOtherMode));
                break;
            case CallPath.Registers when call is { IsWrite: false, Scan: null } && !registers.Fetch(call.Command.Key.Span):
                Hold(call, WaitReason.Disk);
                break;
            case CallPath.Registers when capacity.RefusalForMemory(call.Command) is { } full:
                Output.Answer(call, full);
                break;
            case CallPath.Registers:
                call.SlotsAtBegin = Ownership.Slots.Slots;
                registers.Begin(call, clock);
                break;
            default:
                RouteToLog(call, clock);
                break;
        }
    }

    /// <summary>Whether requests are held, and their path is known now.</summary>
    public bool MayRouteHeld(Instant now) => HasHeld && PathOfHeld switch
    {
        CallPath.Held => false,
        CallPath.Log => !modes.IsInDoubt(now), // In sync and chain, the leader must first know which members answer.
        _ => true,
    };

    /// <summary>Routes the held requests, once their path is known.</summary>
    public void RouteHeldCalls(ClockReading clock)
    {
        if (!MayRouteHeld(clock.Now))
        {
            return;
        }

        var path = PathOfHeld;
        foreach (var call in TakeAll(WaitReason.Mode))
        {
            if (call is { IsWrite: true, IsForRegisters: false })
            {
                // The mode may have changed meanwhile, and may not support the write or its name.
                Begin(call.Id, ParsedCommand.Of(call.Command), call.Deadline, path, clock);
            }
            else
            {
                Route(call, path, clock);
            }
        }
    }

    /// <summary>
    /// Answers the retries that arrived after their epoch was sealed. Call it when the epoch's last merge entry is applied: the merged
    /// state, tombstones included, then shows for every write of the epoch whether it took effect.
    /// </summary>
    public void SettleHeldRetries()
    {
        foreach (var call in TakeAll(WaitReason.Mode))
        {
            if (call.Retry is { } name && Machine.IsOfLastEpoch(name.Version) && Machine.Store.Fetch(call.Command.Key.Span))
            {
                var tookEffect = Machine.Epochs.VersionOf(call.Command.Key.Span).CompareTo(name.Version) >= 0;
                Answer(call, tookEffect ? new RegisterAnswer.Written(name.Version) : new RegisterAnswer.NotOpen());
            }
            else
            {
                Hold(call, WaitReason.Mode);
            }
        }
    }

    /// <summary>
    /// Refuses requests that registers do not support, if the epoch still runs. Otherwise they go into the log. An
    /// async replica that finds no leader refuses by itself, as it also serves by itself. While it is not sealed, its
    /// epoch can only have ended by a forced switch without it.
    /// </summary>
    public void DecideUnsupported(ClockReading clock)
    {
        if (!_awaitingConfirmation.HasAnswer)
        {
            return;
        }

        foreach (var waiting in _awaitingConfirmation.Take(static _ => true))
        {
            held.Remove(waiting);
            var call = waiting.Call;
            if (RefusalAfterConfirmation(call) is { } reported)
            {
                Output.Answer(call, reported);
            }
            else
            {
                Route(call, PathOfWrites, clock);
            }
        }
    }

    /// <summary>Asks for the read index that <see cref="DecideUnsupported"/> needs. The applied state may be of an ended epoch.</summary>
    public void RequestConfirmation() => _awaitingConfirmation.Request();

    /// <summary>Refuses the held requests whose deadline has passed.</summary>
    public void RefuseLate()
    {
        held.RefuseLate(WaitReason.Mode);
        held.RefuseLate(WaitReason.Disk);
        if (held.RefuseLate(WaitReason.Confirmation))
        {
            _awaitingConfirmation.Forget(static call => !call.IsHeld);
        }
    }

    /// <summary>Redirects the reads that wait for the log's state to the registers. Called while an epoch runs.</summary>
    public void DivertReads(ClockReading clock)
    {
        if (!Machine.Epochs.State.IsRunning || !reads.HasLinearizable)
        {
            return;
        }

        reads.Divert(_diverted);
        foreach (ref readonly var read in System.Runtime.InteropServices.CollectionsMarshal.AsSpan(_diverted))
        {
            if (read.Commands is not null)
            {
                Output.Refuse(read.Id, ResultCode.UnsupportedInMode);
                continue;
            }

            var call = read.Scan is { } request
                ? RegisterCall.Page(read.Id, in request, stale: false, read.Deadline)
                : RegisterCall.Get(read.Id, read.Key, stale: false, read.Deadline);
            Route(call, Path, clock);
        }

        _diverted.Clear();
    }

    /// <summary>Routes the requests that lacked a record again. Called when records have been loaded from disk.</summary>
    public void RouteFetched(ClockReading clock)
    {
        foreach (var call in TakeAll(WaitReason.Disk))
        {
            Route(call, Path, clock);
        }
    }

    /// <summary>Passes on the answer of the registers to a request.</summary>
    public void Answer(RegisterCall call, RegisterAnswer answer)
    {
        switch (answer)
        {
            case RegisterAnswer.NotOpen when call.Retry is not null:
                // Definite: no attempt under this name took effect or will. Several attempts may be under way, and each
                // would become a write of its own here. So the gateway starts anew, once.
                Output.Answer(call, CommandResult.Of(ResultCode.InOtherMode));
                break;
            case RegisterAnswer.NotOpen:
                // The request certainly had no effect. It waits until the log or the registers accept requests again.
                Hold(call, WaitReason.Mode);
                break;
            case RegisterAnswer.Written written:
                Output.Answer(call,
                    call.Command.Kind == CommandKind.Delete
                        ? CommandResult.Of(ResultCode.Ok)
                        : new CommandResult(ResultCode.Ok, written.Version, default));
                break;
            case RegisterAnswer.Named named:
                Output.Answer(call, CommandResult.OfDrawn(named.Name));
                break;
            case RegisterAnswer.Found { Item: var item }:
                var expiresAtMs = Ownership.Time.ToWall(item.ExpiresAtMs);
                Output.Answer(call, new CommandResult(ResultCode.Ok, item.Stamp.Version, item.Value) { ExpiresAtMs = expiresAtMs });
                break;
            case RegisterAnswer.Page when !Ownership.Slots.Slots.Equals(call.SlotsAtBegin):
                // Slots have moved since the page was read. It would claim the new ones without having their records, so read it again.
                Hold(call, WaitReason.Mode);
                break;
            case RegisterAnswer.Page page:
                var records = page.Items.Select(static item => new Data.Record(item.Key, item.Value, item.Stamp.Version, item.ExpiresAtMs));
                var scanned = new ScanPage(ResultCode.Ok, [.. records], page.More) { Slots = Ownership.Slots.Slots };
                Output.Pages.Add((call.Id, scanned.InWallTime(Ownership.Time)));
                break;
            case RegisterAnswer.NotOwner:
                Output.Answer(call, Machine.SlotRefusal(Slot.Of(call.Command.Key.Span), stale: false)
                    ?? CommandResult.Of(ResultCode.NotOwner));
                break;
            case RegisterAnswer.NoSpace { Full: var full }:
                var nodes = string.Join(" and ", full.Select(voter => registers.Voters[voter.Number]));
                Output.Answer(call, CommandResult.Of(new Reason.FullDisks(nodes)));
                break;
            case RegisterAnswer.Overloaded { IsBusy: true }:
                Output.Answer(call, CommandResult.Of(BusyCause.Queue));
                break;
            case RegisterAnswer.Indeterminate unclear:
                Output.Answer(call, CommandResult.Of(new Reason.Unclear(unclear.Name)));
                break;
            default:
                Output.Answer(call, CommandResult.Of(answer switch
                {
                    RegisterAnswer.Absent => ResultCode.NotFound,
                    RegisterAnswer.NoQuorum => ResultCode.NoQuorum,
                    RegisterAnswer.Overloaded => ResultCode.Overloaded,
                    _ => throw new InvalidOperationException($"{answer.GetType().Name} is no answer."),
                }));
                break;
        }
    }

    private void Hold(RegisterCall call, WaitReason reason)
    {
        var waiting = new HeldCall(call);
        held.Add(waiting, reason);
        if (reason == WaitReason.Confirmation)
        {
            _awaitingConfirmation.Add(waiting);
        }
    }

    private IEnumerable<RegisterCall> TakeAll(WaitReason reason) => held.TakeAll(reason).Select(static call => ((HeldCall)call).Call);

    private CommandResult? RefusalAfterConfirmation(RegisterCall call)
    {
        var servesAlone = registers.IsOpen && Machine.Epochs.State.Kind == RegisterKind.Async;
        if (_awaitingConfirmation.HasFailed && !servesAlone)
        {
            return CommandResult.Of(ResultCode.NotLeader);
        }

        if (call.Scan is null)
        {
            return RefusalInMode(call.Command);
        }

        return Path == CallPath.Registers ? CommandResult.Of(ResultCode.UnsupportedInMode) : null;
    }

    // Refuses a write that the mode does not support. Sends any other to the log's write path, or routes it as a register call.
    private void Begin(RequestId id, in ParsedCommand parsed, Instant deadline, CallPath path, ClockReading clock)
    {
        ref readonly var proposed = ref parsed.Command;
        if (RefusalInMode(in proposed) is { } refusal)
        {
            // The applied state may be of an epoch that has ended, so two refusals need the leader's confirmation: that of an unsupported
            // command, and that of an expired idempotency key (IssuedKeys) if registers do not support the command.
            var hasExpiredKey = refusal.Reason is Reason.StretchEnded { Present.IsNone: true };
            if (refusal.Code == ResultCode.UnsupportedInMode || (hasExpiredKey && !proposed.FitsRegisters))
            {
                Hold(RegisterCall.Write(id, in proposed, deadline), WaitReason.Confirmation);
            }
            else
            {
                Output.Replies.Add((id, refusal));
            }
        }
        else if (BelongsInLog(proposed.WriteIdentity, path))
        {
            writes.Enter(new PendingWrite(id, parsed, deadline), clock);
        }
        else
        {
            Route(RegisterCall.Write(id, in proposed, deadline), path, clock);
        }
    }

    // A write with a name goes to the side that the name is for. A write without one follows the path.
    private static bool BelongsInLog(WriteIdentity? name, CallPath path) => name switch
    {
        null => path == CallPath.Log,
        WriteIdentity.ByRegister or WriteIdentity.NameWanted or WriteIdentity.SameWrite => false,
        _ => true,
    };

    // Answers a retry whose epoch is over, after the merge of that epoch has been applied here.
    private void AnswerRetryOfEndedEpoch(RegisterCall call, Data.Version attempt)
    {
        if (!Machine.Store.Fetch(call.Command.Key.Span))
        {
            Hold(call, WaitReason.Disk);
        }
        else if (Machine.WasDone(attempt, call.Command.Key.Span) is { } wasDone)
        {
            Answer(call, wasDone ? new RegisterAnswer.Written(attempt) : new RegisterAnswer.NotOpen());
        }
        else
        {
            Output.Answer(call, CommandResult.Of(ResultCode.SessionExpired));
        }
    }

    // Whether a name was issued in the running epoch, and since the slot last moved. The registers would return any other request
    // unanswered, again and again. A slot that the shard does not own passes, because the registers refuse that themselves.
    private bool IsOfThisEpoch(Data.Version name, ReadOnlySpan<byte> key)
    {
        if (registers.Registers.Terms is not { } terms || name.ModeEpoch != terms.ModeEpoch)
        {
            return false;
        }

        var slotEpoch = terms.Slots[Slot.Of(key)];
        return slotEpoch.IsNone || name.SlotEpoch == slotEpoch.Value;
    }

    private void RouteToLog(RegisterCall call, ClockReading clock)
    {
        if (call.Scan is not null || !call.IsWrite)
        {
            reads.Gather(new PendingRead(call.Id, call.Deadline, call.Command.Key, call.Scan), call.Stale);
        }
        else if (call.Retry is { } name)
        {
            Output.Answer(call, CommandResult.Of(new Reason.Unclear(name))); // The write's epoch has not begun here.
        }
        else if (call.IsForRegisters)
        {
            // The write must not enter the log from here. Its gateway retries it under a name for the log, so that it happens once.
            Output.Answer(call, CommandResult.Of(new Reason.OtherPath(Machine.StretchOf(Slot.Of(call.Command.Key.Span)))));
        }
        else
        {
            writes.Enter(new PendingWrite(call.Id, ParsedCommand.Of(call.Command), call.Deadline), clock);
        }
    }

    // In sync and chain, requests wait until the leader knows which members answer. Later requests queue behind them.
    private bool WaitsForMembers(Instant now) =>
        Path == CallPath.Log && Leads && Ownership.NeedsAllInSync && (HasHeld || modes.IsInDoubt(now));

    /// <summary>Refuses commands that the mode does not support.</summary>
    /// <remarks>
    /// <para>Between two epochs only the leader refuses. The state applied here may be old, so
    /// <see cref="DecideUnsupported"/> first checks that it is current.</para>
    /// <para>A retry in a session gets no definite refusal, since an earlier attempt may have been executed. The log
    /// finds its result, if there is one. While an epoch runs, the log's state is frozen, so a lookup in that state is enough
    /// (<see cref="StateMachine.WhileEpochRuns"/>).</para>
    /// </remarks>
    private CommandResult? RefusalInMode(in Command command)
    {
        var isEpochRunning = Machine.Epochs.State.IsRunning || registers.IsCatchingUp(LastApplied);
        var enforcesRegisterMode = isEpochRunning || (Leads && StateMachine.KindOf(Ownership.Mode) is not null);
        if (command.WriteIdentity is WriteIdentity.SameWrite || !enforcesRegisterMode)
        {
            return null;
        }

        if (isEpochRunning && command.WriteIdentity is WriteIdentity.InSession or WriteIdentity.ByKey
            && Machine.WhileEpochRuns(in command) is { Code: not ResultCode.InOtherMode } known)
        {
            return known;
        }

        var isIdempotencyKeySupported = command.WriteIdentity is not WriteIdentity.ByKey { Key: var key }
            || (!isEpochRunning && LogKeys.TryRead(key.Span, out _));
        var isSupported = (command.FitsRegisters || !command.NamesKey) && isIdempotencyKeySupported;
        if (!isSupported && command.WriteIdentity is not WriteIdentity.InSession { IsRetry: true })
        {
            return CommandResult.Of(ResultCode.UnsupportedInMode);
        }

        var isNamedForLog = command.WriteIdentity is not (null or WriteIdentity.ByRegister or WriteIdentity.NameWanted);
        return isEpochRunning && isNamedForLog ? CommandResult.Of(ResultCode.InOtherMode) : null;
    }
}
