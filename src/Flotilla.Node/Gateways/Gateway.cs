using Flotilla.Calls;
using Flotilla.Calls.Sessions;
using Flotilla.Node.Cluster;
using Flotilla.Node.Gateways.Transactions;
using Flotilla.Node.Network;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Raft;
using Flotilla.Redis;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Shards.Requests.Transactions;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Peers;
using Microsoft.Extensions.Logging;

namespace Flotilla.Node.Gateways;

/// <summary>
/// The entry point for the requests of clients, whatever their protocol. It validates a request, has it executed by the shard that owns the
/// key, here or on another node, and builds the answer. Requests with keys in several slots go to the <see cref="Coordinator"/>.
/// Flotilla.Calls decides about routing and retries (docs/internals/write-deduplication.md).
/// </summary>
internal sealed class Gateway : IGateway, IDisposable
{
    private const int MaxPageRecords = 10_000;
    private const int LongResultBytes = 12 << 10;

    // A page of each shard must fit into a frame between nodes.
    private const int MaxPageBytes = 4 << 20;

    // The most commands of a batch that are under way at once: enough to fill several log entries, but far from filling a shard's queue.
    private const int MaxTogether = 1024;

    private readonly ClusterState _cluster;
    private readonly ClusterStatusSource _statusSource;
    private readonly Targets _targets;
    private readonly SessionBooks _books;
    private readonly CallRunner _runner;
    private readonly TimeSpan _defaultTimeout;
    private readonly ILogger _log;
    private readonly RequestMemory _fetchMemory = new(MemoryBudget.OfProcess.RequestBytes);
    private int _inFlight;

    /// <summary>Creates a gateway without sessions.</summary>
    public Gateway(
        ClusterState cluster, PeerTransport transport, ClusterStatusSource statusSource, TimeSpan defaultTimeout, int loops, ILogger log)
    {
        _log = log;
        _statusSource = statusSource;
        _cluster = cluster;
        _defaultTimeout = defaultTimeout;
        _targets = new Targets(new KnownCluster(cluster, transport));
        _books = new SessionBooks(loops, _targets, defaultTimeout.TotalMilliseconds, (ulong)Machine.Current.Random.NextInt64());
        _runner = new CallRunner(_books, new ReachableReplicas(transport));
        Probes = new ShardProbes(cluster, transport, _targets, _runner, Meter, defaultTimeout, loops);
        Coordinator = new Coordinator(cluster, _books, _runner, Probes);
    }

    /// <inheritdoc/>
    public TimeProvider Clock { get; init; } = Machine.Current;

    /// <summary>Carries out transactions.</summary>
    public Coordinator Coordinator { get; }

    /// <summary>Probes the shards independently of client requests.</summary>
    public ShardProbes Probes { get; }

    /// <summary>Requests of this process's own clients that have no answer yet.</summary>
    public int InFlight => Volatile.Read(ref _inFlight) + Probes.ReadsInFlight;

    /// <summary>Counts the requests of this process's own clients.</summary>
    public CallMeter Meter { get; } = new();

    /// <inheritdoc/>
    public ClusterStatus Status => _statusSource.Now;

    /// <inheritdoc/>
    public async ValueTask<Answer> ExecuteAsync(Command command, CallOptions options)
    {
        var inFlight = command.Kind == CommandKind.RedisWait ? 0 : 1; // A blocked client is idle.
        Interlocked.Add(ref _inFlight, inFlight);
        try
        {
            var began = NodeClock.Now;
            if ((RefusalOf(ref command, options) ?? OutageOf(in command, options)) is { } refusal)
            {
                return ToAnswer(in command, began, in refusal, options);
            }

            if (IsTransaction(in command))
            {
                return await TransactAsync(command, options, began);
            }

            // Most calls end with their first attempt, and need no task of their own.
            var call = CallOf(in command, options, began);
            var step = _runner.Advance(call, null, out var sessionChanged);
            if (step == Step.Send)
            {
                step = _runner.Advance(call, await _runner.RequestAsync(call), out sessionChanged);
            }

            if (step != Step.Done)
            {
                await _runner.FinishAsync(call, step, sessionChanged);
            }

            return MustReadInLog(in command, in call.Outcome)
                ? await ReadInLogAsync(command, options, began)
                : ToAnswer(in command, began, ResponseFor(in command, in call.Outcome, options), options);
        }
        catch (Exception e)
        {
            return Defects.After(command.Kind, e, _log);
        }
        finally
        {
            Interlocked.Add(ref _inFlight, -inFlight);
        }
    }

