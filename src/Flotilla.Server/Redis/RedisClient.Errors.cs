using Flotilla.Node;
using Flotilla.Node.Access;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Redis;

/// <content>
/// Refusals, and the consequences of each error. No error may cause a client library to repeat a write that was executed:
/// <list type="number">
/// <item>A library may resend a pipeline if its first reply has certain codes (<see cref="RedisErrors.RepeatsPipeline"/>). Such a library
/// sends a pipeline only after it has all earlier replies, so that reply is the first one after new bytes arrive. If a write may follow
/// the failed command, the code is changed to <c>UNAVAILABLE</c>, which no library knows.</item>
/// <item>The node leaves the loading state only between two pipelines, as far as it can tell them apart.</item>
/// <item>Libraries also resend a pipeline if its connection closes. So a command that is too long, or gets no memory, is dropped.</item>
/// </list>
/// </content>
internal sealed partial class RedisClient
{
    /// <summary>
    /// Up to this many bytes that were sent together also arrive together. Part of a longer pipeline may still be in transit, even if
    /// exactly one command has arrived: a packet or the library's buffer can end where a command ends.
    /// </summary>
    private const int PacketBytes = 1024;

    private const int NodeTimeoutMs = 20_000;
    private const int NodePollIntervalMs = 100;

    private (int Commands, int Replies, bool MayHaveWrite) _arrival; // MayHaveWrite: a write may follow the first command.
    private (RedisCommand? Entry, bool Runs) _replying;
    private bool _answersWrite; // An unsent reply may have the only copy of what its command has removed.
    private bool _hasPart; // The last arrival ended within a command.

    /// <summary>The node had not loaded its data when the present commands arrived.</summary>
    public bool IsLoading { get; private set; }

    private bool IsAuthenticated => Served.Authorizer is not { Mode: AuthMode.On } || Caller?.Identity is not null;

    private bool LacksTls => !_security.IsTls && _server.Options.Credentials is { AlsoPlain: false };

    private bool AwaitsPermissions => _server.IsLoading && _server.Options.Audit is not null;

    private bool IsStranger => LacksTls || AwaitsPermissions || !IsAuthenticated;

    /// <summary>Authenticates with a token, if the token is valid and belongs to the user.</summary>
    /// <param name="authorizer">Knows the tokens.</param>
    /// <param name="user">The user's name; null for any.</param>
    /// <param name="token">The token.</param>
    public bool TryAuthenticate(Authorizer authorizer, string? user, string token)
    {
        var caller = authorizer.Identify(null, _security, token.AsMemory(), _security.From);
        if (caller.Identity is null || (user is not null && user != caller.Identity.Value.Name))
        {
            NoteRefusal("auth", caller.Problem ?? $"The token belongs to {caller}, but was sent with another user name.");
            return false;
        }

        _caller = caller;
        return true;
    }

    /// <summary>Writes a refusal to the audit log. The authorizer logs its own refusals.</summary>
    public void NoteRefusal(string what, string reason) =>
        _server.Options.Audit?.Refuse(Caller?.ToString(), _security.From, what, null, "refused", reason);

    /// <summary>Marks the start of the reply to a command.</summary>
    /// <param name="entry">The command; null if it is unknown.</param>
    /// <param name="runs">True if the command is neither refused nor queued.</param>
    public void BeginReply(RedisCommand? entry, bool runs = true)
    {
        _replying = (entry, runs);
        _answersWrite |= runs && entry?.Data is { IsWrite: true };
    }

    /// <summary>The reply is complete.</summary>
    public void EndReply()
    {
        _arrival.Replies++;
        if (_replying.Runs)
        {
            Meter.Count(_replying.Entry!);
        }
    }

    private void BeginArrival()
    {
        Meter.Begin();
        Trace.Begin(Meter.Arrived);
        _arrival = (0, 0, _stream.Commands.Waiting > PacketBytes);
        IsLoading = _server.IsLoading || (IsLoading && _hasPart);
        if (LacksTls)
        {
            NoteRefusal("Redis connection", "no TLS");
            _failure = "ERR This port speaks TLS only. Use rediss:// and the CA of the cluster (ca.crt).";
        }
    }

    private void NoteCommand(RedisCommand? entry)
    {
        LastCommand = entry?.Name ?? "unknown";
        _arrival.MayHaveWrite |= _arrival.Commands++ > 0 && entry?.Class != CommandClass.Read;
    }

    private void EndArrival()
    {
        _hasPart = _stream.Commands.Waiting > 0;
        if (_failure is null && _stream.Commands.Error is { } error)
        {
            _failure = $"ERR {error}";
            if (!IsAuthenticated)
            {
                NoteRefusal("Redis connection", error);
            }
        }

        if (_failure is not null)
        {
            BeginReply(null, runs: false);
            _replies.WriteError(_failure);
            IsLeaving = true;
        }
    }

