using System.Text;
using Flotilla.Raft;
using Flotilla.Registers;
using Flotilla.Shards.Epochs;
using Flotilla.Shards.ExactlyOnce;
using Flotilla.Shards.Redis;
using Flotilla.Topology;

namespace Flotilla.Shards;

/// <content>
/// <para>Clients' requests. They go into the log, or to the registers while a register epoch runs (docs/internals/registers.md).</para>
/// <para>The applied state decides which. It may be old, but that does no harm:</para>
/// <list type="number">
/// <item>A request may go to the registers of an epoch that is over elsewhere. In quorum it finds no majority there. In
/// async it still belongs to the epoch, whose end reads every voter.</item>
/// <item>A write may go into the log while an epoch runs. Then it has no effect when it is applied
/// (<see cref="ResultCode.InOtherMode"/>).</item>
/// <item>A linearizable read of the log's state waits for a read index. If an epoch runs by then, the read goes to the
/// registers instead. So the frozen state below an overlay answers no such read.</item>
/// <item>Each request is in one place until it is answered: in <c>ScriptLines</c>, <c>HeavyWrites</c>, <c>WaitingWrites</c>,
/// <c>LockLine</c>, <c>WaitingReads</c>, <c>RegisterHost</c>, <c>HeldCalls</c> (the way, the in-sync set or its record is unknown) or
/// <c>UnsupportedCalls</c> (the mode may not support it). It changes its place only if it certainly had no effect. A proposed write stays
/// until its outcome is known or its deadline passes.</item>
/// </list>
/// </content>
public sealed partial class Replica
{
    private readonly List<WaitingReads.Read> _diverted = [];

    /// <summary>Where a request goes.</summary>
    private enum CallWay
    {
        /// <summary>Into the log: no epoch runs.</summary>
        Log = 0,

        /// <summary>To the registers: an epoch is open here.</summary>
        Registers = 1,

        /// <summary>
        /// It waits. An epoch starts or ends. Or this process has just started, and still applies its log or checks for a rollback.
        /// </summary>
        Held = 2,

        /// <summary>To another replica: an epoch runs, and this replica has no part in it, or its disk was rolled back.</summary>
        Elsewhere = 3,
    }

    private CallWay Way =>
        _registers.IsCatchingUp(LastApplied) ? CallWay.Held
        : !_machine.Epochs.State.IsRunning ? CallWay.Log
        : Raft.IsRolledBack ? CallWay.Elsewhere
        : _registers.IsOpen ? (Raft.IsListening ? CallWay.Held : CallWay.Registers)
        : _registers.HasPartIn(_machine.Epochs.State) ? CallWay.Held
        : CallWay.Elsewhere;

    /// <summary>Whether the registers here serve requests now. Then the state of the log does not matter for them.</summary>
    public bool ServesByRegisters => Way == CallWay.Registers;

    // A write behind an Open in the log would have no effect, and its client would have to retry.
    private CallWay WayOfWrites => Way is var way && way == CallWay.Log && _epochs.IsOpening ? CallWay.Held : way;

    // A follower with a full disk may not receive the entries that held requests wait for.
    private CallWay WayOfHeld =>
        WayOfWrites is var way && way == CallWay.Held && HasNoRoom && Raft.Role != Role.Leader ? CallWay.Elsewhere : way;

    /// <summary>
    /// Executes a write. Exactly one entry of <see cref="ReplicaOutput.Replies"/> answers it, by
    /// <paramref name="deadline"/> at the latest.
    /// </summary>
    /// <param name="id">Identifies the request in the answer.</param>
    /// <param name="command">The command. Its memory must not change until the answer.</param>
    /// <param name="deadline">When to stop waiting; nothing waits longer than <see cref="ReplicaOptions.MaxWaitMs"/>.</param>
    /// <param name="clock">The time.</param>
    public void Execute(RequestId id, in Command command, Instant deadline, ClockReading clock)
    {
        var proposed = CommandRules.UnderTerms(in command, _forSmallestMember ?? _options);
        deadline = Cap(deadline, clock.Now);
        if (command is { Kind: CommandKind.RedisBatch, Delta: not 0 })
        {
            ExecuteInTurn(id, in command, deadline, clock);
        }
        else if (CommandRules.Refusal(in proposed) is not null)
        {
            _output.Replies.Add((id, CommandResult.Of(ResultCode.BadRequest)));
        }
        else if (proposed.Kind == CommandKind.Settle)
        {
            Settle(id, in proposed, deadline);
        }
        else if (SizeRefusalOf(ref proposed) is { } refusal)
        {
            _output.Replies.Add((id, refusal));
        }
        else if (proposed.NamesKey && WaitsForMembers(clock.Now))
        {
            _held.Add(RegisterCall.Write(id, in proposed, deadline));
        }
        else
        {
            Begin(id, in proposed, deadline, WayOfWrites, clock);
        }
    }