    /// <inheritdoc/>
    public ValueTask<Answer> GetAsync(ReadOnlyMemory<byte> key, CallOptions options) =>
        ExecuteAsync(Command.Get(key) with { IsNoTouch = options.IsNoTouch }, options);

    /// <inheritdoc/>
    public async Task<Answer[]> ExecuteManyAsync(IReadOnlyList<Command> commands, CallOptions options)
    {
        var run = new BatchRun(commands, options, NodeClock.Now);
        using var fetched = run.Gets > 1 ? new FetchedValues(_fetchMemory) : null;

        // The template has what the requests of all commands share. Its deadline is for the whole batch, so later ones get no extra time.
        var template = new ReplicaRequest(default, default, options.Stale, options.Forward, DeadlineOf(run.Began, options));
        Interlocked.Add(ref _inFlight, run.Answers.Length);
        try
        {
            if (run.Gets == commands.Count && !Probes.Outages.Any)
            {
                await TryLocalGetsAsync(run, template);
            }

            template = template with { TryHold = fetched is null ? null : fetched.TryHold };
            while (run.HasNext())
            {
                var began = NodeClock.Now;
                var batch = NextBatch(run, in template, out var transaction);
                await _runner.RunAsync(batch);
                foreach (var index in TakeAnswers(run, batch, began))
                {
                    run.Answers[index] = await ReadInLogAsync(commands[index], options, run.Began);
                }

                if (transaction is { } request)
                {
                    run.Answers[run.Next] = await TransactAsync(request, options, run.Began);
                    run.Next++;
                }
            }

            return run.Answers;
        }
        finally
        {
            Interlocked.Add(ref _inFlight, -run.Answers.Length);
        }
    }

    /// <inheritdoc/>
    public async ValueTask<ScanAnswer> ScanAsync(ScanRequest request, CallOptions options)
    {
        var began = NodeClock.Now;
        request = request with
        {
            Limit = Math.Clamp(request.Limit, 1, MaxPageRecords),
            MaxBytes = Math.Clamp(request.MaxBytes, 1, MaxPageBytes),
        };
        var answer = await new MergedScan(_cluster, replicaRequest => ReadAsync(replicaRequest, options), _runner)
            .RunAsync(request, options, DeadlineOf(began, options));
        if (options.MustBeLinearizable && answer is { Code: ResultCode.Ok, IsStale: true })
        {
            answer = answer with { Code = ResultCode.UnsupportedInMode, Records = [], Next = null, Detail = OnlyStale, IsStale = false };
        }

        Meter.Count(CallKind.Scan, answer.Code, began);
        return WithSilentNodes(answer);
    }

    /// <inheritdoc/>
    public async ValueTask<ScanAnswer> GetManyAsync(IReadOnlyList<ReadOnlyMemory<byte>> keys, CallOptions options)
    {
        var began = NodeClock.Now;
        var answer = keys.Count is < 1 or > ScanRequest.MaxKeys || keys.Any(static key => key.IsEmpty)
            ? new ScanAnswer(
                ResultCode.BadRequest,
                [],
                null,
                default,
                default,
                null,
                $"1 to {ScanRequest.MaxKeys} keys can be read together, none of them empty")
            : await new TogetherRead(_cluster, request => ReadAsync(request, options), _runner, Coordinator)
                .RunAsync(keys, MaxPageBytes, options, DeadlineOf(began, options));
        Meter.Count(CallKind.Scan, answer.Code, began);
        return WithSilentNodes(answer);
    }

