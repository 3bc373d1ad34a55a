using System.Runtime.InteropServices;
using Flotilla.Node;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Redis;
using Flotilla.Scripts;
using Flotilla.Server.Redis.Clients;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Topology;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Redis.Pipeline;

/// <summary>
/// Executes the data commands that a client has sent together. They take effect in their order, except that different slots are not
/// ordered on the cluster port and in the leaderless modes (docs/internals/redis.md).
/// In each round, the <see cref="RoundPlanner"/> chooses the requests, the gateway sends them, and <see cref="RoundAnswers"/> gives the
/// commands their replies. The connection adds the commands, and writes the replies. Not thread-safe.
/// <para>A round is a set of requests that are in flight together. A command whose keys are in several slots is said to span them. In the
/// leaderless modes such a command, for example <c>MSET</c>, is split into one command for each key.</para>
/// </summary>
/// <remarks><see cref="PipelineRetryPolicy"/> says what happens when a shard's leader changes, or a shard refuses a request.</remarks>
internal sealed class CommandPipeline
{
    /// <summary>The number of commands that can always be queued. A connection that sends many writes may queue more.</summary>
    public const int UsualCommands = 256;

    /// <summary>The maximum number of keys of a command that is split.</summary>
    private const int MaxKeys = 200_000;

    /// <summary>The approximate memory for each key of a command that is split.</summary>
    private const long BytesPerSplitKey = 512;

    /// <summary>Longer answers are searched and copied in the thread pool, so that they do not block the event loop.</summary>
    private const int MaxBytesOnLoop = 256 << 10;

    private readonly ClientState _client;
    private readonly ClientMemory _clientMemory;
    private readonly KeyLookups _lookups;
    private readonly PipelineMemory _memory;
    private readonly RoundPlanner _planner;
    private readonly RoundAnswers _answers;
    private readonly List<QueuedCommand> _commands = [];
    private ILocalReads? _reads; // Owns the memory of its replies until they are written.

    public CommandPipeline(ClientState client, ClientMemory memory, KeyLookups lookups)
    {
        _client = client;
        _clientMemory = memory;
        _lookups = lookups;
        _memory = new PipelineMemory(memory, client.Server.Limits.MaxValueBytes);
        _planner = new RoundPlanner(client, client.Server, _memory);
        _answers = new RoundAnswers(client, _planner, _memory, lookups);
    }

    /// <summary>The queued commands, in the order of their arrival. The span is invalid after the next round.</summary>
    public Span<QueuedCommand> Commands => CollectionsMarshal.AsSpan(_commands);

    /// <summary>The number of queued commands. Each key of a command that was split counts as a command.</summary>
    public int Count => _commands.Count;

    /// <summary>The number of leading commands that <see cref="TakeAnswered"/> has returned.</summary>
    public int AnsweredCount { get; private set; }

    /// <summary>True if a queued command goes through a shard's log.</summary>
    public bool HasWrites { get; private set; }

    private Span<QueuedCommand> Remaining => Commands[AnsweredCount..];