    private void Begin(RequestId id, in Command proposed, Instant deadline, CallWay way, ClockReading clock)
    {
        if (RefusalInMode(in proposed) is { } refusal)
        {
            // This state may be of an epoch that has ended. So before this refusal the replica must ask the leader. The
            // same holds for the refusal of an expired key if registers do not support the command (IssuedKeys).
            if (refusal.Code == ResultCode.UnsupportedInMode
                || (refusal is { Code: ResultCode.KeyExpired, Version.IsNone: true } && !proposed.FitsRegisters))
            {
                _unsupported.Add(RegisterCall.Write(id, in proposed, deadline));
            }
            else
            {
                _output.Replies.Add((id, refusal));
            }
        }
        else if (proposed.WriteIdentity is not (WriteIdentity.ByRegister or WriteIdentity.NameWanted or WriteIdentity.SameWrite)
            && (way == CallWay.Log || proposed.WriteIdentity is not null))
        {
            Log(id, in proposed, deadline, clock);
        }
        else
        {
            Route(RegisterCall.Write(id, in proposed, deadline), way, clock);
        }
    }

    /// <summary>
    /// Reads a record, linearizably or, with <paramref name="stale"/>, from the state applied here. Answered like a write.
    /// </summary>
    /// <remarks>While a register epoch runs, the mode decides instead: linearizable in quorum, from this replica in async.</remarks>
    /// <param name="id">Identifies the request in the answer.</param>
    /// <param name="key">The key. Its memory must not change until the answer.</param>
    /// <param name="stale">Whether the state applied here is enough, however old.</param>
    /// <param name="deadline">When to stop waiting.</param>
    /// <param name="clock">The time.</param>
    public void Get(RequestId id, ReadOnlyMemory<byte> key, bool stale, Instant deadline, ClockReading clock)
    {
        deadline = Cap(deadline, clock.Now);
        if (key.IsEmpty || Data.HiddenRange.Contains(key.Span) || SizeRefusal(CommandKind.Get, key.Length, 0) is not null)
        {
            _output.Replies.Add((id, SizeRefusal(CommandKind.Get, key.Length, 0) ?? CommandResult.Of(ResultCode.BadRequest)));
        }
        else if (Way is var way && way != CallWay.Log)
        {
            Route(RegisterCall.Get(id, key, stale, deadline), way, clock);
        }
        else if (LeavesToOthers(stale, clock.Now))
        {
            _output.Replies.Add((id, CommandResult.Of(ResultCode.NotLeader)));
        }
        else if (KeyRefusal(key.Span, stale) is { } refusal)
        {
            _output.Replies.Add((id, refusal));
        }
        else
        {
            _reads.Gather(new WaitingReads.Read(id, deadline, key, null), stale);
        }
    }

    /// <summary>
    /// Reads a page of a scan, in the same way. The request's memory must not change until the answer. Registers cannot
    /// read several keys together: <see cref="ResultCode.UnsupportedInMode"/>.
    /// </summary>
    public void Scan(RequestId id, in ScanRequest request, bool stale, Instant deadline, ClockReading clock)
    {
        deadline = Cap(deadline, clock.Now);
        if (Waiting >= _options.MaxWaiting)
        {
            _output.Pages.Add((id, new ScanPage(ResultCode.Overloaded, [], false)));
        }
        else if (Way is var way && way != CallWay.Log)
        {
            Route(RegisterCall.Page(id, in request, stale, deadline), way, clock);
        }
        else if (LeavesToOthers(stale, clock.Now))
        {
            _output.Pages.Add((id, new ScanPage(ResultCode.NotLeader, [], false)));
        }
        else
        {
            _reads.Gather(new WaitingReads.Read(id, deadline, default, request), stale);
        }
    }

