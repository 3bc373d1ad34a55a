using Flotilla.Calls;
using Flotilla.Calls.Sessions;
using Flotilla.Node.Cluster;
using Flotilla.Raft;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Shards.Requests.Transactions;
using Flotilla.Topology;

namespace Flotilla.Node.Gateways.Transactions;

/// <summary>
/// Executes requests with keys in several slots, by two-phase commit (docs/internals/transactions.md). It holds no state that is needed for
/// recovery, so its process may crash at any step. Thread-safe.
/// <para>A request is divided into shares, one for each shard. The shard of share 0 is the anchor, whose log records the decision. Each
/// other shard is a holder: a Prepare locks its keys and stores its share as a prepared write, called a part. One Decide at the anchor then
/// executes the anchor's share and commits the transaction. Afterwards the parts are settled: committed or aborted.</para>
/// <para>After a conflict, the coordinator makes a new attempt with a more careful <see cref="Locking"/>. It may then send a Reserve, which
/// keeps other parts off the anchor's keys until the Decide. A Recall asks the anchor for the result of an earlier attempt.</para>
/// </summary>
/// <param name="cluster">Says which shard has a key.</param>
/// <param name="books">Provide the session that identifies a Decide without an idempotency key.</param>
/// <param name="runner">Runs the calls.</param>
/// <param name="probes">Knows the modes of the shards, and which shards may be down.</param>
internal sealed class Coordinator(ClusterState cluster, SessionBooks books, CallRunner runner, ShardProbes probes)
{
    private const int AnchorShare = 0;
    private const int MaxPauseMs = 32;

    /// <summary>If the queue stalls for this long, a transaction begins before its turn, and waits at the shards instead.</summary>
    private const double StandstillMs = 250;

    /// <summary>A queued transaction does not start in this last fraction of its time, since it might end without a clear answer.</summary>
    private const double LastFraction = 0.1;

    /// <summary>An attempt is slow if it takes this fraction of its timeout. Leaders end a wait slightly before the full timeout.</summary>
    private const double SlowFraction = 0.9;

    private readonly TransactionQueue _queue = new();
    private readonly ulong _processId = Machine.Current.UniqueNumber();
    private ulong _attempts;
    private long _attemptClockOffsetMs = Math.Max(0, NodeClock.Read().WallMs) - Machine.Current.NowMs;

    /// <summary>Commits or aborts the prepared parts of transactions.</summary>
    public Settler Settler { get; } = new(books.Targets, runner);

    // This gateway's clock for numbering attempts. An anchor refuses an attempt whose number is below a minimum (its floor), and reports
    // the floor in the conflict. This clock then jumps to the floor, so the clocks of all gateways stay close.
    private long AttemptClockMs => Machine.Current.NowMs + Volatile.Read(ref _attemptClockOffsetMs);

    /// <summary>Waits for its turn, and makes attempts until one has a result, a shard refuses, or the time is over.</summary>
    public async ValueTask<Outcome> RunAsync(Command request, CallOptions options, Instant deadline)
    {
        var run = new Run(request, options, deadline);
        var plan = PlanFor(in request);

        // Skip the queue: a single shard needs no locks, a retry may have its result already, and a transaction that waits out an outage
        // must not block others.
        if (plan is not { Shards.Count: > 1 } || run.IsInDoubt || plan.Shards.Exists(probes.Outages.IsInTrouble))
        {
            return await RepeatAsync(run, plan, turn: null);
        }

        // A merged transaction may be refused because of another write in it. This write then queues again, to run alone.
        var outcome = await RunQueuedAsync(run, plan, mayMerge: true);
        var runsAgain = run.WasMerged && !outcome.Code.MayHaveWritten() && NodeClock.Now < deadline;
        return runsAgain ? await RunQueuedAsync(run, plan, mayMerge: false) : outcome;
    }

