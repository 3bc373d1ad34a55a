using Flotilla.Calls;
using Flotilla.Calls.Sessions;
using Flotilla.Node.Cluster;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Transactions;
using Flotilla.Topology;

namespace Flotilla.Node.Gateways.Transactions;

/// <summary>
/// Carries out requests with keys of several slots (docs/internals/transactions.md). It knows nothing that anybody needs, so its process
/// may die at any step. Thread-safe.
/// </summary>
/// <param name="cluster">Says which shard has a key.</param>
/// <param name="book">Names a Decide that has no idempotency key.</param>
/// <param name="runner">Runs the calls.</param>
/// <param name="probes">Knows the levels of the shards, and which may be down.</param>
internal sealed class Coordinator(ClusterState cluster, SessionBook book, CallRunner runner, ShardProbes probes)
{
    private const int MaxPauseMs = 32;

    private readonly ulong _process = Machine.Current.UniqueNumber();
    private ulong _attempts;
    private long _aheadMs = Math.Max(0, NodeClock.Read().WallMs) - Machine.Current.NowMs;

    /// <summary>Ends parts.</summary>
    public Settler Settler { get; } = new(book.Targets, runner);

    // Attempts are numbered by a count of milliseconds. It jumps to each higher floor, so the counts of all gateways stay close.
    private long CountMs => Machine.Current.NowMs + Volatile.Read(ref _aheadMs);

    /// <summary>Makes attempts until one has a result, a shard refuses, or the time is over.</summary>
    public async ValueTask<Outcome> RunAsync(Command request, CallOptions options, Instant deadline)
    {
        var run = new Run(request, options, deadline);
        for (var pauseMs = 1; ; pauseMs = Math.Min(2 * pauseMs, MaxPauseMs))
        {
            var (changed, began) = (cluster.TableChanged, NodeClock.Now);
            if (await AttemptAsync(run) is { } outcome)
            {
                return outcome;
            }

            var wasSlow = NodeClock.Now.MsSince(began) >= run.PatienceMs;
            run.PatienceMs = Math.Min(wasSlow ? 2 * run.PatienceMs : run.PatienceMs, TransactionAttempt.MaxPatienceMs);
            await runner.UntilAsync(changed, Machine.Current.Random.Next(pauseMs + 1));
            if (NodeClock.Now >= deadline || runner.HasEnded)
            {
                return run.Refused(run.Obstacle);
            }
        }
    }

    /// <summary>Reads while writers are kept off some keys, as far as the shards agree to that.</summary>
    public async Task<T> WhilePinnedAsync<T>(
        IReadOnlyList<(ShardRoute Route, IReadOnlyList<ReadOnlyMemory<byte>> Keys)> shares, ClockReading born, Instant deadline,
        Func<Task<T>> read)
    {
        var attempt = Begin(shares[0].Route, born, TransactionAttempt.FirstPatienceMs);
        var pins = await Task.WhenAll(shares.Select(share =>
        {
            var checks = Command.Atomic([.. share.Keys.Select(static key => Command.Check(key, default))]);
            return PrepareAsync(share.Route, new(StepKind.Pin, attempt, share.Route.Group, checks) { IsOneOfSeveral = true }, deadline);
        }));

        // Whoever has got a conflict must not wait with its other pins.
        var result = Array.TrueForAll(pins, static pin => pin.Code == ResultCode.Ok) ? read() : null;
        await (result ?? Task.CompletedTask);
        Drop(attempt, shares.Select(static share => share.Route));
        return await (result ?? read());
    }

    private static Party PartyOf(ShardRoute route) => new(route.Shard, route.Group);

    private TransactionAttempt Begin(ShardRoute anchor, ClockReading born, int patienceMs) => new(
        new UInt128(_process, Interlocked.Increment(ref _attempts)), PartyOf(anchor), (ulong)(CountMs + patienceMs),
        (long)NodeClock.Now.MsSince(born.Now), patienceMs)
    {
        BornMs = Math.Max(0, born.WallMs),
    };

