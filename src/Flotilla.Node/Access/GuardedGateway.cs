using System.Collections.Frozen;
using Flotilla.Shards;
using Flotilla.Shards.Redis;

namespace Flotilla.Node.Access;

/// <summary>Lets requests for records pass if the <see cref="CallOptions.Caller"/> has the right for all their keys.</summary>
/// <param name="gateway">Carries them out.</param>
/// <param name="gate">Decides.</param>
public sealed class GuardedGateway(IGateway gateway, Gate gate) : IGateway
{
    private static readonly FrozenDictionary<CommandKind, string> Names =
        Enum.GetValues<CommandKind>().ToFrozenDictionary(static kind => kind, static kind => kind.ToString().ToLowerInvariant());

    /// <inheritdoc/>
    public ClusterView View => gateway.View;

    /// <inheritdoc/>
    public ValueTask<Answer> ExecuteAsync(Command command, CallOptions options) =>
        Check(in command, options.Caller) is { } refusal ? ValueTask.FromResult(refusal) : gateway.ExecuteAsync(command, options);

    /// <inheritdoc/>
    public async Task<Answer[]> ExecuteManyAsync(IReadOnlyList<Command> commands, CallOptions options)
    {
        ArgumentNullException.ThrowIfNull(commands);
        var answers = new Answer[commands.Count];
        var (allowed, places) = (new List<Command>(commands.Count), new List<int>(commands.Count));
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
                places.Add(i);
            }
        }

        if (allowed.Count == commands.Count)
        {
            return await gateway.ExecuteManyAsync(commands, options);
        }

        var done = allowed.Count == 0 ? [] : await gateway.ExecuteManyAsync(allowed, options);
        for (var i = 0; i < done.Length; i++)
        {
            answers[places[i]] = done[i];
        }

        return answers;
    }

    /// <inheritdoc/>
    public ValueTask<Answer> GetAsync(ReadOnlyMemory<byte> key, CallOptions options) =>
        gate.Check(options.Caller, isWrite: false, key.Span, "get") is { } refusal
            ? ValueTask.FromResult(Refused(refusal))
            : gateway.GetAsync(key, options);

    /// <inheritdoc/>
    public ValueTask<ScanAnswer> ScanAsync(ScanRequest request, CallOptions options) =>
        gate.Check(options.Caller, isWrite: false, request.Prefix.Span, "list") is { } refusal
            ? ValueTask.FromResult(RefusedScan(refusal))
            : gateway.ScanAsync(request, options);

    /// <inheritdoc/>
    public ValueTask<ScanAnswer> GetManyAsync(IReadOnlyList<ReadOnlyMemory<byte>> keys, CallOptions options)
    {
        ArgumentNullException.ThrowIfNull(keys);
        foreach (var key in keys)
        {
            if (gate.Check(options.Caller, isWrite: false, key.Span, "get together") is { } refusal)
            {
                return ValueTask.FromResult(RefusedScan(refusal));
            }
        }

        return gateway.GetManyAsync(keys, options);
    }

    private static ResultCode CodeOf(GateRefusal refusal) =>
        refusal.Code == GateCode.Unknown ? ResultCode.NoQuorum : ResultCode.Forbidden;

    private static Answer Refused(GateRefusal refusal) =>
        new(CommandResult.Of(CodeOf(refusal)), default, default, null, refusal.Detail);

    private static ScanAnswer RefusedScan(GateRefusal refusal) =>
        new(CodeOf(refusal), [], null, default, default, null, refusal.Detail);

    private Answer? Check(in Command command, Caller? caller)
    {
        try
        {
            switch (command.Kind)
            {
                case CommandKind.Atomic:
                    return AtomicBatch.CommandsOf(in command)
                        .Select(part => Check(in part, caller)).FirstOrDefault(static refusal => refusal is not null);
                case CommandKind.Run:
                    return CheckScript(in command, caller);
            }
        }
        catch (MalformedPayloadException)
        {
            return new Answer(CommandResult.Of(ResultCode.BadRequest), default, default, null, null);
        }

        // Idempotency keys of a backup belong to all keys of a slot.
        return command.Kind == CommandKind.LearnKeys
            ? gate.Check(caller, isWrite: true, [], "restore idempotency keys") is { } objection ? Refused(objection) : null
            : gate.Check(
                caller, isWrite: command.Kind is not (CommandKind.Get or CommandKind.Check), command.Key.Span,
                Names[command.Kind]) is { } refused ? Refused(refused) : null;
    }

    private Answer? CheckScript(in Command script, Caller? caller)
    {
        foreach (var (key, _) in RedisScript.WatchedOf(in script))
        {
            if (gate.Check(caller, isWrite: false, key.Span, "watch") is { } refusal)
            {
                return Refused(refusal);
            }
        }

        foreach (var (command, arguments) in RedisScript.CommandsOf(in script))
        {
            foreach (var key in command.KeysOf(arguments))
            {
                if (gate.Check(caller, command.IsWrite, key.Span, command.Name) is { } refusal)
                {
                    return Refused(refusal);
                }
            }
        }

        return null;
    }
}
