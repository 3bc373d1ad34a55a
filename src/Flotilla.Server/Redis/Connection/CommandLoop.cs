using Flotilla.Machines.Connections;
using Flotilla.Machines.Sockets;
using Flotilla.Scripts;
using Flotilla.Server.Redis.Clients;
using Flotilla.Server.Redis.Commands;
using Flotilla.Server.Redis.Tracking;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Redis.Connection;

/// <summary>
/// The task that serves one connection. It reads the client's commands, executes them in order, and sends the replies. Data commands that
/// arrive together go into a pipeline (<see cref="PipelineDriver"/>). Every other command runs alone, after the pipeline has finished.
/// </summary>
internal sealed class CommandLoop(RedisClient client)
{
    /// <summary>The approximate number of copies of a blocking command that are in memory while it waits.</summary>
    private const int CopiesOfBlockingCommand = 4;

    private const int NodeTimeoutMs = 20_000;
    private const int NodePollIntervalMs = 100;

    private readonly RedisServer _server = client.Server;
    private readonly ClientState _state = client.State;
    private readonly ClientStream _stream = client.Stream;
    private readonly ClientReplies _replies = client.Replies;
    private readonly CommandArrival _arrival = client.Arrival;
    private readonly Transaction _transaction = client.Transaction;
    private readonly ClientTracking _tracking = client.Tracking;
    private readonly PipelineDriver _pipeline = new(client);
    private readonly LoopAffinity _affinity = new(client);
    private string? _fatalError; // An error that closes the connection, after the replies to earlier commands.

    private bool LacksTls => !_state.Security.IsTls && _server.Options.Credentials is { AlsoPlain: false };

    private bool AwaitsPermissions => _server.IsLoading && _server.Options.Audit is not null;

    private bool IsUntrusted => LacksTls || AwaitsPermissions || !_state.IsAuthenticated;

    /// <summary>Serves the client until it disconnects.</summary>
    /// <param name="connection">The client's entry among the open connections.</param>
    /// <exception cref="IOException">The connection is broken.</exception>
    public async Task ServeAsync(OpenConnection connection)
    {
        // A connection beyond the limit is accepted only to tell its client the reason.
        if (connection.IsExtra)
        {
            _server.Connections.NoteRefusal();
            _replies.Push.WriteError(RedisErrors.TooManyClients);
            await _replies.FlushAsync();
            client.IsLeaving = true;
        }

        // At the connection limit, an idle connection may be closed for a new one. A connection counts as busy from TryBegin until End, and
        // TryBegin fails if it was closed already. As in Redis, a trusted client may stay idle indefinitely: it stays marked as busy, so
        // that it is never closed. An untrusted client is busy only while its commands run.
        var staysBusy = !IsUntrusted && connection.TryBegin();
        while (!client.IsLeaving)
        {
            // These two waits are cheaper than a wait for messages. They end too when another connection redirects to this one.
            var awaitsOnlyCommands = !client.GetsMessages && _stream.IsIdle;
            if (awaitsOnlyCommands && _stream.UsesTls)
            {
                if (!await _stream.WaitWithTlsAsync())
                {
                    continue;
                }
            }
            else if (awaitsOnlyCommands)
            {
                _ = await _stream.WaitAsync();
                if (!_stream.TryReceive())
                {
                    continue;
                }
            }
            else if (client.MayGetMessages)
            {
                await SendMessagesUntilCommandAsync();
            }

            if (!await _stream.ReceiveAsync())
            {
                return;
            }

            if (!staysBusy && !connection.TryBegin())
            {
                return;
            }

            client.Memory.BeginRequest();
            try
            {
                await RunAllAsync();
                var reading = _pipeline.ReadLocallyAsync();
                var hasWaited = !reading.IsCompleted;
                var wasReadAtOnce = await reading && !hasWaited;
                await _pipeline.FinishAsync(readsOn: !client.IsLeaving);
                await SettleTrackingAsync();
                EndArrival();
                if (wasReadAtOnce)
                {
                    // Replies that are sent together wake the clients' process less often than replies between the reads of sockets.
                    await new NextTurn(EventLoop.Current);
                }

                await _replies.FlushAsync();
                _stream.Release();
                _affinity.EndRequest();
            }
            finally
            {
                client.Memory.EndRequest();
            }

            client.IsLeaving |= _server.IsStopping;
            staysBusy = staysBusy || !IsUntrusted;
            if (!staysBusy)
            {
                connection.End();
            }
        }

        _transaction.End();
        client.Subscriptions.End();
        await _stream.EndAsync(dropsRest: _fatalError is not null);
    }

