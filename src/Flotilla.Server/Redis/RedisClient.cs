using Flotilla.Machines.Connections;
using Flotilla.Node;
using Flotilla.Node.Access;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Redis;

/// <summary>
/// One connected client. Reads its commands, carries them out in their order, and sends the replies. Commands about records that arrive
/// together are carried out together (<see cref="Pipeline"/>). Only one thread at a time uses it, except where a member says otherwise.
/// </summary>
internal sealed partial class RedisClient : IDisposable
{
    /// <summary>
    /// Replies are sent once they reach this size. Smaller amounts may wait for later commands, and are not accounted for.
    /// </summary>
    private const int FlushBytes = 8 << 10;

    private readonly RedisServer _server;
    private readonly ClientStream _stream;
    private readonly ConnectionSecurity _security;
    private readonly RespWriter _replies;
    private readonly RespWriter _nowhere;
    private readonly Pipeline _pipeline;
    private Caller? _caller;
    private bool _isNoTouch;
    private string? _failure; // An error that closes the connection, after the replies to earlier commands.
    private Intake.Permit _permit; // Held while commands are in flight.

    public RedisClient(RedisServer server, ClientEnds ends, ClientStream stream, ConnectionSecurity security)
    {
        (_server, Ends, _stream, _security) = (server, ends, stream, security);
        (_replies, _nowhere) = (new RespWriter { OnError = OnError }, new RespWriter { OnError = OnError });
        Meter = new CommandMeter(server.Metrics, ends);
        Trace = new CommandTrace(this);
        _stream.ReservedBytes = () => _permit.Bytes;
        _pipeline = new Pipeline(this, stream);
        Subscriptions = new Subscriptions(this);
    }

    /// <summary>The client's id and addresses.</summary>
    public ClientEnds Ends { get; }

    /// <summary>The server mode that the client's port reports, in Redis's terms.</summary>
    public string Mode => Ends.IsCluster ? "cluster" : _server.Sentinel is null ? "standalone" : "sentinel";

    /// <summary>The present masters. Only for clients of the cluster port.</summary>
    public MasterMap Masters => _server.Masters.Get(Served.Gateway, KnownMasters.FreshMs);

    /// <summary>Which commands run here instead of being redirected to the master of their slot.</summary>
    public Redirects Redirects { get; set; }

    /// <summary>The name that the client gave itself, or empty. Any thread may read it.</summary>
    public string Name { get; set; } = "";

    /// <summary>The client's library, from <c>CLIENT SETINFO</c>, or empty. Any thread may read it.</summary>
    public (string Name, string Version) Library { get; set; } = ("", "");

    /// <summary>The client's last command, in lower case. Any thread may read it.</summary>
    public string LastCommand { get; private set; } = "";

    /// <summary>When the client connected.</summary>
    public DateTimeOffset Since { get; } = Machine.Current.GetUtcNow();

    /// <summary>The listener.</summary>
    public RedisServer Server => _server;

    /// <summary>What the process serves.</summary>
    public Served Served => _server.Served;

    /// <summary>Counts the client's commands.</summary>
    public CommandMeter Meter { get; }

    /// <summary>Samples the client's commands, and finds the slow ones.</summary>
    public CommandTrace Trace { get; }

    /// <summary>The flags of <c>CLIENT NO-EVICT</c> and <c>NO-TOUCH</c>. The latter is only reported back, and has no effect.</summary>
    public (bool NoEvict, bool NoTouch) Switches
    {
        get => (_stream.IsSpared, _isNoTouch);
        set => (_stream.IsSpared, _isNoTouch) = value;
    }

    /// <summary>The name of the client's user at its last command. Any thread may read it.</summary>
    public string User => _caller?.Identity?.Name ?? "default";

    /// <summary>True while the client waits in <c>WAIT</c>, or for an element. Any thread may read it.</summary>
    public bool IsBlocked { get; set; }

    /// <summary>True if the client has stopped sending, or the listener is stopping.</summary>
    public bool HasEnded => _stream.HasEnded || _abortsAfterPop;

    /// <summary>Where the reply to the present command goes.</summary>
    public RespWriter Reply => Silence == ReplySilence.None ? _replies : _nowhere;

    /// <summary>Replies wait to be sent.</summary>
    public bool HasUnsent => !_replies.Unsent.IsEmpty;

    /// <summary>The writer for subscription confirmations, which are sent even if replies are turned off.</summary>
    public RespWriter Push => _replies;

    /// <summary>Whether replies are sent (<c>CLIENT REPLY</c>).</summary>
    public ReplySilence Silence { get; set; }

    /// <summary>The connection ends after the replies so far.</summary>
    public bool IsLeaving { get; set; }

    /// <summary>The commands queued since <c>MULTI</c>, and the versions that <c>WATCH</c> has read.</summary>
    public Transaction Transaction { get; } = new();