    /// <summary>
    /// Runs a read while keys are pinned against writers, as far as the shards grant the pins. The read's argument says whether all did.
    /// </summary>
    /// <remarks>Pinning in order meets fewer conflicts, but takes a round for each shard.</remarks>
    public async Task<T> WhilePinnedAsync<T>(
        IReadOnlyList<(ShardRoute Route, IReadOnlyList<ReadOnlyMemory<byte>> Keys)> shares, ClockReading born, Instant deadline,
        Locking locking, Func<bool, Task<T>> read)
    {
        var attempt = Begin(shares[0].Route, born, TransactionAttempt.FirstTimeoutMs);
        var isInOrder = locking == Locking.InOrder;
        attempt = isInOrder ? attempt.AsInOrder() : attempt;
        var pins = new List<Task<Outcome>>();
        foreach (var (route, keys) in shares.OrderBy(static share => share.Route.Shard.Value))
        {
            var checks = Command.Atomic([.. keys.Select(static key => Command.Check(key, default))]);
            var pin = new TransactionStep(StepKind.Pin, attempt, route.Group, checks) { IsOneOfSeveral = !isInOrder };
            pins.Add(PrepareAsync(route, pin, deadline));
            if (isInOrder && (await pins[^1]).Code != ResultCode.Ok)
            {
                break;
            }
        }

        var isPinned = Array.TrueForAll(await Task.WhenAll(pins), static pin => pin.Code == ResultCode.Ok);

        // With all pins, read and then release them. With only some, release them first: the read must not wait while it holds pins.
        var pinnedRead = isPinned ? read(true) : null;
        if (pinnedRead is not null)
        {
            await pinnedRead;
        }

        Drop(attempt, shares.Select(static share => share.Route));
        return await (pinnedRead ?? read(false));
    }

    private static Party PartyOf(ShardRoute route) => new(route.Shard, route.Group);

    private async ValueTask<Outcome> RunQueuedAsync(Run run, Plan plan, bool mayMerge)
    {
        var turn = _queue.Join(plan.Keys, NodeClock.Now);
        var hasResult = false;
        try
        {
            if (IsSlowerThanSeparateCommands(run, plan, turn))
            {
                return new Outcome(CommandResult.Of(new Reason.NotRun(NotRunCause.Unknown)), null, default, null);
            }

            var outcome = await RunInTurnAsync(run, plan, turn, mayMerge);
            hasResult = outcome.Code is not (ResultCode.NoQuorum or ResultCode.Indeterminate or ResultCode.SessionExpired);
            return outcome;
        }
        finally
        {
            _queue.Leave(turn, hasResult, NodeClock.Now);
        }
    }

    // A pipeline needs no transaction: its commands can also run one after the other, with one commit each and without locks. That is
    // faster if many pipelines want the same keys, because each transaction in the queue takes two commits.
    private bool IsSlowerThanSeparateCommands(Run run, Plan plan, TransactionQueue.Turn turn) =>
        !turn.Begun.IsCompleted && RedisBatch.FormOf(run.Request) == BatchForm.Pipeline
        && 2 * (_queue.CountAhead(turn) + 1) >= plan.Keys.Count;

    // While a blind write (an MSET) waits, an earlier transaction with the same keys may take it along and commit both.
    private async ValueTask<Outcome> RunInTurnAsync(Run run, Plan plan, TransactionQueue.Turn turn, bool mayMerge)
    {
        if (!mayMerge || turn.Begun.IsCompleted || BlindWrite.Of(run.Request) is not { } write)
        {
            return await TryWaitAsync(run, turn) ? await RepeatAsync(run, plan, turn) : run.Obstacle;
        }

        _queue.Offer(turn, write, run.Deadline);

        // Afterwards this write has either been taken along, and shares that outcome, or it runs and takes later writes along itself.
        var isInTime = await TryWaitAsync(run, turn);
        var takenAlong = _queue.Withdraw(turn);
        if (takenAlong is null && !isInTime)
        {
            return run.Obstacle;
        }

        run.WasMerged = true;
        return await (takenAlong ?? RunMergedAsync(run, write, turn));
    }

    private async Task<Outcome> RunMergedAsync(Run run, BlindWrite own, TransactionQueue.Turn turn)
    {
        var ended = new TaskCompletionSource<Outcome>(TaskCreationOptions.RunContinuationsAsynchronously);
        BlindWrite[] writes = [own, .. _queue.TakeAlong(turn, own, ended.Task)];
        var outcome = Outcome.Of(ResultCode.Indeterminate, "an internal error has ended the transaction");
        try
        {
            outcome = await RepeatAsync(run with { Request = writes[^1].Request, Overwritten = writes[..^1] }, firstPlan: null, turn);
            return outcome;
        }
        finally
        {
            ended.SetResult(outcome);
        }
    }