    /// <summary>Closes this process's sessions at the shards before it stops. Takes at most <paramref name="timeout"/>.</summary>
    public Task CloseSessionsAsync(TimeSpan timeout) => _runner.CloseSessionsAsync(timeout);

    /// <summary>The process stops: ends the waiting calls, because no attempt gets an answer any more.</summary>
    public void Dispose() => _runner.Dispose();

    private ValueTask TryLocalGetsAsync(BatchRun run, ReplicaRequest template) =>
        LocalGets.RunAsync(run.Commands, _cluster.Table, _targets, template, (index, route, outcome) =>
        {
            Meter.Count(CallKind.Get, outcome.Code, run.Began);
            run.AnswerAhead(index, ToAnswer(isRead: true, route, in outcome, run.Options));
        });

    /// <summary>Takes the next commands that may be under way together. They end before a transaction, which is returned too.</summary>
    private CallBatch NextBatch(BatchRun run, in ReplicaRequest template, out Command? transaction)
    {
        var table = _cluster.Table;
        var batch = new CallBatch(_books, template, run.Options.IsRetry, run.BeginPart(MaxTogether));
        transaction = null;
        for (; batch.Count < MaxTogether && run.HasNext(); run.Next++)
        {
            var command = run.Commands[run.Next];
            if ((RefusalOf(ref command, run.Options) ?? OutageOf(in command, run.Options)) is { } refusal)
            {
                run.Answers[run.Next] = ToAnswer(in command, run.Began, in refusal, run.Options);
                continue;
            }

            if (IsTransaction(in command))
            {
                transaction = command;
                break;
            }

            var slot = Slot.Of(command.Key.Span);
            if (!run.TryAddToPart(in command, slot))
            {
                break;
            }

            batch.Add(in command, table.Of(slot)?.Shard ?? default, table.Shards.Count);
        }

        return batch;
    }

    /// <summary>Answers the commands of a batch that has ended. Returns the indexes of reads that have met a lock instead.</summary>
    private List<int> TakeAnswers(BatchRun run, CallBatch batch, Instant began)
    {
        List<int> locked = [];
        var successfulWrites = 0;
        for (var i = 0; i < batch.Count; i++)
        {
            var (index, slot, identity) = run.Part[i];
            var command = run.Commands[index] with { WriteIdentity = identity };
            var outcome = ResponseFor(in command, in batch.OutcomeOf(i), run.Options);
            if (outcome.Code == ResultCode.Ok && !command.IsRead)
            {
                FreeLongResult(in command, in outcome);
                successfulWrites += RedisBatch.CountOf(in command, outcome.Result);
                run.Answers[index] = ToAnswer(isRead: false, _cluster.Table.Of(slot), in outcome, run.Options);
            }
            else if (MustReadInLog(in command, in outcome))
            {
                locked.Add(index);
            }
            else
            {
                run.Answers[index] = ToAnswer(in command, began, in outcome, run.Options);
            }
        }

        if (successfulWrites > 0)
        {
            Meter.Count(CallKind.Command, ResultCode.Ok, began, successfulWrites);
        }

        return locked;
    }

    private static bool IsTransaction(in Command command) =>
        command.WriteIdentity is null or WriteIdentity.ByKey && Division.IsNeededFor(in command);

    private async Task<Answer> TransactAsync(Command request, CallOptions options, Instant began)
    {
        var outcome = await Coordinator.RunAsync(request, options, DeadlineOf(began, options));
        return ToAnswer(in request, began, ResponseFor(in request, in outcome, options), options);
    }

    // The log takes no reads of several slots. Their pipeline sends the read that has met the lock again, alone.
    private static bool MustReadInLog(in Command command, in Outcome outcome) =>
        outcome.Result.Reason is Reason.Conflict && !RedisBatch.HasStart(in command);

