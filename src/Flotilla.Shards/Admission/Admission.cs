using Flotilla.Data;
using Flotilla.Raft;
using Flotilla.Shards.Admission.Blocking;
using Flotilla.Shards.Admission.Reads;
using Flotilla.Shards.Admission.Writes;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Hosting.Epochs;
using Flotilla.Shards.Hosting.Memory;
using Flotilla.Shards.Hosting.Modes;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Transactions;
using Flotilla.Shards.State.Transactions;
using Flotilla.Topology;

namespace Flotilla.Shards.Admission;

/// <summary>The entry point for all requests to a replica. Owns each request until it is answered, and tracks why it waits.</summary>
/// <remarks>
/// <para>A request is checked by the <see cref="RequestRules"/>. The <see cref="ModeRouter"/> then sends it to the registers, or a write
/// along the <see cref="WritePath"/>, or a read to the <see cref="WaitingReads"/>. <see cref="WaitReason"/> lists all waits.</para>
/// <para>A <em>flush</em> is one pass of the replica over its inputs. The <em>registers</em> serve requests in the leaderless modes
/// quorum and async.</para>
/// <list type="number">
/// <item>Each request is in one place until it is answered. While anything holds it back, that is <see cref="HeldRequests"/>. Afterwards it
/// is in flight in <see cref="Proposals"/>, <see cref="WaitingReads"/> or <see cref="RegisterHost"/>.</item>
/// <item>A request moves to another place only if it certainly had no effect. A proposed write stays until its outcome is known or its
/// deadline passes.</item>
/// <item>Blocked Redis clients wait for elements, and not for the replica. They are <see cref="Waiters"/>, with their own limit.</item>
/// <item>A replica that <see cref="ReplicaContext.IsConverting"/> refuses every request as a follower would, so the sender repeats it. So
/// no code behind this class serves at an old format level.</item>
/// </list>
/// </remarks>
public sealed class Admission : ReplicaPart
{
    /// <summary>A follower that is behind for longer sends linearizable reads to the leader. Milliseconds.</summary>
    private const double LongBehindMs = 250;

    private readonly RegisterHost _registers;
    private readonly HeldRequests _held;
    private readonly ReadBarrier _barrier;
    private readonly WaitingReads _reads;
    private readonly Waiters _waiters;
    private ReplicaOptions? _optionsForSmallestMember;

    // What NoteEndedObstacles saw last. Any change means that something which blocked requests may have ended.
    private (TransactionTable? Table, long EndedParts, long EndedHolds, Slot? HalfWritten) _seenObstacles;

    internal Admission(
        ReplicaContext context, RegisterHost registers, SyncModes modes, CapacityRules capacity, MemoryClaim claim,
        Func<bool> isEpochOpening)
        : base(context)
    {
        _registers = registers;
        _held = new HeldRequests(context);
        _barrier = new ReadBarrier(context);
        _reads = new WaitingReads(context, _barrier);
        _waiters = new Waiters(Options, _barrier, (id, result) => Output.Replies.Add((id, result)));
        Path = new WritePath(context, _held, modes, capacity, claim);
        Router = new ModeRouter(context, _held, _barrier, Path, _reads, registers, modes, capacity, isEpochOpening);
    }

    /// <summary>Requests without an answer, up to <see cref="ReplicaOptions.MaxWaiting"/>. Blocked clients have their own limit.</summary>
    public int Count => _held.Count + Path.Proposals.Count + _reads.Count + _registers.Calls;

    /// <summary>
    /// The bytes that a member with less memory can spare for idempotency keys; null if no member has less. Set by the node.
    /// </summary>
    public long? MaxIdempotencyBytes
    {
        get;
        set
        {
            if (value != field)
            {
                field = value;
                _optionsForSmallestMember = value is { } bytes ? Options.WithIdempotencyBytes(bytes) : null;
            }
        }
    }

    /// <summary>How many reads were served entirely from memory, and how many had to wait for the disk.</summary>
    public (long Hits, long Misses) Lookups => _reads.Lookups;

    /// <summary>How many transaction steps this replica has refused as the leader because a key was locked.</summary>
    public long Conflicts => Path.Locks.Conflicts;

    internal ModeRouter Router { get; }

    internal WritePath Path { get; }

    internal WaitingReads Reads => _reads;

    /// <summary>Whether requests wait for progress that a quiescent Raft group would not make.</summary>
    internal bool NeedsRaft => Path.Proposals.Count + _reads.Count > 0
        || _held.CountOf(WaitReason.Mode) + _held.CountOf(WaitReason.Confirmation) + _held.CountOf(WaitReason.Heavy) > 0;

