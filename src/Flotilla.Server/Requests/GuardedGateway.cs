using System.Collections.Frozen;
using Flotilla.Node;
using Flotilla.Node.Access;
using Flotilla.Node.Gateways;
using Flotilla.Shards;
using Flotilla.Shards.Redis;
using Flotilla.Shards.Redis.Blocking;
using Flotilla.Shards.Scripting;
using Microsoft.Extensions.Logging;

namespace Flotilla.Server.Requests;

/// <summary>
/// The one entrance of all protocols. It lets requests for records pass if the <see cref="CallOptions.Caller"/> has the right for all
/// their keys, and never throws: a defect is <c>indeterminate</c> after a write, and <c>internal</c> after a read.
/// </summary>
/// <remarks>
/// The real gateway itself catches what a single write or get meets later. Another asynchronous method would cost each of them memory.
/// </remarks>
/// <param name="gateway">Carries the requests out.</param>
/// <param name="gate">Decides; null to let everybody do everything.</param>
/// <param name="log">Gets the defects.</param>
internal sealed class GuardedGateway(IGateway gateway, Gate? gate, ILogger log) : IGateway
{
    private static readonly FrozenDictionary<CommandKind, string> Names =
        Enum.GetValues<CommandKind>().ToFrozenDictionary(static kind => kind, static kind => kind.ToString().ToLowerInvariant());

    /// <inheritdoc/>
    public ClusterView View => gateway.View;

    /// <inheritdoc/>
    public ValueTask<Answer> ExecuteAsync(Command command, CallOptions options)
    {
        try
        {
            Note(in command, options.Trace);
            return Check(in command, options.Caller) is { } refusal ? new(refusal) : gateway.ExecuteAsync(command, options);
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
            options.Trace?.Note(key, isWrite: false);
            return Check(Command.Get(key), options.Caller) is { } refusal ? new(refusal) : gateway.GetAsync(key, options);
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
            for (var i = 0; options.Trace is not null && i < commands.Count; i++)
            {
                Note(commands[i], options.Trace);
            }

            return await (gate is null ? gateway.ExecuteManyAsync(commands, options) : ExecuteAllowedAsync(commands, options));
        }
        catch (Exception e)
        {
            var write = Defects.After(CommandKind.Put, e, log);
            var read = write with { Result = CommandResult.Of(ResultCode.Internal) };
            return [.. commands.Select(command => command.IsRead ? read : write)];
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
    public static GateRefusal? CheckRedisCommand(
        Gate gate, Caller? caller, ReadOnlyMemory<byte> database, DataCommand command, ReadOnlyMemory<byte>[] arguments)
    {
        var hasKeys = false;
        foreach (var (prefix, isWrite) in command.NeededRights(arguments))
        {
            hasKeys = true;
            if (gate.Check(caller, isWrite, RedisDatabase.KeyOf(database, prefix).Span, command.Name) is { } refusal)
            {
                return refusal;
            }
        }

        return hasKeys || StoredScripts.Owns(command) ? null : gate.CheckAnyKey(caller, command.Name);
    }

    private static void Note(in Command command, IRequestTrace? trace)
    {
        if (trace is null || command.Kind != CommandKind.Atomic)
        {
            trace?.Note(command.Key, isWrite: !command.IsRead && command.Kind != CommandKind.Check);
            return;
        }

        try
        {
            foreach (var part in AtomicBatch.CommandsOf(in command))
            {
                Note(in part, trace);
            }
        }
        catch (MalformedPayloadException)
        {
            // The gateway refuses it.
        }
    }

    private async ValueTask<ScanAnswer> ReadAsync(
        IReadOnlyList<ReadOnlyMemory<byte>> prefixes, string what, CallOptions options, Func<ValueTask<ScanAnswer>> read)
    {
        try
        {
            foreach (var prefix in prefixes)
            {
                if (gate?.Check(options.Caller, isWrite: false, prefix.Span, what) is { } refusal)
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

    private async Task<Answer[]> ExecuteAllowedAsync(IReadOnlyList<Command> commands, CallOptions options)
    {
        var answers = new Answer[commands.Count];
        var (allowed, indexes) = (new List<Command>(commands.Count), new List<int>(commands.Count));
        for (var i = 0; i < commands.Count; i++)
        {
            var command = commands[i];
            if (Check(in command, options.Caller) is { } refusal)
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

        var done = allowed.Count == 0 ? [] : await gateway.ExecuteManyAsync(allowed, options);
        for (var i = 0; i < done.Length; i++)
        {
            answers[indexes[i]] = done[i];
        }

        return answers;
    }

    private static ResultCode CodeOf(GateRefusal refusal) =>
        refusal.Code == GateCode.Unknown ? ResultCode.NoQuorum : ResultCode.Forbidden;

    private static Answer Refused(GateRefusal refusal) =>
        new(CommandResult.Of(CodeOf(refusal)), default, default, null, refusal.Detail);

    private Answer? Check(in Command command, Caller? caller)
    {
        if (gate is null)
        {
            return null;
        }

        // A client decides how long its body takes, and its rights may have ended meanwhile.
        caller = caller is null ? null : gate.Renew(caller);
        try
        {
            switch (command.Kind)
            {
                case CommandKind.Atomic:
                    return AtomicBatch.CommandsOf(in command)
                        .Select(part => Check(in part, caller)).FirstOrDefault(static refusal => refusal is not null);
                case CommandKind.RedisBatch or CommandKind.RedisRead:
                    return CheckRedisBatch(gate, RedisBatch.Decode(in command), caller);
                case CommandKind.RedisWait:
                    return WaitMessage.Decode(command.Value) is { Step: not WaitStep.Leave } wait
                        ? CheckRedisBatch(gate, RedisBatch.Decode(command with { Value = wait.Batch }), caller)
                        : null;
            }
        }
        catch (MalformedPayloadException)
        {
            return new Answer(CommandResult.Of(ResultCode.BadRequest), default, default, null, null);
        }

        // Idempotency keys of a backup belong to all keys of a slot.
        return command.Kind == CommandKind.LearnKeys
            ? gate.Check(caller, isWrite: true, [], "restore idempotency keys") is { } reason ? Refused(reason) : null
            : gate.Check(
                caller, isWrite: command.Kind is not (CommandKind.Get or CommandKind.Check), command.Key.Span,
                Names[command.Kind]) is { } refused ? Refused(refused) : null;
    }

    private static Answer? CheckRedisBatch(Gate gate, in DecodedBatch batch, Caller? caller)
    {
        foreach (var (key, _) in batch.Watched)
        {
            if (gate.Check(caller, isWrite: false, key.Span, "watch") is { } refusal)
            {
                return Refused(refusal);
            }
        }

        foreach (var (command, arguments) in batch.Commands)
        {
            if (CheckRedisCommand(gate, caller, batch.Head.Prefix, command, arguments) is { } refusal)
            {
                return Refused(refusal);
            }
        }

        return null;
    }
}