    /// <summary>The client's pub/sub subscriptions.</summary>
    public Subscriptions Subscriptions { get; }

    /// <summary>The call options for the client's requests.</summary>
    public CallOptions Options => CallOptions.Default with { Caller = Caller, FailsFast = true };

    /// <summary>The client's identity, with its latest permissions; null if access control is off.</summary>
    public Caller? Caller => _caller = Served.Authorizer is not { } authorizer ? null
        : _caller is null ? authorizer.Identify(null, _security, null, _security.From)
        : authorizer.Renew(_caller);

    /// <summary>Serves the client until it disconnects.</summary>
    /// <param name="connection">The client's entry among the open connections.</param>
    /// <exception cref="IOException">The connection is broken.</exception>
    public async Task ServeAsync(OpenConnection connection)
    {
        if (connection.IsExtra)
        {
            _server.Connections.NoteRefusal();
            _replies.WriteError(RedisErrors.TooManyClients);
            await FlushAsync();
            IsLeaving = true;
        }

        // As in Redis, an idle client keeps its connection indefinitely. Only an unauthenticated one may be replaced by a new one.
        for (var isKept = !IsStranger && connection.TryBegin(); !IsLeaving;)
        {
            if (Subscriptions.Count > 0)
            {
                await SendMessagesUntilCommandAsync();
            }

            _ = await _stream.WaitAsync();
            if (!await _stream.ReceiveAsync() || (!isKept && !connection.TryBegin()))
            {
                return;
            }

            _permit = _server.Intake.Enter();
            try
            {
                await RunAllAsync();
                _ = await _pipeline.ReadHereAsync();
                await _pipeline.FinishAsync(readsOn: !IsLeaving);
                EndArrival();
                await FlushAsync();
                _stream.Release();
            }
            finally
            {
                _permit.Dispose();
            }

            IsLeaving |= _server.IsStopping;
            isKept = isKept || !IsStranger;
            if (!isKept)
            {
                connection.End();
            }
        }

        Transaction.End();
        Subscriptions.End();
        await _stream.EndAsync(dropsRest: _failure is not null);
    }

    /// <summary>Resets the client's identity and all its settings.</summary>
    public void Reset()
    {
        _caller = null;
        ResetDatabase();
        Protocol = 2;
        (Name, Silence, Redirects, Switches) = ("", ReplySilence.None, default, default);
        Transaction.End();
        Subscriptions.End();
    }

    /// <summary>The version of the protocol, 2 or 3.</summary>
    public int Protocol
    {
        get => _replies.Version;
        set => (_replies.Version, _nowhere.Version) = (value, value);
    }

    /// <summary>Executes the queued commands, and sends the replies if there are many.</summary>
    private async ValueTask FinishPipelineAsync(bool nextMayWait = false)
    {
        await _pipeline.FinishAsync(nextMayWait);
        await FlushAsync(FlushBytes);
        _permit.Release();
    }

    /// <summary>Sends the replies if they have at least <c>atLeastBytes</c> bytes. Waits if the client does not read.</summary>
    public ValueTask FlushAsync(int atLeastBytes = 1)
    {
        if (!_nowhere.Unsent.IsEmpty)
        {
            _nowhere.Sent(_nowhere.Unsent.Length);
        }

        return _replies.Unsent.Length < atLeastBytes ? default : SendAsync(_replies.Unsent);

        async ValueTask SendAsync(ReadOnlyMemory<byte> unsent)
        {
            var isPromised = _answersWrite && LongReplies.Covers(this, _permit.Bytes, unsent.Length);
            _answersWrite = false;
            var sending = _stream.SendAsync(unsent, isPromised);
            var waits = !sending.IsCompleted;
            await sending;
            if (waits)
            {
                Trace.Begin(Machine.Current.GetTimestamp());
            }

            _replies.Sent(unsent.Length);
        }
    }

    /// <summary>Replies with the value of a record. A long one is sent at once, and not copied.</summary>
    public async ValueTask SendValueAsync(ReadOnlyMemory<byte> value)
    {
        if (value.Length <= RequestMemory.Small)
        {
            Reply.WriteBulkString(value.Span);
            await FlushAsync(RequestMemory.Small);
        }
        else if (Silence == ReplySilence.None)
        {
            await FlushAsync();
            await _stream.SendValueAsync(value);
            Trace.Begin(Machine.Current.GetTimestamp());
        }
    }

    /// <summary>Closes the client's connection. Any thread may call this.</summary>
    public void Abort() => _stream.Abort();

    /// <inheritdoc/>
    public void Dispose()
    {
        Subscriptions.End();
        _stream.Dispose();
        _replies.Dispose();
        _nowhere.Dispose();
    }

    /// <summary>As in Redis, the messages that were published before a command arrived are sent before its reply.</summary>
    private async Task SendMessagesUntilCommandAsync()
    {
        for (var hasCommand = false; !hasCommand;)
        {
            await Waits.Any(_stream.Arrival, Subscriptions.Arrival);
            hasCommand = _stream.Arrival.IsCompleted;
            await Subscriptions.SendAsync();
        }
    }