    /// <summary>When a request needs a flush at the latest.</summary>
    internal Instant NextDeadline => _reads.More && !Context.AwaitsRecovery
        ? Now
        : Instant.Earliest(_held.EarliestDeadline, Router.NextRelease, Path.NextDeadline, _reads.EarliestDeadline, _waiters.NextDeadline);

    private bool ServesWaiters => Leads && Router.Path == CallPath.Log && !Context.AwaitsRecovery && !Context.IsConverting;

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
        var proposed = RequestRules.UnderTerms(in command, _optionsForSmallestMember ?? Options);
        deadline = LimitDeadline(deadline, clock.Now);
        if (Context.IsConverting)
        {
            Output.Refuse(id, ResultCode.NotLeader);
        }
        else if (command is { Kind: CommandKind.RedisBatch, Delta: not 0 })
        {
            // Delta carries the ticket of a blocked client that was woken, and now takes (pops) its element.
            ExecutePopOfWaiter(id, in command, deadline, clock);
        }
        else if (CommandRules.Refusal(in proposed) is not null)
        {
            Output.Refuse(id, ResultCode.BadRequest);
        }
        else if (RequestRules.Refusal(in proposed, Options, out var parsed) is { } code)
        {
            Output.Refuse(id, code);
        }
        else if (parsed.Settlement is { } settlement)
        {
            Settle(id, in proposed, settlement, deadline);
        }
        else if (Count >= Options.MaxWaiting)
        {
            Output.Replies.Add((id, CommandResult.Of(BusyCause.Queue)));
        }
        else
        {
            Router.RouteWrite(id, RecallIfStepOfOtherShard(in parsed), deadline, clock);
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
    /// <param name="isNoTouch">See <see cref="Command.IsNoTouch"/>.</param>
    public void Get(RequestId id, ReadOnlyMemory<byte> key, bool stale, Instant deadline, ClockReading clock, bool isNoTouch = false)
    {
        deadline = LimitDeadline(deadline, clock.Now);
        if (RefusalOfGet(key.Span) is { } invalid)
        {
            Output.Replies.Add((id, invalid));
        }
        else if (Router.Path != CallPath.Log)
        {
            Router.Route(RegisterCall.Get(id, key, stale, deadline), Router.Path, clock);
        }
        else if (LagsTooFarForRead(stale, clock.Now))
        {
            Output.Refuse(id, ResultCode.NotLeader);
        }
        else if (Path.KeyRefusal(key.Span, stale) is { } refusal)
        {
            Output.Replies.Add((id, refusal));
        }
        else
        {
            _reads.Gather(new PendingRead(id, deadline, key, null) { IsNoTouch = isNoTouch }, stale);
        }
    }

    /// <summary>
    /// Reads a page of a scan, with the same consistency as <c>Get</c>. The request's memory must not change until the answer. Registers
    /// cannot read several keys together: <see cref="ResultCode.UnsupportedInMode"/>.
    /// </summary>
    public void Scan(RequestId id, in ScanRequest request, bool stale, Instant deadline, ClockReading clock)
    {
        deadline = LimitDeadline(deadline, clock.Now);
        if (Context.IsConverting)
        {
            Output.Pages.Add((id, new ScanPage(ResultCode.NotLeader, [], false)));
        }
        else if (Count >= Options.MaxWaiting)
        {
            Output.Pages.Add((id, new ScanPage(ResultCode.Overloaded, [], false)));
        }
        else if (Router.Path != CallPath.Log)
        {
            Router.Route(RegisterCall.Page(id, in request, stale, deadline), Router.Path, clock);
        }
        else if (LagsTooFarForRead(stale, clock.Now))
        {
            Output.Pages.Add((id, new ScanPage(ResultCode.NotLeader, [], false)));
        }
        else
        {
            _reads.Gather(new PendingRead(id, deadline, default, request), stale);
        }
    }

    /// <summary>Runs a <see cref="CommandKind.RedisRead"/>. Answered like a write.</summary>
    public void Read(RequestId id, in Command command, Instant deadline, ClockReading clock)
    {
        if (RequestRules.Refusal(in command, Options, out var batch) is { } code)
        {
            Output.Refuse(id, code);
        }
        else
        {
            Read(id, new RedisRead(batch.Redis!, batch.Slot), deadline, clock);
        }
    }

    /// <summary>Runs Redis reads from this process. The replica owns them until the answer, whose value points into their memory.</summary>
    public void Read(RequestId id, RedisRead commands, Instant deadline, ClockReading clock)
    {
        if (Count >= Options.MaxWaiting)
        {
            Output.Replies.Add((id, CommandResult.Of(BusyCause.Queue)));
            return;
        }

        if (RefusalOfRedisRead(clock.Now) is { } code)
        {
            Output.Refuse(id, code);
        }
        else
        {
            _reads.Gather(new PendingRead(id, LimitDeadline(deadline, clock.Now), default, null) { Commands = commands }, stale: false);
        }
    }

    /// <summary>
    /// Runs Redis reads between two flushes, if this replica holds a lease or is the only voter, and nothing makes them wait. After false,
    /// the caller must pass them to <see cref="Read(RequestId, RedisRead, Instant, ClockReading)"/>, which continues with the first
    /// command without a reply.
    /// </summary>
    /// <param name="commands">The commands.</param>
    /// <param name="deadline">The deadline with which they would wait.</param>
    /// <param name="clock">A time that was read after the commands had arrived.</param>
    /// <param name="result">The answer, whose value points into the memory of the commands.</param>
    public bool TryReadAtOnce(RedisRead commands, Instant deadline, ClockReading clock, out CommandResult result)
    {
        result = default;
        return _barrier.IsPassedWithoutRound(clock.Now)
            && !Context.AwaitsRecovery
            && RefusalOfRedisRead(clock.Now) is null
            && _reads.TryServeAtOnce(commands, LimitDeadline(deadline, clock.Now), Context.LogClock.Estimate(clock), out result);
    }

    /// <summary>Takes the request of a blocked Redis client (<see cref="CommandKind.RedisWait"/>). Answered like a write.</summary>
    public void Wait(RequestId id, in Command request, Instant deadline, ClockReading clock)
    {
        if (RefusalOfWait(Slot.Of(request.Key.Span)) is { } refusal)
        {
            Output.Replies.Add((id, refusal));
        }
        else if (_waiters.SendRequest(id, in request, LimitDeadline(deadline, clock.Now), clock) is { } code)
        {
            Output.Refuse(id, code);
        }
    }

    /// <summary>Sends the waiting linearizable reads to the leader, since this follower may never store what they wait for.</summary>
    public void LeaveReadsToLeader()
    {
        if (_reads.HasLinearizable)
        {
            _reads.RefuseLinearizable();
        }
    }

    /// <summary>Fits batches and entries to the memory of the smallest member. The node calls this.</summary>
    /// <param name="maxBytes">
    /// The most bytes of the records that one batch names. A larger one gets <see cref="Reason.TooManyRecords"/>.
    /// </param>
    /// <param name="replicas">How many replicas share a node's memory.</param>
    public void LimitBatches(long maxBytes, int replicas) => Path.Heavy.LimitBatches(maxBytes, replicas);

    /// <summary>How many requests wait for a reason. The numbers of all reasons add up to <see cref="Count"/>.</summary>
    public int CountOf(WaitReason reason) => reason switch
    {
        WaitReason.Proposal => Path.Proposals.Count - Path.Proposals.ProposedCount,
        WaitReason.Commit => Path.Proposals.ProposedCount,
        WaitReason.Registers => _registers.Calls,
        _ => _held.CountOf(reason) + _reads.CountOf(reason),
    };

    /// <summary>Retries the requests that lacked a record. Called when records have been loaded from disk.</summary>
    internal void Fetched(ClockReading clock)
    {
        _reads.Fetched();
        Path.Quotas.Wake();
        Path.Scripts.Fetched();
        Router.RouteFetched(clock);
    }

    /// <summary>Before entries are applied: releases the requests whose turn it is, proposes writes, and asks for read indexes.</summary>
    /// <param name="isBehind">See <see cref="Proposals.IsBehind"/>.</param>
    /// <param name="heldBy">See <see cref="Proposals.HeldBy"/>.</param>
    /// <param name="clock">The time.</param>
    internal void Advance(bool isBehind, BusyCause? heldBy, ClockReading clock)
    {
        Router.DecideUnsupported(clock);
        AdvanceWaiters(clock);
        Router.RouteHeldCalls(clock);
        Path.Propose(isBehind, heldBy, clock);
        _reads.Request();
        Router.RequestConfirmation();
    }

    /// <summary>Takes Raft's response to a request for a read index. The index is null if the request failed.</summary>
    internal void TakeReadIndex(ulong id, LogIndex? index)
    {
        _barrier.Answer(id, index);
        if (index is null)
        {
            _reads.RefuseFailed();
        }
    }

    /// <summary>
    /// Wakes blocked requests when an obstacle has ended. An obstacle is a prepared transaction, a hold (which stops expiry in a slot while
    /// a script runs), or a batch that is only half written. Blocked reads are woken in the same way as reads that wait for the disk.
    /// </summary>
    internal void NoteEndedObstacles()
    {
        var obstacles = (Machine.Transactions, Machine.Transactions.Ended, Machine.Guards.Holds.Ended, Machine.HalfWritten);
        if (_seenObstacles != obstacles)
        {
            _seenObstacles = obstacles;
            Context.HasFetched = true;
            _reads.Fetched();
            Path.Locks.Wake();
        }
    }

    /// <summary>After entries are applied: answers reads and blocked clients.</summary>
    internal void Serve(ClockReading clock)
    {
        if (!Context.AwaitsRecovery)
        {
            _reads.Serve(Context.LogClock.Estimate(clock));
        }

        // Deadlines are checked last, so that a request times out only if this flush could not answer it.
        Path.Proposals.Expire(Now, Output);
        _reads.Expire();
        Router.RefuseLate();
        _waiters.Serve(Machine, ServesWaiters, Context.HasFetched, Output.Replies, Now);
        Path.Locks.NoteAnswers(Output.Replies);
    }

    // A pop is the write with which a woken client takes its element. It may be held back, so that woken clients take their elements in
    // order. The client's ticket is removed from the command, since the ticket must not enter the log.
    private void ExecutePopOfWaiter(RequestId id, in Command withTicket, Instant deadline, ClockReading clock)
    {
        var pop = withTicket with { Delta = 0 };
        if (!_waiters.TryHoldPop(withTicket.Delta, id, in pop, deadline))
        {
            Execute(id, in pop, deadline, clock);
        }
    }

    private void AdvanceWaiters(ClockReading clock)
    {
        _waiters.Newcomers.Request();
        foreach (var (id, pop, deadline) in _waiters.ReleasePops())
        {
            Execute(id, in pop, deadline, clock);
        }
    }

    // A Decide, the commit step of a two-phase commit, follows its slot if that has moved. Only the coordinating shard may decide the
    // transaction. So at any other shard the step becomes a Recall, which only looks for a stored result.
    private ParsedCommand RecallIfStepOfOtherShard(in ParsedCommand command) =>
        command.Step is { } step && step.Group != Context.Group
            ? ParsedCommand.Of((step with { Kind = StepKind.Recall }).ToCommand())
            : command;

    // A settlement ends a prepared transaction. It may exceed the limit on waiting requests, since all of them may be waiting for
    // the keys that the transaction has locked.
    private void Settle(RequestId id, in Command command, Settlement settlement, Instant deadline)
    {
        if (settlement.Group != Context.Group)
        {
            Output.Refuse(id, ResultCode.NotLeader);
            return;
        }

        if (Count >= 2L * Options.MaxWaiting)
        {
            Output.Replies.Add((id, CommandResult.Of(BusyCause.Queue)));
            return;
        }

        if (settlement is Settlement.Finish finish)
        {
            Path.Locks.NoteFinish(id, finish);
        }

        Path.Proposals.Gather(id, in command, deadline);
    }

    private CommandResult? RefusalOfGet(ReadOnlySpan<byte> key)
    {
        if (Context.IsConverting)
        {
            return CommandResult.Of(ResultCode.NotLeader);
        }

        if (key.Length > ReplicaOptions.LongestKeyBytes)
        {
            return CommandResult.Of(ResultCode.TooLarge);
        }

        if (Count >= Options.MaxWaiting)
        {
            return CommandResult.Of(BusyCause.Queue);
        }

        return key.IsEmpty || HiddenRange.Contains(key) ? CommandResult.Of(ResultCode.BadRequest) : null;
    }

    private ResultCode? RefusalOfRedisRead(Instant now)
    {
        var path = Router.Path;
        if (path == CallPath.Registers)
        {
            return ResultCode.UnsupportedInMode;
        }

        return path != CallPath.Log || Context.IsConverting || LagsTooFarForRead(stale: false, now) ? ResultCode.NotLeader : null;
    }

    private CommandResult? RefusalOfWait(Slot slot)
    {
        if (!ServesWaiters)
        {
            return CommandResult.Of(Router.Path == CallPath.Registers ? ResultCode.UnsupportedInMode : ResultCode.NotLeader);
        }

        return Machine.SlotRefusal(slot, stale: false);
    }

    // Whether this follower lags too far to answer a linearizable read soon.
    private bool LagsTooFarForRead(bool stale, Instant now) =>
        !stale && Context.BehindSince < now && !Leads && now.MsSince(Context.BehindSince) > LongBehindMs;

    private Instant LimitDeadline(Instant deadline, Instant now) => Instant.Min(deadline, now.PlusMs(Options.MaxWaitMs));
}