    /// <summary>Sends a request that owns its memory on its way.</summary>
    private void Route(RegisterCall call, CallWay way, ClockReading clock)
    {
        switch (way)
        {
            case var _ when call.Retry is { } name && name.Version.ModeEpoch < _machine.Epochs.State.ModeEpoch:
                SettleLate(call, name.Version);
                break;
            case CallWay.Held:
                _held.Add(call);
                break;
            case CallWay.Elsewhere:
                _output.Answer(call, CommandResult.Of(ResultCode.NotLeader));
                break;
            case CallWay.Registers when call.Scan is { Keys: not null }:
                _unsupported.Add(call);
                break;
            case CallWay.Registers when call.Scan is { Limit: < 1 or > ScanPages.MaxLimit }:
                _output.Answer(call, CommandResult.Of(ResultCode.BadRequest));
                break;
            case CallWay.Registers when call.Name is { } name && !IsOfThisEpoch(name.Version, call.Command.Key.Span):
                // The name is from an epoch that is over. The write needs a new one.
                _output.Answer(call, CommandResult.Of(ResultCode.InOtherMode));
                break;
            case CallWay.Registers when call is { IsWrite: false, Scan: null } && !_registers.Fetch(call.Command.Key.Span):
                _fetching.Add(call);
                break;
            case CallWay.Registers when RefusalForMemory(call.Command) is { } full:
                _output.Answer(call, full);
                break;
            case CallWay.Registers:
                _registers.Begin(call, clock);
                break;
            default:
                Log(call, clock);
                break;
        }
    }

    // The epoch of this retry is over, and its merge is applied here.
    private void SettleLate(RegisterCall call, Data.Version attempt)
    {
        if (!_machine.Store.Fetch(call.Command.Key.Span))
        {
            _fetching.Add(call);
        }
        else if (_machine.WasDone(attempt, call.Command.Key.Span) is { } wasDone)
        {
            Answer(call, wasDone ? new RegisterAnswer.Written(attempt) : new RegisterAnswer.NotOpen());
        }
        else
        {
            _output.Answer(call, CommandResult.Of(ResultCode.SessionExpired));
        }
    }

    // The registers check the same, and would return such a request again and again. They answer for slots that the shard does not own.
    private bool IsOfThisEpoch(Data.Version name, ReadOnlySpan<byte> key) =>
        _registers.Registers.Terms is { } terms && name.ModeEpoch == terms.ModeEpoch
            && terms.Slots[Slot.Of(key)] is var slot
            && (slot.IsNone || name.SlotEpoch == slot.Value);

    private void Log(RegisterCall call, ClockReading clock)
    {
        if (call.Scan is not null || !call.IsWrite)
        {
            _reads.Gather(new WaitingReads.Read(call.Id, call.Deadline, call.Command.Key, call.Scan), call.Stale);
        }
        else if (call.Retry is { } name)
        {
            _output.Answer(call, NamedAnswer.Unclear(name)); // The write's epoch has not begun here.
        }
        else if (call.IsForRegisters)
        {
            // The write must not enter the log from here. Its gateway retries it under a name for the log, so that it happens once.
            _output.Answer(call, new CommandResult(ResultCode.InOtherMode, _machine.StretchOf(Slot.Of(call.Command.Key.Span)), default));
        }
        else
        {
            var command = call.Command;
            Log(call.Id, in command, call.Deadline, clock);
        }
    }

    private void Log(RequestId id, in Command command, Instant deadline, ClockReading clock)
    {
        if (KeyRefusal(command.Key.Span, stale: false) is { } refusal)
        {
            _output.Replies.Add((id, refusal));
        }
        else if (Recall(in command) is { } known)
        {
            _output.Replies.Add((id, known));
        }
        else if (command.WriteIdentity is WriteIdentity.ByKey { IsRetry: true, UntilMs: 0 }
            && Raft.Role == Role.Leader
            && _machine.LastTerm < Raft.Term)
        {
            // A new leader may not have applied the first attempt yet. The gateway retries.
            _output.Replies.Add((id, CommandResult.Of(ResultCode.NotLeader)));
        }
        else if (_machine.RefusalOfEarlierStretch(in command) is { } settled)
        {
            _output.Replies.Add((id, settled)); // The log would give the same answer, only later.
        }
        else if (command.NamesKey && HeldUpBy(clock.Now) is { IsNone: false } silent)
        {
            _output.Replies.Add((id, new CommandResult(ResultCode.ReplicaUnavailable, default, Encoding.ASCII.GetBytes(silent.Value))));
        }
        else if (!_scripts.TryHold(id, in command, deadline, Raft, _output)
            && !_locks.TryHold(id, in command, deadline, Transactions, _output)
            && !_heavy.TryHold(id, in command, deadline, Raft, _machine, _output))
        {
            _writes.Gather(id, in command, deadline);
        }
    }