    /// <summary>As in Redis, the messages that were published before a command arrived are sent before its reply.</summary>
    private async Task SendMessagesUntilCommandAsync()
    {
        using var stallTimer = _stream.AbortIfStalled();
        var hasCommand = false;
        while (!hasCommand)
        {
            await Waits.Any(_stream.Arrival, client.Subscriptions.Arrival);
            hasCommand = _stream.Arrival.IsCompleted;
            await client.SendMessagesAsync();
        }
    }

    private ValueTask SettleTrackingAsync() => _tracking.IsActive ? _tracking.SettleAsync() : default;

    /// <summary>Executes or queues all complete commands that have arrived.</summary>
    private async ValueTask RunAllAsync()
    {
        BeginArrival();
        while (!client.IsLeaving && _fatalError is null)
        {
            if (TryRead(out var command))
            {
                await RunAsync(command);
                continue;
            }

            if (_stream.Commands is { IsTooLong: true, Limits: var limits })
            {
                await DropCommandAsync(
                    $"ERR a value may have at most {_server.Options.MaxValueBytes} bytes and a command at most {limits.MaxCommandBytes}; "
                    + "nothing was written");
                continue;
            }

            _stream.KeptBytes = _transaction.Bytes;
            if (_pipeline.TryReceiveMore(_arrival.CommandCount))
            {
                _arrival.NoteMoreBytes();
                continue;
            }

            // The remaining bytes are the beginning of a command.
            if (!_stream.TryHold())
            {
                await FreeMemoryAsync();
            }

            break;
        }
    }

    private void BeginArrival()
    {
        client.Meter.Begin();
        client.Trace.Begin(client.Meter.Arrived);
        _arrival.Begin(_server.IsLoading);
        if (LacksTls)
        {
            client.NoteRefusal("Redis connection", "no TLS");
            _fatalError = "ERR This port speaks TLS only. Use rediss:// and the CA of the cluster (ca.crt).";
        }
    }

    private void EndArrival()
    {
        _arrival.End();
        if (_fatalError is null && _stream.Commands.Error is { } error)
        {
            _fatalError = $"ERR {error}";
            if (!_state.IsAuthenticated)
            {
                client.NoteRefusal("Redis connection", error);
            }
        }

        if (_fatalError is not null)
        {
            _replies.Begin(null, isExecuted: false);
            _replies.Push.WriteError(_fatalError);
            client.IsLeaving = true;
        }
    }

    private bool TryRead(out RespCommand command)
    {
        var (commands, isAuthenticated) = (_stream.Commands, _state.IsAuthenticated);
        if (commands.Limits.IsAuthenticated != isAuthenticated)
        {
            commands.Limits = isAuthenticated ? _server.Options.CommandLimits : RespLimits.Unauthenticated;
        }

        return commands.TryRead(out command);
    }

    /// <summary>Checks one command, and then adds it to the pipeline or runs it alone.</summary>
    private async ValueTask RunAsync(RespCommand command)
    {
        var isSkipped = _state.Silence == ReplySilence.Next; // CLIENT REPLY SKIP has turned off the reply to this command.
        var entry = RedisCommand.Find(command, out var refusal, isOfSentinel: _server.Sentinel is not null);
        client.LastCommand = entry?.Name ?? "unknown";
        _arrival.NoteCommand(entry);
        if (entry is not null && MustWaitForNode(entry, command) && !await AwaitNodeAsync())
        {
            return;
        }

        Script? script = null;
        refusal ??= CommandRefusals.Of(client, entry!, command);
        if (refusal is null && !_transaction.IsOpen && entry!.Data is { IsScript: true } variant)
        {
            (script, refusal) = await ScriptCommands.AdmitAsync(client, variant, command);
        }

        if (refusal is null)
        {
            client.Trace.Count(entry!, command);
        }

        // A refused command, and any command after MULTI, is answered outside the pipeline.
        var isAlone = _transaction.IsOpen || refusal is not null;
        if (!isAlone && _pipeline.WouldBeHeldUpBy(entry!, command))
        {
            await FinishPipelineAsync(nextMayWait: true);
        }

        // There are three ways to run a command: as a blocking command, in the pipeline, or else alone.
        var hasBlocked = !isAlone && entry!.Data is { MayBlock: true } && await TryRunBlockingAsync(entry, command);
        var isInPipeline = !isAlone && !hasBlocked && _pipeline.TryAdd(entry!, command, script);
        if (isInPipeline && _tracking.IsActive)
        {
            _tracking.BeforeCommand(entry!, command);
        }

        if (!hasBlocked && !isInPipeline)
        {
            await FinishPipelineAsync();
            await RunAloneAsync(entry, command, refusal);
        }
        else if (!_pipeline.TryMakeRoom())
        {
            await FinishPipelineAsync();
        }

        if (_tracking.IsCachingGiven)
        {
            _tracking.EndCommand(entry);
        }

        if (isSkipped)
        {
            await FinishPipelineAsync();
            _state.Silence = ReplySilence.None;
        }
    }