    // Returns false if the transaction's time ran out in the queue.
    private async ValueTask<bool> TryWaitAsync(Run run, TransactionQueue.Turn turn)
    {
        var timeMs = run.Deadline.MsSince(run.Born.Now);
        var lastStart = run.Deadline.PlusMs(-timeMs * LastFraction);
        var standstillMs = Math.Min(StandstillMs, timeMs / 4);
        while (!turn.Begun.IsCompleted)
        {
            if (NodeClock.Now >= lastStart || runner.HasEnded)
            {
                return false;
            }

            if (_queue.IsStalled(turn, NodeClock.Now.PlusMs(-standstillMs)))
            {
                _queue.Advise(turn, Locking.FirstThenRest, NodeClock.Now);
                break;
            }

            await runner.UntilAsync(turn.Begun, Math.Min(standstillMs, lastStart.MsSince(NodeClock.Now)));
        }

        run.Locking = _queue.AdviceFor(turn, NodeClock.Now);
        return true;
    }

    // Makes attempts until one ends the request. The first uses the given plan, unless the routing table has changed since.
    private async ValueTask<Outcome> RepeatAsync(Run run, Plan? firstPlan, TransactionQueue.Turn? turn)
    {
        for (var pauseMs = 1; ; pauseMs = Math.Min(2 * pauseMs, MaxPauseMs))
        {
            var changed = cluster.TableChanged;
            var began = NodeClock.Now;
            var plan = firstPlan?.Table == cluster.Table ? firstPlan : PlanFor(run.Request);
            firstPlan = null;
            if (await AttemptAsync(run, plan) is { } outcome)
            {
                return outcome;
            }

            // Locking in more rounds helps against conflicts, but would make a long queue longer.
            var wasSlow = NodeClock.Now.MsSince(began) >= run.TimeoutMs * SlowFraction;
            if (run.Locking == Locking.AtOnce)
            {
                run.Locking = Locking.FirstThenRest;
            }
            else if (!wasSlow)
            {
                run.Locking = Locking.InOrder;
            }

            if (turn is not null)
            {
                _queue.Advise(turn, run.Locking, NodeClock.Now);
            }

            run.TimeoutMs = Math.Min(wasSlow ? 2 * run.TimeoutMs : run.TimeoutMs, TransactionAttempt.MaxTimeoutMs);
            await runner.UntilAsync(changed, Machine.Current.Random.Next(pauseMs + 1));
            if (NodeClock.Now >= run.Deadline || runner.HasEnded)
            {
                return run.Refused(run.Obstacle);
            }
        }
    }

    private TransactionAttempt Begin(ShardRoute anchor, ClockReading born, int timeoutMs) => new(
        new UInt128(_processId, Interlocked.Increment(ref _attempts)), PartyOf(anchor), (ulong)(AttemptClockMs + timeoutMs),
        (long)NodeClock.Now.MsSince(born.Now), timeoutMs)
    {
        BornMs = Math.Max(1, born.WallMs),
    };

    // Null if another attempt must follow.
    private async ValueTask<Outcome?> AttemptAsync(Run run, Plan? plan)
    {
        if (plan is not { Shards: var shards })
        {
            run.Obstacle = Outcome.Of(ResultCode.NoQuorum, "this process has not learned yet which shards own these keys");
            return null;
        }

        var attempt = Begin(shards[AnchorShare], run.Born, run.TimeoutMs);
        var holders = shards[1..];
        if (holders.Count > 0 && MustAskAnchorFirst(run) && await DecideAsync(run, plan, StepKind.Recall, attempt, []) is { } known)
        {
            return known;
        }

        if (holders.Count > 0 && await OutageAmongAsync(shards, run) is { } outage)
        {
            return run.Refused(outage);
        }

        if (run.Locking == Locking.InOrder || (run.Locking == Locking.FirstThenRest && holders.Count == 1))
        {
            run.Locking = Locking.InOrder;
            attempt = attempt.AsInOrder();
        }

        var answers = await LockAsync(run, plan, attempt);
        var outcome = await ConcludeAsync(run, plan, attempt, answers);

        // Release the reservation at the anchor, unless this attempt has committed. A Decide leaves the reservation in place if it has
        // not reached the anchor's lock queue, and may do so if it only got the result of an earlier attempt.
        var sentReserve = answers[AnchorShare] is not null;
        if (sentReserve && run.Committed != attempt.Id)
        {
            Drop(attempt, [shards[AnchorShare]]);
        }

        return outcome;
    }