    /// <summary>Sees every error before the client does, and returns the text that it gets.</summary>
    private string OnError(string error)
    {
        var word = RedisErrors.WordOf(error);
        if (RedisErrors.RepeatsPipeline(word) && _arrival.Replies == 0 && (_arrival.MayHaveWrite || _stream.Commands.Waiting > 0))
        {
            (word, error) = ("UNAVAILABLE", $"UNAVAILABLE{error[word.Length..]}");
        }

        if (error is RedisErrors.TooManyClients || error.EndsWith(RedisErrors.NoMemory, StringComparison.Ordinal))
        {
            Served.Reports?.Refuse(); // The gateway counts all other refusals for the console.
        }

        _server.Metrics.CountError(Ends, word, _replying.Entry, _replying.Runs);
        Transaction.NoteError(_replying.Entry, word, error);
        return error;
    }

    /// <summary>Refuses the unfinished command, if its name is known. The rest of it is read and dropped.</summary>
    private async ValueTask DropCommandAsync(string error)
    {
        await FinishPipelineAsync();
        if (_stream.Commands.TryDrop(out var name))
        {
            await RunAloneAsync(RedisCommand.Find(name[0].Span), name, error);
            Silence = Silence == ReplySilence.Next ? ReplySilence.None : Silence;
        }
    }

    /// <summary>There is no memory for the unfinished command or the open transaction, so they are refused.</summary>
    private async ValueTask FreeMemoryAsync()
    {
        if (_stream.Commands.Waiting > PacketBytes)
        {
            await DropCommandAsync($"OOM {RedisErrors.NoMemory}");
        }

        if (Transaction.Bytes > 0 && !_stream.TryHold())
        {
            Transaction.Drop();
            _stream.KeptBytes = 0;
        }

        _failure = _stream.TryHold() ? null : $"OOM {RedisErrors.NoMemory}";
    }

    /// <summary>
    /// Whether a command that Redis serves while it loads must wait here: a message would not reach the other nodes, and the node does not
    /// know its users yet. An error would be worse, because libraries give up after it.
    /// </summary>
    private bool NeedsNode(RedisCommand entry, RespCommand command) => _server.IsLoading
        ? entry.Publishes || (AwaitsPermissions && entry.IsServedWhileLoading && entry.Name != "quit")
        : entry.IsNoAuth && (entry.Name == "auth" || (entry.Name == "hello" && command.Count > 2)) && !_server.Options.KnowsUsers();

    /// <summary>Waits until the node serves and knows its users. False if it does not in time: then the connection ends.</summary>
    private async ValueTask<bool> AwaitNodeAsync()
    {
        await FinishPipelineAsync();
        await FlushAsync();
        for (var waitedMs = 0; _server.IsLoading || !_server.Options.KnowsUsers(); waitedMs += NodePollIntervalMs)
        {
            if (waitedMs >= NodeTimeoutMs || HasEnded)
            {
                _failure = _server.IsLoading ? RedisErrors.Loading : "LOADING this node has not loaded the users and their permissions yet";
                return false;
            }

            await Machine.Current.Delay(NodePollIntervalMs);
        }

        return true;
    }

    /// <summary>Why a valid command is not carried out now; null if it is.</summary>
    private string? Refusal(RedisCommand entry, RespCommand command) =>
        AuthenticationRefusal(entry) ?? UserLimits.Refusal(Served.Authorizer, _caller, entry, command)
        ?? EarlyPermissions.Refusal(this, entry, command)
        ?? (IsLoading && !entry.IsServedWhileLoading ? RedisErrors.Loading : null) ?? LoadRefusal(entry)
        ?? Subscriptions.Refusal(entry)
        ?? (Ends.IsCluster && !IsLoading ? ClusterPortRefusal(entry) ?? ClusterCommands.Refusal(this, entry, command) : null)
        ?? Patterns.Refusal(this, entry, command) ?? DataRefusals.Of(this, entry, command);

    private string? AuthenticationRefusal(RedisCommand entry)
    {
        if (Served.Authorizer is not { } authorizer || entry.IsNoAuth || Caller!.Identity is not null)
        {
            return null;
        }

        // The authorizer writes the audit log. With --auth log the command proceeds; one that needs a permission is logged later.
        if (authorizer.Mode == AuthMode.On || !(entry.QueriesShards || entry.Flags.Contains("pubsub") || entry.Flags.Contains("admin")))
        {
            _ = authorizer.Check(_caller!, permission: null, entry.Name);
        }

        return authorizer.Mode != AuthMode.On ? null
            : "NOAUTH Authentication required." + (_caller!.Problem is { } problem ? $" {problem}" : "");
    }

    // MULTI is never refused because of load, since the commands after it would then be executed one by one.
    private string? LoadRefusal(RedisCommand entry)
    {
        if (_permit.IsFree || !entry.QueriesShards)
        {
            return null;
        }

        Served.Reports?.Refuse();
        return $"TRYAGAIN {_server.Options.MaxInFlight} requests are under way here; nothing was written";
    }
}