    /// <summary>Executes the queued commands, and sends the replies if there are many.</summary>
    private async ValueTask FinishPipelineAsync(bool nextMayWait = false)
    {
        await _pipeline.FinishAsync(nextMayWait);
        await SettleTrackingAsync();
        await _replies.FlushAsync(ClientReplies.FlushBytes);
        client.Memory.Release();
    }

    /// <summary>Answers a command outside the pipeline: refuses it, executes it, or queues it in the open transaction.</summary>
    private async ValueTask RunAloneAsync(RedisCommand? entry, RespCommand command, string? refusal)
    {
        var isQueued = refusal is null && _transaction.IsOpen && !entry!.IsControl;
        _replies.Begin(entry, isExecuted: refusal is null && !isQueued);
        if (refusal is not null)
        {
            client.Reply.WriteError(_transaction.Refuse(command, refusal));

            // These words come from an HTTP request. As in Redis, close the connection, so that the request's body can't run as commands.
            if (RespArguments.Is(command[0], "post") || RespArguments.Is(command[0], "host:"))
            {
                client.NoteRefusal("HTTP", "A web page can make a browser send this. The connection was closed.");
                client.IsLeaving = true;
            }
        }
        else if (!isQueued)
        {
            if (entry!.QueriesShards || entry.Name == "pubsub")
            {
                await _replies.FlushAsync(); // Finished replies must not wait for a shard or another node.
            }

            if (entry.Name == "exec" && _transaction.Writes)
            {
                _replies.NoteWritingTransaction();
            }

            await (_tracking.Session is null ? ExecuteAsync(entry, command) : ExecuteTrackedAsync(entry, command));
            client.Trace.End(entry, command);
        }
        else if (_transaction.Add(client, entry!, command) is { } error)
        {
            client.Reply.WriteError(error);
        }
        else
        {
            client.Reply.WriteSimpleString("QUEUED"u8);
        }

        _replies.End();
        client.Meter.End();
        await _replies.FlushAsync(ClientReplies.FlushBytes);
    }

    private ValueTask ExecuteAsync(RedisCommand entry, RespCommand command) =>
        TryReserveReply(entry) ? entry.Run(client, command) : RunAsLargeReadAsync(entry, command);

    /// <summary>Executes a command for a client that tracks keys. <c>EXEC</c> stands for the commands of its transaction.</summary>
    private async ValueTask ExecuteTrackedAsync(RedisCommand entry, RespCommand command)
    {
        TransactionCommand[] commands = entry.Name == "exec" ? [.. _transaction.Commands] : [new(entry, entry.Data, command)];
        TrackingCommands.RegisterReads(client, commands);
        await ExecuteAsync(entry, command);
        foreach (var executed in commands)
        {
            await _tracking.AfterReplyAsync(executed.Entry, executed.Command);
        }

        await _tracking.SettleAsync();
    }

    /// <summary>
    /// Reserves memory for the values that a read-only transaction returns. False if there is none. A transaction that writes reserves its
    /// memory by itself.
    /// </summary>
    private bool TryReserveReply(RedisCommand entry)
    {
        var values = entry.Name == "exec" && !_transaction.Writes ? _transaction.Values : 0;
        return values == 0 || client.Memory.TryReserve(LongReplies.BytesOf(_server.Options, values));
    }

    /// <summary>Executes a command whose reply has no reserved memory, once it gets one of the few turns for large reads.</summary>
    private async ValueTask RunAsLargeReadAsync(RedisCommand entry, RespCommand command)
    {
        using var turn = await _server.Options.Memory.BeginPageAsync();
        await (turn is null ? client.Fail(_transaction.Refuse(command, $"OOM {RedisErrors.NoMemory}")) : entry.Run(client, command));
    }