    // Null if another attempt must follow.
    private async ValueTask<Outcome?> AttemptAsync(Run run)
    {
        if (Divide(run.Request) is not var (division, shards))
        {
            run.Obstacle = Outcome.Of(ResultCode.NoQuorum, "this process has not learned yet which shards own these keys");
            return null;
        }

        // A result that exists needs no other shard. And an anchor that lacks the level could not even abort.
        var (attempt, holders) = (Begin(shards[0], run.Born, run.PatienceMs), shards[1..]);
        if (holders.Count > 0 && (run.IsInDoubt || probes.LevelOf(Slot.Of(run.Request.Key.Span)) < FormatLevel.Transactions)
            && await DecideAsync(run, division, StepKind.Recall, attempt, []) is { } known)
        {
            return known;
        }

        if (holders.Count > 0 && await OutageAmongAsync(shards, run) is { } outage)
        {
            return run.Refused(outage);
        }

        var answers = await Task.WhenAll(holders.Select((route, i) => PrepareAsync(
            route, new(StepKind.Prepare, attempt, route.Group, division.Share(i + 1)) { IsOneOfSeveral = holders.Count > 1 },
            run.Deadline)));
        if (Array.Exists(answers, static answer => answer.Code != ResultCode.Ok))
        {
            Drop(attempt, holders);
            var refusal = answers.Select(run.Judge).FirstOrDefault(static end => end is not null);
            var mayHaveResult = refusal is not null && run.Request.WriteIdentity is not null;
            return (mayHaveResult ? await DecideAsync(run, division, StepKind.Recall, attempt, []) : null) ?? refusal;
        }

        var parts = new PartName[holders.Count];
        for (var i = 0; i < parts.Length; i++)
        {
            var (index, result) = TransactionStep.PreparedIn(answers[i].Result);
            parts[i] = new PartName(PartyOf(holders[i]), index);
            if (division.Prepared(i + 1, in result) is { } end)
            {
                Drop(attempt, holders);
                return answers[i] with { Result = end };
            }
        }

        return await DecideAsync(run, division, StepKind.Decide, attempt, parts);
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

            var read = new Ask(default, route.Shard, Stale: false, Forward: true, run.Deadline) { Page = ScanRequest.Nothing };
            var call = new ReadCall(book.Targets, in read);
            await runner.RunAsync(call);
            if (call.Outcome.Code != ResultCode.Ok)
            {
                return Outcome.Of(call.Outcome.Code, call.Outcome.Detail);
            }
        }

