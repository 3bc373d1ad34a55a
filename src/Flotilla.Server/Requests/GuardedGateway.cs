using System.Collections.Frozen;
using Flotilla.Node;
using Flotilla.Node.Access;
using Flotilla.Node.Gateways;
using Flotilla.Primitives;
using Flotilla.Redis;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Shards.Requests.Scripting;
using Microsoft.Extensions.Logging;

namespace Flotilla.Server.Requests;

/// <summary>
/// The single entry point of all protocols. Passes a request for records on if the <see cref="CallOptions.Caller"/> has permission for all
/// its keys. Never throws: a bug is reported as <c>indeterminate</c> for a write, and as <c>internal</c> for a read.
/// </summary>
/// <remarks>
/// For a single write or get, the inner gateway catches asynchronous exceptions itself. Awaiting them here would add an async method, which
/// would cost memory for each request.
/// </remarks>
/// <param name="gateway">Executes the requests.</param>
/// <param name="authorizer">Checks permissions; null to allow everything.</param>
/// <param name="log">Logs unexpected exceptions.</param>
internal sealed class GuardedGateway(IGateway gateway, Authorizer? authorizer, ILogger log) : IGateway
{
    private static readonly FrozenDictionary<CommandKind, string> Names =
        Enum.GetValues<CommandKind>().ToFrozenDictionary(static kind => kind, static kind => kind.ToString().ToLowerInvariant());

    /// <inheritdoc/>
    public ClusterStatus Status => gateway.Status;

    /// <inheritdoc/>
    public TimeProvider Clock => gateway.Clock;

    /// <inheritdoc/>
    public ValueTask<Answer> ExecuteAsync(Command command, CallOptions options)
    {
        try
        {
            return TraceAndCheck(in command, options) is { } refusal ? new(refusal) : gateway.ExecuteAsync(command, options);
        }
        catch (Exception e)
        {
            return new(Defects.After(command.Kind, e, log));
        }
    }

    /// <inheritdoc/>
    public ValueTask<Answer> GetAsync(ReadOnlyMemory<byte> key, CallOptions options)
    {
        try
        {
            return TraceAndCheck(Command.Get(key), options) is { } refusal ? new(refusal) : gateway.GetAsync(key, options);
        }
        catch (Exception e)
        {
            return new(Defects.After(CommandKind.Get, e, log));
        }
    }

    /// <inheritdoc/>
    public async Task<Answer[]> ExecuteManyAsync(IReadOnlyList<Command> commands, CallOptions options)
    {
        try
        {
            if (authorizer is not null)
            {
                return await ExecuteAllowedAsync(commands, options);
            }

            if (options.Trace is not null)
            {
                for (var i = 0; i < commands.Count; i++)
                {
                    _ = TraceAndCheck(commands[i], options); // Without an authorizer, TraceAndCheck refuses nothing.
                }
            }

            return await gateway.ExecuteManyAsync(commands, options);
        }
        catch (Exception e)
        {
            var writeFailure = Defects.After(CommandKind.Put, e, log);
            var readFailure = writeFailure with { Result = CommandResult.Of(ResultCode.Internal) };
            return [.. commands.Select(command => command.IsRead ? readFailure : writeFailure)];
        }
    }

    /// <inheritdoc/>
    public ValueTask<ScanAnswer> ScanAsync(ScanRequest request, CallOptions options)
    {
        options.Trace?.NoteListing(request.Prefix);
        return ReadAsync([request.Prefix], "list", options, () => gateway.ScanAsync(request, options));
    }

    /// <inheritdoc/>
    public ValueTask<ScanAnswer> GetManyAsync(IReadOnlyList<ReadOnlyMemory<byte>> keys, CallOptions options)
    {
        for (var i = 0; i < keys.Count; i++)
        {
            options.Trace?.Note(keys[i], isWrite: false);
        }

        return ReadAsync(keys, "get together", options, () => gateway.GetManyAsync(keys, options));
    }

    /// <summary>Why a caller may not run a Redis command in the database with this prefix; null if it may.</summary>
    public static AuthRefusal? CheckRedisCommand(
        Authorizer authorizer, Caller? caller, ReadOnlyMemory<byte> database, DataCommand command, ReadOnlyMemory<byte>[] arguments)
    {
        var hasKeys = false;
        foreach (var (prefix, isWrite) in command.NeededPermissions(arguments))
        {
            hasKeys = true;
            if (authorizer.Check(caller, isWrite, RedisDatabase.KeyOf(database, prefix).Span, command.Name) is { } refusal)
            {
                return refusal;
            }
        }

        // A command without keys needs a permission for some key. Commands of the script cache are exempt: only nodes send them.
        return hasKeys || StoredScripts.Owns(command) ? null : authorizer.CheckAnyKey(caller, command.Name);
    }

    private static void AddToTrace(in Command command, IRequestTrace? trace) =>
        trace?.Note(command.Key, isWrite: !command.IsRead && command.Kind != CommandKind.Check);