    /// <summary>
    /// Runs a command that waits for elements, such as <c>BLPOP</c>. False if the command does not wait, or is invalid: the caller then
    /// handles it like any other command.
    /// </summary>
    private async ValueTask<bool> TryRunBlockingAsync(RedisCommand entry, RespCommand command)
    {
        var arguments = RespArguments.Of(command);
        if (_state.SlotOf(entry, command) is null
            || BlockingCommand.Of(entry.Data!, arguments, Machine.Current.GetUtcNow().ToUnixTimeMilliseconds()) is not { } blocking)
        {
            return false;
        }

        await FinishPipelineAsync();
        await _replies.FlushAsync();
        _stream.KeptBytes = _transaction.Bytes + (CopiesOfBlockingCommand * command.Bytes);
        if (command.Bytes > WaitMessage.MaxCommandBytes)
        {
            await RunAloneAsync(entry, command, $"ERR a blocking command may have at most {WaitMessage.MaxCommandBytes} bytes");
        }
        else if (!_stream.TryHold())
        {
            await RunAloneAsync(entry, command, $"OOM {RedisErrors.NoMemory}");
        }
        else
        {
            await BlockAsync(entry, new BlockedCall(client, arguments, blocking.TimeoutMs));
            await _tracking.AfterBlockingAsync(entry, command);
        }

        return true;
    }

    private async ValueTask BlockAsync(RedisCommand entry, BlockedCall call)
    {
        _replies.Begin(entry);
        _server.Intake.Pause(); // A blocked client does not count as a request in flight.
        try
        {
            client.Blocking.Begin(call);
            await call.RunAsync();
        }
        finally
        {
            _server.Intake.Resume();
        }

        client.Meter.Begin(); // As in Redis, time spent blocked does not count as latency.
        client.Trace.Begin(client.Meter.Arrived);
        _replies.End();
        client.Meter.End();
        await _replies.FlushAsync(atLeastBytes: client.Subscriptions.Count > 0 ? 1 : ClientReplies.FlushBytes);
        client.Blocking.End();
        client.IsLeaving |= client.Blocking.IsClosing;
    }

    /// <summary>Refuses the partly received command, if its name is known. The rest of the command is read and dropped.</summary>
    private async ValueTask DropCommandAsync(string error)
    {
        await FinishPipelineAsync();
        if (_stream.Commands.TryDrop(out var name))
        {
            await RunAloneAsync(RedisCommand.Find(name[0].Span), name, error);
            if (_state.Silence == ReplySilence.Next)
            {
                _state.Silence = ReplySilence.None;
            }
        }
    }

    /// <summary>Refuses the partly received command, and if necessary the open transaction, because there is no memory for them.</summary>
    private async ValueTask FreeMemoryAsync()
    {
        if (_stream.Commands.Waiting > CommandArrival.PacketBytes)
        {
            await DropCommandAsync($"OOM {RedisErrors.NoMemory}");
        }

        if (_transaction.Bytes > 0 && !_stream.TryHold())
        {
            _transaction.Drop();
            _stream.KeptBytes = 0;
        }

        _fatalError = _stream.TryHold() ? null : $"OOM {RedisErrors.NoMemory}";
    }

    /// <summary>
    /// Whether a command must wait until the node has loaded its data and its users. Redis serves these commands while it loads, but here a
    /// published message would not reach the other nodes yet, and no user could be checked. The command waits and does not fail, because
    /// libraries give up after an error.
    /// </summary>
    private bool MustWaitForNode(RedisCommand entry, RespCommand command)
    {
        if (_server.IsLoading)
        {
            return entry.Publishes || entry.Name == "client|tracking"
                || (AwaitsPermissions && entry.IsServedWhileLoading && entry.Name != "quit");
        }

        var isHelloWithOptions = entry.Name == "hello" && command.Count > 2;
        var mayAuthenticate = entry.IsNoAuth && (entry.Name == "auth" || isHelloWithOptions);
        return mayAuthenticate && !_server.Options.KnowsUsers();
    }

    /// <summary>Waits until the node serves and knows its users. False after a timeout, which closes the connection.</summary>
    private async ValueTask<bool> AwaitNodeAsync()
    {
        await FinishPipelineAsync();
        await _replies.FlushAsync();
        for (var waitedMs = 0; _server.IsLoading || !_server.Options.KnowsUsers(); waitedMs += NodePollIntervalMs)
        {
            if (waitedMs >= NodeTimeoutMs || client.HasEnded)
            {
                _fatalError = _server.IsLoading
                    ? RedisErrors.Loading
                    : "LOADING this node has not loaded the users and their permissions yet";
                return false;
            }

            await Machine.Current.Delay(NodePollIntervalMs);
        }

        return true;
    }
}