        return null;
    }

    // Null if the owner of a key is not known.
    private (Division Division, List<ShardRoute> Shards)? Divide(in Command request)
    {
        var (table, shards) = (cluster.Table, new List<ShardRoute?>());
        var division = Division.Of(in request, key =>
        {
            var route = table.Of(key.Span);
            if (!shards.Contains(route))
            {
                shards.Add(route);
            }

            return shards.IndexOf(route);
        });
        return shards.Contains(null) ? null : (division, [.. shards.OfType<ShardRoute>()]);
    }

    private async Task<Outcome> PrepareAsync(ShardRoute route, TransactionStep step, Instant deadline)
    {
        deadline = Instant.Min(deadline, NodeClock.Now.PlusMs(step.Attempt.PatienceMs));
        var call = new StepCall(book.Targets, new Ask(step.ToCommand(), route.Shard, Stale: false, Forward: true, deadline));
        await runner.RunAsync(call);
        return call.Outcome;
    }

    // Null for a conflict. Nobody waits for the end of the parts: whoever wants their keys does.
    private async ValueTask<Outcome?> DecideAsync(Run run, Division division, StepKind kind, TransactionAttempt attempt, PartName[] parts)
    {
        var share = division.Share(0) with { WriteIdentity = run.Request.WriteIdentity };
        var step = new TransactionStep(kind, attempt, attempt.Anchor.Group, share)
        {
            IsOneOfSeveral = parts.Length > 0,
            Digest = run.Digest,
            Parts = parts,
            Results = division.Results,
        };
        var call = new WriteCall(book, new Ask(step.ToCommand(), default, Stale: false, run.Options.Forward, run.Deadline), run.IsInDoubt);
        await runner.RunAsync(call);

        var result = call.Outcome.Result;
        var isCommitted = result.Code == ResultCode.Ok && result.Version == attempt.Mark;
        var mayBeCommitted = call.IsInDoubt || result.Code == ResultCode.Indeterminate;
        foreach (var (holder, index) in parts)
        {
            _ = isCommitted ? Settler.FinishAsync(holder, [(attempt.Id, index)])
                : mayBeCommitted ? Settler.ResolveAsync(holder, [attempt])
                : Settler.FinishAsync(holder, [(attempt.Id, LogIndex.Zero)]);
        }

        if (result.Reason is not Reason.Conflict conflict)
        {
            return call.Outcome with { Result = division.Join(result.Code == ResultCode.Ok ? result with { Version = default } : result) };
        }

        // A session stores the conflict, which ends all doubt. Under an idempotency key an earlier copy may still be decided.
        run.IsInDoubt |= call.IsInDoubt && run.Request.WriteIdentity is not null;
        if ((long)conflict.Floor is var floor && floor > CountMs)
        {
            Volatile.Write(ref _aheadMs, floor - Machine.Current.NowMs);
        }

        return null;
    }

    // Only for an attempt whose Decide was not sent.
    private void Drop(TransactionAttempt attempt, IEnumerable<ShardRoute> holders)
    {
        foreach (var holder in holders)
        {
            _ = Settler.FinishAsync(PartyOf(holder), [(attempt.Id, LogIndex.Zero)]);
        }
    }

    /// <summary>What the attempts of one request have in common.</summary>
    private sealed record Run(Command Request, CallOptions Options, Instant Deadline)
    {
        private static readonly Outcome Conflicts =
            Outcome.Of(ResultCode.NoQuorum, $"time ran out; nothing was written: {StepCall.KeyIsLocked}");

        public ClockReading Born { get; } = NodeClock.Read();

        public UInt128 Digest { get; } = Request.WriteIdentity is null ? default : Request.Digest();

        public int PatienceMs { get; set; } = TransactionAttempt.FirstPatienceMs;

        /// <summary>Its idempotency key may have a result, or may get one by an earlier attempt.</summary>
        public bool IsInDoubt { get; set; } = Options.IsRetry;

        /// <summary>The refusal for when the time is over.</summary>
        public Outcome Obstacle { get; set; } = Conflicts;

        public Outcome Refused(in Outcome refusal) => IsInDoubt
            ? Outcome.Of(ResultCode.Indeterminate, "an attempt at the transaction ended without an answer, and no later one got through")
            : refusal;

        /// <summary>The end of the request after this answer to a Prepare; null if another attempt may do better.</summary>
        public Outcome? Judge(Outcome answer)
        {
            Obstacle = answer.Code switch
            {
                ResultCode.Ok or ResultCode.VersionMismatch => Obstacle,
                ResultCode.NoQuorum when NodeClock.Now >= Deadline && Obstacle.Code == ResultCode.Overloaded => Obstacle,
                ResultCode.NotOwner or ResultCode.SlotMoving => Outcome.Of(ResultCode.SlotMoving, null),
                _ => answer,
            };

            // A Prepare waits only for the patience of its attempt, and the request may have more time.
            var hasWaited = Obstacle.Result.Reason is Reason.Busy(BusyCause.Scripts or BusyCause.LargeWrites or BusyCause.Checkpoint);
            return IsInDoubt || hasWaited || Obstacle.Code is ResultCode.NoQuorum or ResultCode.SlotMoving ? null : Obstacle;
        }
    }
}