    private async ValueTask<ScanAnswer> ReadAsync(
        IReadOnlyList<ReadOnlyMemory<byte>> prefixes, string what, CallOptions options, Func<ValueTask<ScanAnswer>> read)
    {
        try
        {
            foreach (var prefix in prefixes)
            {
                if (authorizer?.Check(options.Caller, isWrite: false, prefix.Span, what) is { } refusal)
                {
                    return new ScanAnswer(CodeOf(refusal), [], null, default, default, null, refusal.Detail);
                }
            }

            return await read();
        }
        catch (Exception e)
        {
            return new ScanAnswer(Defects.After(CommandKind.Get, e, log).Result.Code, [], null, default, default, null, null);
        }
    }

    // Executes the commands that the caller has permission for. Each other command gets its refusal as its answer.
    private async Task<Answer[]> ExecuteAllowedAsync(IReadOnlyList<Command> commands, CallOptions options)
    {
        var answers = new Answer[commands.Count];
        var allowed = new List<Command>(commands.Count);
        var indexes = new List<int>(commands.Count); // The position in `commands` of each allowed command.
        for (var i = 0; i < commands.Count; i++)
        {
            var command = commands[i];
            if (TraceAndCheck(in command, options) is { } refusal)
            {
                answers[i] = refusal;
            }
            else
            {
                allowed.Add(command);
                indexes.Add(i);
            }
        }

        if (allowed.Count == commands.Count)
        {
            return await gateway.ExecuteManyAsync(commands, options);
        }

        var executed = allowed.Count == 0 ? [] : await gateway.ExecuteManyAsync(allowed, options);
        for (var i = 0; i < executed.Length; i++)
        {
            answers[indexes[i]] = executed[i];
        }

        return answers;
    }

    // Unknown means that this process could not find out the permissions. That is reported as an outage, so that the client retries.
    private static ResultCode CodeOf(AuthRefusal refusal) =>
        refusal.Code == AuthCode.Unknown ? ResultCode.NoQuorum : ResultCode.Forbidden;

    private static Answer Refused(AuthRefusal refusal) =>
        new(CommandResult.Of(CodeOf(refusal)), default, default, null, refusal.Detail);

    // Adds the keys of a command to its trace, and checks the permissions for them. Parses the command only if either needs that.
    private Answer? TraceAndCheck(in Command command, CallOptions options)
    {
        // An atomic batch has no key of its own, so the keys of its commands are traced instead, after parsing.
        var tracesEachCommand = command.Kind == CommandKind.Atomic && options.Trace is not null;
        if (!tracesEachCommand)
        {
            AddToTrace(in command, options.Trace);
        }

        if (authorizer is null && !tracesEachCommand)
        {
            return null;
        }

        try
        {
            var parsed = ParsedCommand.Of(in command);
            if (tracesEachCommand)
            {
                foreach (var member in parsed.Atomic!)
                {
                    AddToTrace(in member, options.Trace);
                }
            }

            if (authorizer is null)
            {
                return null;
            }

            // A client can take any time to send its body, and may have lost its permissions in the meantime.
            var currentCaller = options.Caller is { } caller ? authorizer.Renew(caller) : null;
            return Check(authorizer, in parsed, currentCaller);
        }
        catch (MalformedPayloadException)
        {
            // Without an authorizer, the replica refuses the malformed command.
            return authorizer is null ? null : new Answer(CommandResult.Of(ResultCode.BadRequest), default, default, null, null);
        }
    }

    private static Answer? Check(Authorizer authorizer, in ParsedCommand parsed, Caller? caller)
    {
        if (parsed.Redis is { } batch)
        {
            return CheckRedisBatch(authorizer, batch, caller);
        }

        // A blocking Redis command carries its batch inside a wait message. Leaving the wait needs no permission.
        if (parsed.Kind == CommandKind.RedisWait)
        {
            return WaitMessage.Decode(parsed.Command.Value) is { Step: not WaitStep.Leave } wait
                ? CheckRedisBatch(authorizer, RedisBatch.Decode(parsed.Command with { Value = wait.Batch }), caller)
                : null;
        }

        return parsed.Atomic is { } commands ? CheckAtomic(authorizer, commands, caller) : CheckPlain(authorizer, parsed.Command, caller);
    }

    private static Answer? CheckAtomic(Authorizer authorizer, List<Command> commands, Caller? caller) =>
        commands.Select(command => CheckPlain(authorizer, in command, caller)).FirstOrDefault(static refusal => refusal is not null);

    private static Answer? CheckPlain(Authorizer authorizer, in Command command, Caller? caller)
    {
        // Restored idempotency keys affect writes to any key of a slot, so they need the permission to write all keys (the empty prefix).
        var refusal = command.Kind == CommandKind.LearnKeys
            ? authorizer.Check(caller, isWrite: true, [], "restore idempotency keys")
            : authorizer.Check(caller, command.Kind is not (CommandKind.Get or CommandKind.Check), command.Key.Span, Names[command.Kind]);
        return refusal is { } refused ? Refused(refused) : null;
    }

    private static Answer? CheckRedisBatch(Authorizer authorizer, DecodedBatch batch, Caller? caller)
    {
        foreach (var (key, _) in batch.Watched)
        {
            if (authorizer.Check(caller, isWrite: false, key.Span, "watch") is { } refusal)
            {
                return Refused(refusal);
            }
        }

        foreach (var (command, arguments) in batch.Commands)
        {
            if (CheckRedisCommand(authorizer, caller, batch.Head.Prefix, command, arguments) is { } refusal)
            {
                return Refused(refusal);
            }
        }

        return null;
    }
}