    // Read-only Redis commands have met a lock. They are resubmitted as a write, so that they wait in the lock's queue.
    private async Task<Answer> ReadInLogAsync(Command read, CallOptions options, Instant began)
    {
        var call = CallOf(read with { Kind = CommandKind.RedisBatch }, options, began);
        await _runner.RunAsync(call);
        return ToAnswer(in read, began, in call.Outcome, options);
    }

    private const string EmptyKey = "a key must not be empty";
    private const string OnlyStale = "in mode async a single replica answers, and its data may be stale. "
        + "To accept that, leave consistency out. Or switch the shard to raft, sync, chain or quorum";

    /// <summary>Why a command is malformed; null if it is valid.</summary>
    private static string? ValidationErrorOf(in Command command, CallOptions options)
    {
        if (command.Key.IsEmpty)
        {
            return EmptyKey;
        }

        if (Data.HiddenRange.Contains(command.Key.Span))
        {
            return HiddenKeys.Refusal;
        }

        if (command.TtlMs < 0)
        {
            return "a time to live must not be negative";
        }

        if (command.Kind is not (CommandKind.RedisBatch or CommandKind.RedisRead) && RecordTypes.RefusalOf(command.Value) is { } refusal)
        {
            return refusal;
        }

        var hasValidIdentity = command.WriteIdentity
            is null or WriteIdentity.NameWanted or WriteIdentity.ByKey { Key.Length: > 0 and <= WriteIdentity.ByKey.MaxKeyBytes };
        if (!hasValidIdentity)
        {
            return $"an idempotency key has 1 to {WriteIdentity.ByKey.MaxKeyBytes} bytes";
        }

        return options.IsRetry && command.WriteIdentity is not WriteIdentity.ByKey && !command.IsRead
            ? "only a write with an idempotency key can be sent again as a retry"
            : null;
    }

    /// <summary>
    /// Checks a command before any attempt; null if it may run. An idempotency key that a node issued in mode quorum or async contains
    /// the write's version (<see cref="IssuedKeys"/>). The command is then changed to carry that version in place of the key.
    /// </summary>
    private Outcome? RefusalOf(ref Command command, CallOptions options)
    {
        var invalid = ValidationErrorOf(in command, options);
        if (invalid is not null)
        {
            return Outcome.Of(ResultCode.BadRequest, invalid);
        }

        if (command.WriteIdentity is not WriteIdentity.ByKey { Key: var key })
        {
            return null;
        }

        switch (IssuedKeys.Read(key.Span, in command, options.IsRetry, Clock, out var name))
        {
            case IssuedKeys.Kind.Free:
                return null;
            case IssuedKeys.Kind.Name:
                command = command with
                {
                    WriteIdentity = options.IsRetry ? new WriteIdentity.SameWrite(name) : new WriteIdentity.ByRegister(name),
                };
                return null;
            case IssuedKeys.Kind.OfAnother:
                return Outcome.Of(ResultCode.KeyReused, null);
            default:
                return Outcome.Of(ResultCode.KeyExpired, IssuedKeys.TooLate);
        }
    }

    // Refuses a command at once if its shard is down and the client wants that. A retry is never refused like this: it may have been
    // executed before, so its answer must not claim that nothing was written.
    private Outcome? OutageOf(in Command command, CallOptions options) =>
        options is { FailsFast: true, IsRetry: false } && Probes.Outages.Any ? OutageOf(_cluster.Table.Of(command.Key.Span)) : null;

    private Outcome? OutageOf(ShardRoute? route) => Probes.Outages.IsDown(route) ? Outages.RefusalFor(route!) : null;

    private ClientCall CallOf(in Command command, CallOptions options, Instant began)
    {
        var isRead = command.IsRead;
        var request = new ReplicaRequest(command, default, isRead && options.Stale, options.Forward, DeadlineOf(began, options));
        return isRead
            ? new ReadCall(_targets, in request)
            : new WriteCall(_books.Of(_cluster.Table.Of(command.Key.Span)?.Shard ?? default), in request, options.IsRetry);
    }

