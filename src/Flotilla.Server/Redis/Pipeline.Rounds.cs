using Flotilla.Node;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;

namespace Flotilla.Server.Redis;

/// <content>Carries the commands out.</content>
internal sealed partial class Pipeline
{
    /// <summary>Longer answers are searched and copied in the thread pool.</summary>
    private const int MaxBytesOnLoop = 256 << 10;

    private ILocalReads? _reads; // Owns the memory of its replies until they are written.
    private int _answered; // The number of leading commands that have their answers.

    /// <summary>
    /// If all commands are reads, runs them on the replicas of this node. <see cref="FinishAsync"/> does that too, but if the caller awaits
    /// this method first, <c>FinishAsync</c> can complete synchronously and allocates no task.
    /// </summary>
    public ValueTask<bool> ReadHereAsync()
    {
        if (_reads is not null || _commands.Count == 0 || _messages.Any || _client.HasUnsent || _memory.ValueBytes > RequestMemory.Small)
        {
            return default;
        }

        foreach (ref readonly var command in Commands)
        {
            if (command.Data.IsLogged || command.Dispatch != DispatchKind.SubBatch || command.IsAnswered
                || command.Count > RedisBatch.MaxArguments
                || (_client.Served.Authorizer is not null && !_client.HasPermissions(in command)))
            {
                return default;
            }
        }

        var each = Math.Max(PipelineMemory.CommandBytes + _memory.ValueBytes, RequestMemory.Small / _commands.Count);
        if (_commands.Count > MaxTogether || !_memory.TryFit(each * _commands.Count)
            || (_reads = _client.Served.Probes?.BeginReads()) is null)
        {
            return default;
        }

        foreach (ref var command in Commands)
        {
            command.CopyTo(_reads.For(command.Slot, out var number).Add(command.Data, command.Slot, command.Count));
            command.Request = number;
        }

        return _reads.RunAsync(_client.HeadOf(BatchForm.SubBatch, each));
    }

    /// <summary>Executes the commands, and writes the replies.</summary>
    /// <param name="nextMayWait">The next command is for a shard that does not respond.</param>
    /// <param name="readsOn">No further command has been received, so more commands may be received while the writes commit.</param>
    public async ValueTask FinishAsync(bool nextMayWait = false, bool readsOn = false)
    {
        _mayWait = nextMayWait;
        if (_messages.Any)
        {
            await _messages.FinishAsync();
        }

        if (_commands.Count == 0)
        {
            return;
        }

        await _client.FlushAsync(); // Finished replies must not wait for a shard.
        _ = await ReadHereAsync();
        TakeReads();
        var leftMs = _reads?.LeftMs ?? 0;
        await ReplyAsync();
        for (; _written < _commands.Count; leftMs = 0)
        {
            await _client.FlushAsync();
            var options = _client.Options with { TimeoutMs = leftMs };
            var running = _commands[_answered].Dispatch == DispatchKind.Long || PlainRequests.IsByItself(in Commands[_answered])
                ? RunByItselfAsync()
                : RunRoundAsync(options);
            await (readsOn && _stream.SendsInBulk && WantsMore ? ReadDuringAsync(running.AsTask()) : running);
            await ReplyAsync();
        }

        _client.Meter.End();
        _reads?.Return();
        _memory.End();
        _round.Trim();
        _commands.Clear();
        _commands.Capacity = Math.Min(_commands.Capacity, MaxTogether);
        _reads = null;
        _answered = 0;
        _written = 0;
        _hasWrites = false;
    }

    // The socket's own buffer may be too small for the commands of a whole commit. A round never uses the stream itself.
    private async ValueTask ReadDuringAsync(Task round)
    {
        await _stream.ReceiveDuringAsync(round);
        await round;
    }

    private void TakeReads()
    {
        foreach (ref var command in _reads is null ? [] : Commands)
        {
            if (_reads!.TryTakeReply(command.Request, out var reply, out var found))
            {
                command.Answer(reply);
                _client.Meter.CountLookups(in command, found);
                _memory.Note(in command);
            }
        }

        _memory.EndRound();
    }

    private async ValueTask RunRoundAsync(CallOptions options)
    {
        _round.Plan(Commands[_answered..]);
        var spanning = _round.Spanning?.RunAsync(options);
        if (_round.WithScripts is { } scripts)
        {
            options = DataRequests.OptionsFor(_client, in scripts);
        }

        if (_round.Requests.Count == 1 && spanning is null)
        {
            var answer = await _client.Served.Gateway.ExecuteAsync(_round.Requests[0], options);
            _round.End(Commands[_answered..], [answer]);
        }
        else
        {
            var answers = _round.Requests.Count == 0 ? [] : await _client.Served.Gateway.ExecuteManyAsync(_round.Requests, options);
            await (spanning ?? Task.CompletedTask);
            if (answers.Sum(static answer => (long)answer.Result.Value.Length) > MaxBytesOnLoop)
            {
                await Task.Yield();
            }

            _round.End(Commands[_answered..], answers);
        }
    }

    // A read gives up its turn before the reply is sent, because a client may read slowly. The reply then counts as the client's memory.
    private async ValueTask RunByItselfAsync()
    {
        var isWrite = _commands[_answered].Data.IsWrite;
        var fits = isWrite
            ? _commands[_answered].Dispatch == DispatchKind.Plain || await _memory.TryFitLongestAsync()
            : _memory.TryFit(RedisBatch.MaxReplyBytes);
        using var turn = fits || isWrite ? null : await _client.Server.Options.Memory.BeginPageAsync();
        if (!fits && turn is null)
        {
            Commands[_answered].Fail(ResultCode.Overloaded, $"OOM {RedisErrors.NoMemory}");
        }
        else if (_commands[_answered].Dispatch == DispatchKind.Long)
        {
            _round.Plan(Commands.Slice(_answered, 1));
            var answer = await DataRequests.ExecuteAsync(_client, _round.Requests[0]);
            _round.End(Commands.Slice(_answered, 1), [answer]);
        }
        else if (_commands[_answered] is { Spans: true, Data.IsWrite: true })
        {
            Split(_answered);
        }
        else
        {
            var ran = await PlainRequests.RunAsync(_client, _commands[_answered]);
            _commands[_answered] = ran;
            if (SpanningCommands.AllowsSplit(ran.Code, ran.Data.IsWrite))
            {
                Split(_answered);
            }
        }
    }
}