    /// <summary>
    /// The stored result for a retry under an idempotency key; null if the retry must go into the log. In sync and chain, every in-sync
    /// member must hold the write before its result is returned. If that is not certain, the retry's own log entry waits for them.
    /// </summary>
    private CommandResult? Recall(in Command command)
    {
        if (command.WriteIdentity is not WriteIdentity.ByKey { IsRetry: true }
            || !_machine.TryRecall(in command, outlived: true, out var known))
        {
            return null;
        }

        var isHeld = !Modes.InSyncGate.Holds(Ownership)
            || (Raft.Role == Role.Leader && !IsPaused && _inSync.HeldByAll(Raft, Ownership, LastApplied) >= LastApplied);
        if (isHeld && _machine.KnowsVersionOf(in command))
        {
            return known;
        }

        // If a jump of log time has ended the key, the log does not know the result (Lives). The gateway retries.
        return _machine.TryRecall(in command, outlived: false, out _) ? null : CommandResult.Of(ResultCode.NotLeader);
    }

    // In sync and chain, requests wait until the leader knows which members answer. Later requests queue behind them.
    private bool WaitsForMembers(Instant now) =>
        Way == CallWay.Log && Raft.Role == Role.Leader && Modes.InSyncGate.Holds(Ownership) && (_held.Count > 0 || IsInDoubt(now));

    private bool MayRouteHeld(Instant now) =>
        _held.Count > 0 && WayOfHeld is var way && way != CallWay.Held && !(way == CallWay.Log && IsInDoubt(now));

    /// <summary>Sends held requests on their way, once it is known.</summary>
    private void RouteHeldCalls(ClockReading clock)
    {
        if (!MayRouteHeld(clock.Now))
        {
            return;
        }

        var way = WayOfHeld;
        for (var n = _held.Count; n > 0 && _held.TryTake(out var call); n--)
        {
            if (call is { IsWrite: true, IsForRegisters: false })
            {
                // The mode may have changed meanwhile, and may not support the write or its name.
                var command = call.Command;
                Begin(call.Id, in command, call.Deadline, way, clock);
            }
            else
            {
                Route(call, way, clock);
            }
        }

        _held.Emptied();
    }

    /// <summary>
    /// The last merge entry was applied. This answers retries that arrived after the Seal. The merged state, tombstones
    /// included, says of every write of the epoch whether it took effect.
    /// </summary>
    private void SettleHeldRetries()
    {
        for (var n = _held.Count; n > 0 && _held.TryTake(out var call); n--)
        {
            if (call.Retry is { } name && _machine.IsOfLastEpoch(name.Version) && _machine.Store.Fetch(call.Command.Key.Span))
            {
                Answer(call,
                    _machine.Epochs.VersionOf(call.Command.Key.Span).CompareTo(name.Version) >= 0
                        ? new RegisterAnswer.Written(name.Version)
                        : new RegisterAnswer.NotOpen());
            }
            else
            {
                _held.Add(call);
            }
        }

        _held.Emptied();
    }

    /// <summary>
    /// Refuses requests that registers do not support, if the epoch still runs. Otherwise they go into the log. An
    /// async replica that finds no leader refuses by itself, as it also serves by itself. While it is not sealed, its
    /// epoch can only have ended by a forced switch without it.
    /// </summary>
    private void DecideUnsupported(ClockReading clock)
    {
        while (_unsupported.TryTake(LastApplied, out var call, out var isCurrent))
        {
            var command = call.Command;
            var refusal = !isCurrent && !(_registers.IsOpen && _machine.Epochs.State.Kind == RegisterKind.Async)
                ? CommandResult.Of(ResultCode.NotLeader)
                : call.Scan is null ? RefusalInMode(in command)
                : Way == CallWay.Registers ? CommandResult.Of(ResultCode.UnsupportedInMode) : null;
            if (refusal is { } told)
            {
                _output.Answer(call, told);
            }
            else
            {
                Route(call, WayOfWrites, clock);
            }
        }
    }