    /// <summary>Queues a data command. A command that no shard would accept gets its error at once.</summary>
    public void Add(CommandEntry entry, RespCommand command, Script? script)
    {
        var slot = _client.SlotOf(entry, command);
        var queued = new QueuedCommand(entry, command) { Slot = slot.GetValueOrDefault(), Spans = slot is null, Script = script };
        var maxBytes = MaxBytesOf(in queued);
        var isTooLong = queued.Bytes > maxBytes;
        queued = queued with { Dispatch = _planner.FirstDispatchOf(in queued) };
        if (queued.Data.MaySpanSlots && (isTooLong || queued.Count > RedisBatch.MaxArguments))
        {
            queued.Fail(ResultCode.BadRequest, RedisErrors.TooManyKeys(entry.Name, queued.Count, queued.Bytes, maxBytes));
            queued.IsBeyondLimit = true;
        }
        else if (isTooLong || (queued.Spans && !SpanningPlan.Allows(_client, in queued)))
        {
            var isTooLarge = isTooLong || !_client.HasUsualSizes(in queued);
            queued.Fail(ResultCode.BadRequest, isTooLarge ? RedisErrors.TooLarge(_client) : RedisErrors.CrossSlotFor(_client));
            queued.IsBeyondLimit = isTooLong && script is not null;
        }
        else if (queued.Spans && (command.Count - 1) % entry.KeyStep != 0)
        {
            queued.Fail(ResultCode.BadRequest, DataErrors.WrongCount(entry.Name));
        }

        HasWrites |= queued.Data.IsLogged;
        _commands.Add(queued);

        // In the leaderless modes no command is atomic, so one that exceeds a limit may still succeed key by key.
        var exceedsLimit = queued.IsAnswered || queued.Keys > ScanRequest.MaxKeys;
        if (exceedsLimit && _planner.Choice.IsLeaderless(in queued))
        {
            Split(_commands.Count - 1);
        }
    }

    /// <summary>
    /// If all commands are reads with short replies, runs them on the replicas of this node, without the gateway. Afterwards call
    /// <see cref="TakeLocalReads"/>. A second call does nothing.
    /// </summary>
    public ValueTask<bool> ReadLocallyAsync()
    {
        if (_reads is not null || _commands.Count == 0 || _memory.ValueBytes > RequestMemory.Small)
        {
            return default;
        }

        foreach (ref readonly var command in Commands)
        {
            if (!MayBeReadLocally(in command))
            {
                return default;
            }
        }

        var bytesEach = Math.Max(PipelineMemory.CommandBytes + _memory.ValueBytes, RequestMemory.Small / _commands.Count);
        if (_commands.Count > UsualCommands || !_memory.TryFit(bytesEach * _commands.Count))
        {
            return default;
        }

        _reads = _client.Served.Probes?.BeginReads();
        if (_reads is null)
        {
            return default;
        }

        foreach (ref var command in Commands)
        {
            var arguments = _reads.For(command.Slot, out var number).Add(command.Data, command.Slot, command.Count);
            command.CopyTo(arguments);
            command.LocalRead = number;
        }

        return _reads.RunAsync(_client.HeadOf(BatchForm.SubBatch, bytesEach), _client.OrdersSlots);
    }

    /// <summary>
    /// Gives the commands the replies of <see cref="ReadLocallyAsync"/>. Commands without a reply go into the first round.
    /// </summary>
    /// <returns>The part of the request timeout that is left for the first round, in milliseconds; 0 for the default timeout.</returns>
    public int TakeLocalReads()
    {
        if (_reads is not null)
        {
            foreach (ref var command in Commands)
            {
                if (_reads.TryTakeReply(command.LocalRead, out var reply, out var found))
                {
                    command.Answer(reply);
                    _lookups.Count(in command, found);
                    _memory.Note(in command);
                }
            }
        }

        _memory.EndRound();
        return _reads?.LeftMs ?? 0;
    }

    /// <summary>Sends the next round and takes its answers. Call <see cref="TakeAnswered"/> between two rounds.</summary>
    /// <param name="timeoutMs">The timeout of the round's requests; 0 for the default timeout.</param>
    public ValueTask RunNextAsync(int timeoutMs)
    {
        var options = _client.Options with { TimeoutMs = timeoutMs };
        return Remaining[0].RunsByItself ? RunByItselfAsync() : RunRoundAsync(options);
    }

    /// <summary>Returns the commands that have been answered since the last call, up to the first command without an answer.</summary>
    public ReadOnlySpan<QueuedCommand> TakeAnswered()
    {
        var first = AnsweredCount;
        while (AnsweredCount < _commands.Count && Commands[AnsweredCount].IsAnswered)
        {
            AnsweredCount++;
        }

        return Commands[first..AnsweredCount];
    }