    private async ValueTask RunAllAsync()
    {
        BeginArrival();
        while (!IsLeaving && _failure is null)
        {
            if (TryRead(out var command))
            {
                await RunAsync(command);
                continue;
            }

            if (_stream.Commands is { IsTooLong: true, Limits: var limits })
            {
                var (value, all) = (_server.Options.MaxValueBytes, limits.MaxCommandBytes);
                await DropCommandAsync($"ERR a value may have at most {value} bytes and a command at most {all}; nothing was written");
                continue;
            }

            _stream.KeptBytes = Transaction.Bytes;
            if (_pipeline.TryReceiveMore(_arrival.Commands))
            {
                _arrival.MayHaveWrite = true;
                continue;
            }

            // What is left is a part of a command.
            if (!_stream.TryHold())
            {
                await FreeMemoryAsync();
            }

            break;
        }
    }

    private bool TryRead(out RespCommand command)
    {
        var (commands, isAuthenticated) = (_stream.Commands, IsAuthenticated);
        if (commands.Limits.IsAuthenticated != isAuthenticated)
        {
            commands.Limits = isAuthenticated ? _server.Options.CommandLimits : RespLimits.Unauthenticated;
        }

        return commands.TryRead(out command);
    }

    /// <summary>Reserves more memory for replies, until they are sent. False if there is none.</summary>
    public bool TryHold(long bytes) => _permit.TryHold(_permit.Bytes + bytes);

    /// <inheritdoc cref="Intake.Permit.TryHoldWithin"/>
    public bool TryHoldWithin(long bytes, long limit) => _permit.TryHoldWithin(bytes, limit);

    private async ValueTask RunAsync(RespCommand command)
    {
        var isSkipped = Silence == ReplySilence.Next;
        var entry = RedisCommand.Find(command, out var refusal, isOfSentinel: _server.Sentinel is not null);
        NoteCommand(entry);
        if (entry is not null && NeedsNode(entry, command) && !await AwaitNodeAsync())
        {
            return;
        }

        refusal ??= Refusal(entry!, command);
        (var script, refusal) = refusal is null && !Transaction.IsOpen && entry!.Data is { IsScript: true } form
            ? await ScriptRequests.AdmitAsync(this, form, command)
            : (null, refusal);
        if (refusal is null)
        {
            Trace.Count(entry!, command);
        }

        var isAlone = Transaction.IsOpen || refusal is not null;
        if (!isAlone && _pipeline.WouldBeHeldUpBy(entry!, command))
        {
            await FinishPipelineAsync(nextMayWait: true);
        }

        var hasRun = !isAlone && entry!.Data is { MayBlock: true } && await TryRunBlockingAsync(entry, command);
        if (!hasRun && (isAlone || !_pipeline.TryAdd(entry!, command, script)))
        {
            await FinishPipelineAsync();
            await RunAloneAsync(entry, command, refusal);
        }
        else if (!_pipeline.TryMakeRoom())
        {
            await FinishPipelineAsync();
        }

        if (isSkipped)
        {
            await FinishPipelineAsync();
            Silence = ReplySilence.None;
        }
    }

    private async ValueTask RunAloneAsync(RedisCommand? entry, RespCommand command, string? refusal)
    {
        var isQueued = refusal is null && Transaction.IsOpen && !entry!.IsControl;
        BeginReply(entry, runs: refusal is null && !isQueued);
        if (refusal is not null)
        {
            Reply.WriteError(Transaction.Refuse(command, refusal));
            if (Is(command, "post") || Is(command, "host:"))
            {
                NoteRefusal("HTTP", "A web page can make a browser send this. The connection was closed.");
                IsLeaving = true;
            }
        }
        else if (!isQueued)
        {
            if (entry!.QueriesShards || entry.Name == "pubsub")
            {
                await FlushAsync(); // Finished replies must not wait for a shard or another node.
            }

            _answersWrite |= entry.Name == "exec" && Transaction.Writes;
            await LongReplies.RunAsync(this, entry, command);
            Trace.End(entry, command);
        }
        else if (Transaction.Add(this, entry!, command) is { } error)
        {
            Reply.WriteError(error);
        }
        else
        {
            Reply.WriteSimpleString("QUEUED"u8);
        }

        EndReply();
        Meter.End();
        await FlushAsync(FlushBytes);
    }

    private static bool Is(RespCommand command, string name) =>
        System.Text.Ascii.EqualsIgnoreCase(command[0].Span, name);
}

/// <summary>What <c>CLIENT REPLY</c> asked for.</summary>
internal enum ReplySilence
{
    /// <summary>Replies are sent.</summary>
    None,

    /// <summary>No replies are sent.</summary>
    All,

    /// <summary>The next command gets no reply.</summary>
    Next,
}