    // Whether to send a Recall before any key is locked. The anchor may have a result already, which needs no other shard. Or its mode
    // may have no transactions, and then it could not even abort the parts.
    private bool MustAskAnchorFirst(Run run) => run.IsInDoubt || !probes.CapabilitiesOf(Slot.Of(run.Request.Key.Span)).UsesLog;

    // Returns the answer of each shard, or null where nothing was sent. The anchor's answer is to a Reserve.
    private async ValueTask<Outcome?[]> LockAsync(Run run, Plan plan, TransactionAttempt attempt)
    {
        var answers = new Outcome?[plan.Shards.Count];
        foreach (var share in plan.SharesToWaitFor(run.Locking))
        {
            await SendAsync(share, isOneOfSeveral: false);
            if (answers[share]?.Code != ResultCode.Ok)
            {
                return answers;
            }
        }

        var holderCount = answers.Length - 1;
        var unsent = Enumerable.Range(1, holderCount).Where(share => answers[share] is null);
        await Task.WhenAll(unsent.Select(share => SendAsync(share, isOneOfSeveral: holderCount > 1)));
        return answers;

        async Task SendAsync(int share, bool isOneOfSeveral)
        {
            var route = plan.Shards[share];
            var step = share == AnchorShare
                ? new TransactionStep(StepKind.Reserve, attempt, route.Group, plan.Division.ToReserve())
                : new TransactionStep(StepKind.Prepare, attempt, route.Group, plan.Division.Share(share))
                {
                    Overwritten = plan.ValuesOf(run.Overwritten, share),
                    PublishesAtAnchor = plan.Division.Publishes,
                };
            answers[share] = await PrepareAsync(route, step with { IsOneOfSeveral = isOneOfSeveral }, run.Deadline);
        }
    }

    // Decides an attempt that has all its parts, and otherwise drops them. Null if another attempt must follow.
    private async ValueTask<Outcome?> ConcludeAsync(Run run, Plan plan, TransactionAttempt attempt, Outcome?[] answers)
    {
        var division = plan.Division;
        var holders = plan.Shards[1..];
        if (Array.Exists(answers, static answer => answer is { Code: not ResultCode.Ok }))
        {
            Drop(attempt, holders.Where((_, i) => answers[i + 1] is not null)); // Holder i has share i + 1.
            var refusal = answers.OfType<Outcome>().Select(run.Judge).FirstOrDefault(static verdict => verdict is not null);
            if (refusal is null || run.Request.WriteIdentity is null)
            {
                return refusal;
            }

            // The idempotency key may have a result already, which takes precedence over the refusal.
            return await DecideAsync(run, plan, StepKind.Recall, attempt, []) ?? refusal;
        }

        var parts = new PartName[holders.Count];
        for (var i = 0; i < parts.Length; i++)
        {
            var share = i + 1;
            var answer = answers[share]!.Value;
            var (index, result) = TransactionStep.PreparedIn(answer.Result);
            parts[i] = new PartName(PartyOf(holders[i]), index);
            if (division.Prepared(share, in result) is { } finalResult)
            {
                Drop(attempt, holders);
                return answer with { Result = finalResult };
            }
        }

        return await DecideAsync(run, plan, StepKind.Decide, attempt, parts);
    }

    // A shard that seems down must first answer a read. So no keys are locked elsewhere for an attempt that can't end.
    private async ValueTask<Outcome?> OutageAmongAsync(List<ShardRoute> shards, Run run)
    {
        foreach (var route in shards.Where(probes.Outages.IsInTrouble))
        {
            if (run.Options.FailsFast && probes.Outages.IsDown(route))
            {
                return Outages.RefusalFor(route);
            }

            var read = new ReplicaRequest(default, route.Shard, Stale: false, Forward: true, run.Deadline) { Page = ScanRequest.Nothing };
            var call = new ReadCall(books.Targets, in read);
            await runner.RunAsync(call);
            if (call.Outcome.Code != ResultCode.Ok)
            {
                return Outcome.Of(call.Outcome.Code, call.Outcome.Detail);
            }
        }

        return null;
    }