    /// <summary>Frees the memory of a command whose reply has been written.</summary>
    public void Release(int index)
    {
        _memory.Free(in Commands[index]);
        Commands[index] = default;
    }

    /// <summary>Empties the pipeline, after all replies have been written.</summary>
    public void Clear()
    {
        _reads?.Return();
        _reads = null;
        _memory.End();
        _planner.EndPipeline();
        _commands.Clear();
        _commands.Capacity = Math.Min(_commands.Capacity, UsualCommands);
        AnsweredCount = 0;
        HasWrites = false;
    }

    private static bool HasSplittableKeys(in QueuedCommand command) =>
        command.Data.Joining != Joining.None && command.Keys is >= 2 and <= MaxKeys;

    // As in a transaction, a write such as MSET may be larger if its keys have one slot.
    private static int MaxBytesOf(in QueuedCommand command) =>
        command is { Script: not null } or { Spans: false, Keys: > 1, Data: { IsWrite: true, MaySpanSlots: true } }
            ? LargeBatch.MaxBytes
            : RedisBatch.MaxBytes;

    private bool MayBeReadLocally(in QueuedCommand command)
    {
        var isOrdinaryRead = command is { Data.IsLogged: false, Spans: false, Dispatch: DispatchKind.SubBatch, IsAnswered: false };
        if (!isOrdinaryRead || command.Count > RedisBatch.MaxArguments)
        {
            return false;
        }

        // A local read bypasses the gateway, which would check the permissions.
        return _client.Served.Authorizer is null || _client.HasPermissions(in command);
    }

    private async ValueTask RunRoundAsync(CallOptions options)
    {
        var plan = _planner.Plan(Remaining);
        var kind = plan.Kind;
        bool hasTimedOut;
        var spanning = plan.Spanning is null ? null : new SpanningRequests(plan.Spanning, _client, _memory, _lookups);
        var spanningDone = spanning?.RunAsync(options) ?? Task.CompletedTask;
        if (plan.LargestWithScripts is { } scripts)
        {
            options = BatchSender.OptionsFor(_client, in scripts);
        }

        if (plan.Requests.Count == 1 && spanning is null)
        {
            var answer = await _client.Served.Gateway.ExecuteAsync(plan.Requests[0], options);
            _answers.Take(plan, Remaining, [answer]);
            hasTimedOut = PipelineOutages.IsTimeout(answer.Result.Code);
        }
        else
        {
            var answers = plan.Requests.Count == 0 ? [] : await _client.Served.Gateway.ExecuteManyAsync(plan.Requests, options);
            await spanningDone;
            if (answers.Sum(static answer => (long)answer.Result.Value.Length) > MaxBytesOnLoop)
            {
                await Task.Yield();
            }

            _answers.Take(plan, Remaining, answers, spanning);
            hasTimedOut = PipelineOutages.IsTimeout(Remaining[0].Code)
                || Array.Exists(answers, static answer => PipelineOutages.IsTimeout(answer.Result.Code));
        }

        if (hasTimedOut && kind != RoundKind.Leaderless && _client.OrdersSlots)
        {
            PipelineOutages.FailLaterCommands(_client.Server, Remaining, isOfOneSlot: kind == RoundKind.BySlot);
        }
    }