    private Instant DeadlineOf(Instant began, CallOptions options) =>
        began.PlusMs(options.TimeoutMs > 0 ? options.TimeoutMs : _defaultTimeout.TotalMilliseconds);

    // Adjusts the outcome of a call for the client. A write may involve an issued idempotency key. A read in mode async is refused if the
    // client has asked for a linearizable one.
    private Outcome ResponseFor(in Command command, in Outcome outcome, CallOptions options)
    {
        if (!command.IsRead)
        {
            return IssuedKeys.Answer(in command, in outcome, options.IsRetry, Clock);
        }

        return options.MustBeLinearizable && outcome is { Mode: ShardMode.Async, Code: ResultCode.Ok or ResultCode.NotFound }
            ? Outcome.Of(ResultCode.UnsupportedInMode, OnlyStale, outcome.Leader) with { Mode = outcome.Mode }
            : outcome;
    }

    private ScanAnswer WithSilentNodes(ScanAnswer answer) =>
        answer.Code == ResultCode.Ok ? answer
            : answer with { Detail = WithSilentNodes(answer.Code, answer.Detail, _cluster.Table.Of(answer.Shard)) };

    /// <summary>Adds the shard's nodes that do not answer, if they may be the reason for the failure.</summary>
    private string? WithSilentNodes(ResultCode code, string? detail, ShardRoute? route)
    {
        if (code is not (ResultCode.NoQuorum or ResultCode.Indeterminate) || route is null or IRoute { Awaited.Count: > 0 })
        {
            return detail; // If a new shard still awaits nodes, the detail names them already.
        }

        var why = detail ?? (code == ResultCode.NoQuorum
            ? "no leader was found in time; nothing was written"
            : "the write may or may not have happened");
        return _cluster.WithMissing(why, route);
    }

    private void FreeLongResult(in Command command, in Outcome outcome)
    {
        if (command.Kind == CommandKind.RedisBatch && outcome.Result.Value.Length > LongResultBytes)
        {
            // Every replica stores the result until the session's next write, so send a write that never has an effect.
            _ = _runner.RunAsync(CallOf(Command.CompareAndDelete(command.Key, Data.Version.Never), CallOptions.Default, NodeClock.Now));
        }
    }

    private Answer ToAnswer(in Command command, Instant began, in Outcome outcome, CallOptions options)
    {
        FreeLongResult(in command, in outcome);
        if (command.Kind != CommandKind.RedisWait)
        {
            var kind = command.IsRead ? CallKind.Get : CallKind.Command;
            Meter.Count(kind, outcome.Code, began, RedisBatch.CountOf(in command, outcome.Result));
        }

        return ToAnswer(command.IsRead, _cluster.Table.Of(command.Key.Span), in outcome, options);
    }

    private Answer ToAnswer(bool isRead, ShardRoute? route, in Outcome outcome, CallOptions options)
    {
        var detail = WithSilentNodes(outcome.Code, outcome.Detail, route);
        var hint = outcome.Code is ResultCode.Ok or ResultCode.NotFound ? null : _cluster.HttpOf(outcome.Leader);
        return new Answer(outcome.Result, route?.Shard ?? default, outcome.Leader, hint, detail)
        {
            Mode = outcome.Mode ?? route?.Facts.Mode,
            IsStale = (isRead && options.Stale) || outcome.Mode == ShardMode.Async,
            HoldsValue = outcome.IsRemote || outcome.OwnsValue || outcome.Mode is ShardMode.Quorum or ShardMode.Async,
        };
    }

    private async ValueTask<Outcome> ReadAsync(ReplicaRequest request, CallOptions options)
    {
        if (options.FailsFast && OutageOf(_cluster.Table.Of(request.Shard)) is { } refusal)
        {
            return refusal;
        }

        var call = new ReadCall(_targets, in request);
        Interlocked.Increment(ref _inFlight);
        try
        {
            await _runner.RunAsync(call);
            return call.Outcome;
        }
        finally
        {
            Interlocked.Decrement(ref _inFlight);
        }
    }
}