    /// <summary>An epoch runs, so reads that wait for the log's state go to the registers instead.</summary>
    private void DivertReads(ClockReading clock)
    {
        if (!_machine.Epochs.State.IsRunning || !_reads.HasLinearizable)
        {
            return;
        }

        _reads.Divert(_diverted);
        foreach (ref readonly var read in System.Runtime.InteropServices.CollectionsMarshal.AsSpan(_diverted))
        {
            if (read.Commands is not null)
            {
                _output.Replies.Add((read.Id, CommandResult.Of(ResultCode.UnsupportedInMode)));
                continue;
            }

            var call = read.Scan is { } request
                ? RegisterCall.Page(read.Id, in request, stale: false, read.Deadline)
                : RegisterCall.Get(read.Id, read.Key, stale: false, read.Deadline);
            Route(call, Way, clock);
        }

        _diverted.Clear();
    }

    private CommandResult? SizeRefusal(CommandKind kind, int keyBytes, int valueBytes) =>
        keyBytes > ReplicaOptions.LongestKeyFor(kind, _options.MaxKeyBytes) || valueBytes > _options.MaxValueBytes
            ? CommandResult.Of(ResultCode.TooLarge)
        : Waiting >= _options.MaxWaiting ? Busy.Of(BusyCause.Queue)
        : null;

    private CommandResult? SizeRefusalOf(ref Command command)
    {
        ResultCode? refusal = command.Kind switch
        {
            CommandKind.Atomic => AtomicBatch.Refusal(in command, _options),
            CommandKind.RedisBatch => RedisBatch.Refusal(in command, _options, out _),
            CommandKind.Transact => Admit(ref command),
            _ => RecordTypes.RefusalOf(command.Value) is null ? null : ResultCode.BadRequest,
        };
        return refusal is { } code ? CommandResult.Of(code)
            : command.Kind is CommandKind.Atomic or CommandKind.RedisBatch or CommandKind.Transact or CommandKind.LearnKeys
                ? SizeRefusal(command.Kind, 0, 0)
            : SizeRefusal(command.Kind, command.Key.Length, command.Value.Length);
    }

    // A leader answers at once if a slot is frozen or has moved away, so that such requests fill neither the log nor
    // the rounds. If the slot was never here, only the log can answer, because the slot may be arriving. The commands
    // that open and close sessions have no key.
    private CommandResult? KeyRefusal(ReadOnlySpan<byte> key, bool stale) =>
        !stale && !key.IsEmpty && Raft.Role == Role.Leader && _machine.SlotRefusal(Slot.Of(key), stale) is { Version.IsNone: false } away
            ? away : null;

    /// <summary>Refuses commands that the mode does not support.</summary>
    /// <remarks>
    /// <para>Between two epochs only the leader refuses. The state applied here may be old, so
    /// <see cref="DecideUnsupported"/> first checks that it is current.</para>
    /// <para>A retry in a session gets no definite refusal, since an earlier attempt may have been executed. The log
    /// finds its result, if there is one. While an epoch runs, the log's state is frozen, and a look into it is enough
    /// (<see cref="StateMachine.WhileEpochRuns"/>).</para>
    /// </remarks>
    private CommandResult? RefusalInMode(in Command command)
    {
        var runs = _machine.Epochs.State.IsRunning || _registers.IsCatchingUp(LastApplied);
        if (command.WriteIdentity is WriteIdentity.SameWrite
            || (!runs && (StateMachine.KindOf(Ownership.Mode) is null || Raft.Role != Role.Leader)))
        {
            return null;
        }

        if (runs && command.WriteIdentity is WriteIdentity.InSession or WriteIdentity.ByKey
            && _machine.WhileEpochRuns(in command) is { Code: not ResultCode.InOtherMode } known)
        {
            return known;
        }

        var isKeyCarried = command.WriteIdentity is not WriteIdentity.ByKey { Key: var key } || (!runs && LogKeys.TryRead(key.Span, out _));
        var isCarried = (command.FitsRegisters || !command.NamesKey) && isKeyCarried;
        return !isCarried && command.WriteIdentity is not WriteIdentity.InSession { IsRetry: true }
                ? CommandResult.Of(ResultCode.UnsupportedInMode)
            : runs && command.WriteIdentity is not null and not WriteIdentity.ByRegister and not WriteIdentity.NameWanted
                ? CommandResult.Of(ResultCode.InOtherMode)
            : null;
    }

    private Instant Cap(Instant deadline, Instant now) => Instant.Min(deadline, now.PlusMs(_options.MaxWaitMs));
}