    // Runs the first unanswered command in a round of its own. Its reply may be large, so a write waits for memory, and a read without
    // memory waits for one of the few turns for large reads. The read gives up its turn before the reply is sent, because a client may read
    // slowly. The reply then counts as the client's memory.
    private async ValueTask RunByItselfAsync()
    {
        var command = Remaining[0];
        var isWrite = command.Data.IsWrite;
        var fits = isWrite
            ? command.Dispatch == DispatchKind.Plain || await _memory.TryFitLongestAsync()
            : _memory.TryFit(RedisBatch.MaxReplyBytes);
        using var turn = fits || isWrite ? null : await _client.Server.Limits.Memory.BeginPageAsync();
        if (!fits && turn is null)
        {
            Remaining[0].Fail(ResultCode.Overloaded, $"OOM {RedisErrors.NoMemory}");
        }
        else if (command.Dispatch == DispatchKind.LargestReply)
        {
            var plan = _planner.Plan(Remaining[..1]);
            var answer = await BatchSender.SendWithLargestReplyAsync(_client, plan.Requests[0]);
            _answers.Take(plan, Remaining[..1], [answer]);
        }
        else if (command.Dispatch == DispatchKind.Transaction)
        {
            await ReadInTransactionAsync();
        }
        else if (command.Spans && isWrite)
        {
            Split(AnsweredCount); // A shard without transactions gets one plain request for each key.
        }
        else
        {
            var finished = await PlainRequests.RunAsync(_client, _lookups, command);
            Remaining[0] = finished;
            var request = new RefusedRequest(SentAs.Plain) { IsWrite = isWrite, IsLeaderless = _planner.Choice.IsLeaderless(in command) };
            var step = PipelineRetryPolicy.After(PipelineRetryPolicy.RefusalOf(finished.Code), in request);
            if (step == NextStep.SplitByKey)
            {
                Split(AnsweredCount);
            }
            else if (step == NextStep.SendAsTransaction && HasSplittableKeys(in command))
            {
                command.Retry(step);
                Remaining[0] = command;
            }
        }
    }

    // Runs the first unanswered command, a read with many keys or large values, as it would run between MULTI and EXEC.
    private async ValueTask ReadInTransactionAsync()
    {
        var transaction = RedisBatch.Of([Remaining[0].Arguments()], [], _client.HeadOf(BatchForm.Transaction));
        var answer = await BatchSender.SendWithLargestReplyAsync(_client, transaction);
        var refusal = PipelineRetryPolicy.RefusalOf(answer.Result);
        if (refusal == RefusalKind.None)
        {
            Remaining[0].Answer(RedisBatch.RepliesOf(answer.Result)[0]);
            return;
        }

        Remaining[0].Fail(answer.Result.Code, RoundAnswers.ErrorOf(_client, in Remaining[0], in answer));
        Remaining[0].IsBeyondLimit = refusal.IsDueToLimit();
        if (refusal == RefusalKind.Unsupported)
        {
            Split(AnsweredCount);
        }
    }

    /// <summary>
    /// Replaces a command by one command for each key, if it can be split. Only for shards without transactions, because the command is
    /// then not atomic. In a database, every command stays atomic.
    /// </summary>
    private void Split(int index)
    {
        var whole = _commands[index];
        var (entry, command) = (whole.Entry, whole.Command);
        if (!HasSplittableKeys(in whole) || _client.Database is not null || !_client.HasUsualSizes(in whole))
        {
            return;
        }

        if ((command.Count - 1) % entry.KeyStep != 0)
        {
            Commands[index].Fail(ResultCode.BadRequest, DataErrors.WrongCount(entry.Name));
        }
        else if (whole.Keys * BytesPerSplitKey > RequestMemory.Small && !_clientMemory.TryHold(whole.Keys * BytesPerSplitKey))
        {
            Commands[index].Fail(ResultCode.Overloaded, $"OOM {RedisErrors.NoMemory}");
        }
        else
        {
            // One entry becomes whole.Keys entries, so move the later commands back to open a gap for the parts.
            var added = whole.Keys - 1;
            CollectionsMarshal.SetCount(_commands, _commands.Count + added);
            var laterCommands = Commands[(index + 1)..^added];
            laterCommands.CopyTo(Commands[(index + whole.Keys)..]);
            for (var at = 1; at < command.Count; at += entry.KeyStep)
            {
                var part = new QueuedCommand(entry, command) { SplitAt = at, Slot = Slot.Of(command[at].Span) };
                _commands[index++] = part with { Dispatch = _planner.FirstDispatchOf(in part) };
            }
        }
    }
}