    // Null if the owner of a key is not known.
    private Plan? PlanFor(in Command request)
    {
        var table = cluster.Table;
        var shards = new List<ShardRoute?>();
        var keys = new List<(ReadOnlyMemory<byte> Key, bool Locks)>();
        var division = Division.Of(in request, ShareOf);
        return shards.Contains(null) ? null : new Plan(table, division, [.. shards.OfType<ShardRoute>()], keys);

        int ShareOf(ReadOnlyMemory<byte> key)
        {
            var route = table.Of(key.Span);
            if (!shards.Contains(route))
            {
                shards.Add(route);
            }

            keys.Add((key, Locks: route != shards[0]));
            return shards.IndexOf(route);
        }
    }

    private async Task<Outcome> PrepareAsync(ShardRoute route, TransactionStep step, Instant deadline)
    {
        deadline = Instant.Min(deadline, NodeClock.Now.PlusMs(step.Attempt.TimeoutMs));
        var call = new StepCall(books.Targets, new ReplicaRequest(step.ToCommand(), route.Shard, Stale: false, Forward: true, deadline));
        await runner.RunAsync(call);
        return call.Outcome;
    }

    // Returns null for a conflict. Does not wait for the parts to be settled: only requests for their keys wait for that.
    private async ValueTask<Outcome?> DecideAsync(Run run, Plan plan, StepKind kind, TransactionAttempt attempt, PartName[] parts)
    {
        var division = plan.Division;
        var share = division.Share(0) with { WriteIdentity = run.Request.WriteIdentity };
        var step = new TransactionStep(kind, attempt, attempt.Anchor.Group, share)
        {
            IsOneOfSeveral = parts.Length > 0 && run.Locking != Locking.InOrder,
            Digest = run.Digest,
            Parts = parts,
            Results = division.Results,
            Overwritten = plan.ValuesOf(run.Overwritten, share: 0),
        };
        var request = new ReplicaRequest(step.ToCommand(), default, Stale: false, run.Options.Forward, run.Deadline);
        var call = new WriteCall(books.Of(cluster.Table.Of(request.Command.Key.Span)?.Shard ?? default), in request, run.IsInDoubt);
        await runner.RunAsync(call);

        var result = call.Outcome.Result;
        var isCommitted = result.Code == ResultCode.Ok && result.Version == attempt.Mark;
        var mayBeCommitted = call.IsInDoubt || result.Code == ResultCode.Indeterminate;
        foreach (var (holder, index) in parts)
        {
            if (!isCommitted && mayBeCommitted)
            {
                _ = Settler.ResolveAsync(holder, [attempt]);
            }
            else
            {
                _ = Settler.FinishAsync(holder, [(attempt.Id, isCommitted ? index : Settler.Abort)]);
            }
        }

        run.Committed = isCommitted ? attempt.Id : null;
        if (result.Reason is not Reason.Conflict conflict)
        {
            var anchorResult = result.Code == ResultCode.Ok ? result with { Version = default } : result;
            return call.Outcome with { Result = division.Join(anchorResult) };
        }

        // A session stores the conflict, which ends all doubt. Under an idempotency key an earlier copy may still be decided.
        run.IsInDoubt |= call.IsInDoubt && run.Request.WriteIdentity is not null;
        var floor = (long)conflict.Floor;
        if (floor > AttemptClockMs)
        {
            Volatile.Write(ref _attemptClockOffsetMs, floor - Machine.Current.NowMs);
        }

        return null;
    }

    // Aborts an attempt at these shards. That is safe only if its Decide was not sent, or at its anchor, which has no part.
    private void Drop(TransactionAttempt attempt, IEnumerable<ShardRoute> holders)
    {
        foreach (var holder in holders)
        {
            _ = Settler.FinishAsync(PartyOf(holder), [(attempt.Id, Settler.Abort)]);
        }
    }
}
