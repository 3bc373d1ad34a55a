using System.Runtime.InteropServices;
using Flotilla.Redis;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Shards.Requests.Transactions;
using Flotilla.Topology;

namespace Flotilla.Shards.Admission;

/// <summary>
/// Validates the size and shape of a command before a replica accepts it. The rules depend on the replica's settings, but not on its state.
/// </summary>
internal static class RequestRules
{
    /// <summary>The most arguments of a command that cannot pause.</summary>
    private const int MaxArguments = RedisBatch.MaxArguments;

    /// <summary>Parses a command. Returns why the replica refuses it; null if it does not.</summary>
    public static ResultCode? Refusal(in Command command, ReplicaOptions options, out ParsedCommand parsed)
    {
        if (IsOversizedBatch(in command))
        {
            parsed = default;
            return ResultCode.TooLarge;
        }

        if (!ParsedCommand.TryParse(in command, out parsed))
        {
            return ResultCode.BadRequest;
        }

        if (parsed.Step is { } step)
        {
            return RefusalOfStep(in parsed, step, options);
        }

        return parsed.IsBatch ? RefusalOfBatch(in parsed, options) : RefusalOfPlain(in command, options);
    }

    /// <summary>
    /// Applies the settings of the proposing replica to a command. A client can only shorten the lifetime of its idempotency key.
    /// </summary>
    public static Command UnderTerms(in Command command, ReplicaOptions options)
    {
        var limited = command.Kind is CommandKind.RedisBatch or CommandKind.Transact
            ? command with { MaxValueBytes = options.MaxValueBytes }
            : command;
        return WithLifetimeLimits(in limited, options);
    }

    private static Command WithLifetimeLimits(in Command command, ReplicaOptions options) => command.WriteIdentity switch
    {
        WriteIdentity.Opening => command with { WriteIdentity = new WriteIdentity.Opening(options.Sessions) },
        WriteIdentity.ByKey byKey => command with { WriteIdentity = byKey with { Terms = TermsFor(byKey, options.IdempotencyKeys) } },
        _ => command,
    };

    private static KeyTerms TermsFor(WriteIdentity.ByKey write, KeyTerms limits)
    {
        var lifeMs = write.Terms.LifeMs > 0 ? Math.Min(write.Terms.LifeMs, limits.LifeMs) : limits.LifeMs;

        // A bulk import can fill the table of keys within seconds. It must leave a quarter free, or the writes of all other clients fail.
        var isBulk = write.Key.Span.IndexOf("flotilla-bulk:"u8) >= 0;
        return new KeyTerms(lifeMs, isBulk ? limits.MaxBytes - (limits.MaxBytes / 4) : limits.MaxBytes);
    }

    private static bool IsOversizedBatch(in Command command) => command.Kind switch
    {
        CommandKind.Atomic => command.Value.Length > AtomicBatch.MaxEncodedBytes,
        CommandKind.RedisBatch => command.Value.Length > LargeBatch.MaxBytes,
        CommandKind.RedisRead => command.Value.Length > RedisBatch.MaxBytes,
        _ => false,
    };

    private static bool IsOversizedRecord(in Command command, ReplicaOptions options) =>
        command.Key.Length > ReplicaOptions.LongestKeyFor(command.Kind, options.MaxKeyBytes)
        || command.Value.Length > options.MaxValueBytes;

    private static ResultCode? RefusalOfPlain(in Command command, ReplicaOptions options)
    {
        if (command.Kind == CommandKind.Settle)
        {
            return null;
        }

        if (RecordTypes.RefusalOf(command.Value) is not null)
        {
            return ResultCode.BadRequest;
        }

        return command.Kind != CommandKind.LearnKeys && IsOversizedRecord(in command, options) ? ResultCode.TooLarge : null;
    }

    // A step of a two-phase commit carries this shard's portion of a transaction (its share). Unlike any other batch, a share may have keys
    // of several slots.
    private static ResultCode? RefusalOfStep(in ParsedCommand command, TransactionStep step, ReplicaOptions options)
    {
        var refusal = IsOversizedBatch(step.Share) || command.Redis is { IsLarge: true }
            ? ResultCode.TooLarge
            : RefusalOfBatch(in command, options);
        if (refusal is not (null or ResultCode.CrossShard))
        {
            return refusal;
        }

        if (step.Overwritten.Count > 0 && RefusalOfOverwritten(step, options) is { } overwrittenRefusal)
        {
            return overwrittenRefusal;
        }

        if (command.Redis is { } batch)
        {
            return RedisDivision.Allows(batch) ? null : ResultCode.BadRequest;
        }

        // A step may carry the results of the whole transaction, with a null for each command that this shard must execute.
        var ownResults = step.Results.Count(static result => result is null);
        var fitsShare = step.Results.Count <= AtomicBatch.MaxCommands && ownResults == command.Atomic!.Count;
        return step.Results.Count == 0 || fitsShare ? null : ResultCode.BadRequest;
    }

    // A step may combine several unconditional writes to the same keys. It then carries the values of the earlier writes (Overwritten), one
    // for each key and write.
    private static ResultCode? RefusalOfOverwritten(TransactionStep step, ReplicaOptions options)
    {
        if (BlindWrite.Of(step.Share with { WriteIdentity = null }) is not { } write || step.Overwritten.Count % write.Keys.Count != 0)
        {
            return ResultCode.BadRequest;
        }

        return step.Overwritten.Any(value => value.Length > options.MaxValueBytes) ? ResultCode.TooLarge : null;
    }

    private static ResultCode? RefusalOfBatch(in ParsedCommand batch, ReplicaOptions options) =>
        batch.Redis is { } redis ? RefusalOfRedis(batch.Command, redis, options) : RefusalOfAtomic(batch.Atomic!, batch.Slot, options);

    private static ResultCode? RefusalOfAtomic(List<Command> commands, Slot slot, ReplicaOptions options)
    {
        var bytes = 0L;
        var isOfOneSlot = true;
        foreach (ref readonly var command in CollectionsMarshal.AsSpan(commands))
        {
            if (IsOversizedRecord(in command, options))
            {
                return ResultCode.TooLarge;
            }

            if (RecordTypes.RefusalOf(command.Value) is not null || Data.HiddenRange.Contains(command.Key.Span))
            {
                return ResultCode.BadRequest;
            }

            bytes += command.Key.Length + command.Value.Length;
            isOfOneSlot &= Slot.Of(command.Key.Span) == slot;
        }

        if (commands.Count > AtomicBatch.MaxCommands || bytes > AtomicBatch.MaxBytes)
        {
            return ResultCode.TooLarge;
        }

        return isOfOneSlot ? null : ResultCode.CrossShard;
    }

    private static bool IsMalformedRedis(in Command batch, DecodedBatch decoded)
    {
        var form = decoded.Head.Form;
        var prefix = decoded.Head.Prefix;
        var commands = decoded.Commands;

        // Only a batch without a head may have an idempotency key.
        if (form != BatchForm.Earlier && batch.WriteIdentity is WriteIdentity.ByKey)
        {
            return true;
        }

        // Commands that work on a whole database are expensive, so their number is limited.
        if (!prefix.IsEmpty && commands.Count(static call => call.Command.IsOfDatabase) > RedisBatch.MaxOfDatabase)
        {
            return true;
        }

        // When the leader has run a batch's scripts, it adds their effects (traces) and a check of the slot's state (the guard). A client
        // must not send either.
        if (decoded.Head.Guard is not null || commands.Any(static call => call.Command.Name == DataCommands.TraceName))
        {
            return true;
        }

        // Only a script can pause midway, so any other command has a limited number of arguments even in a large batch.
        if (decoded.IsLarge && commands.Any(static call => call is { Command.IsScript: false, Arguments.Length: > MaxArguments }))
        {
            return true;
        }

        // Only a read may have a start. A large batch commits in pieces, which would not keep the order of a pipeline's writes.
        if ((decoded.Head.Start is not null && !batch.IsRead) || (form == BatchForm.Pipeline && decoded.IsLarge))
        {
            return true;
        }

        // A read bypasses the log, so it must have no command that needs the log.
        return batch.IsRead && (form != BatchForm.SubBatch || commands.Any(static call => call.Command.IsLogged));
    }

    private static ResultCode? RefusalOfRedis(in Command batch, DecodedBatch decoded, ReplicaOptions options)
    {
        var prefix = decoded.Head.Prefix;
        if (decoded.IsLarge && decoded.Head.Form == BatchForm.Earlier)
        {
            return ResultCode.TooLarge;
        }

        if (IsMalformedRedis(in batch, decoded))
        {
            return ResultCode.BadRequest;
        }

        var slot = Slot.Of(batch.Key.Span);

        // The keys of a Redis database share a prefix, which decides their slot. Without a prefix, each key's slot is checked.
        var isOfOneSlot = batch.Key.Span.StartsWith(prefix.Span);
        foreach (var (key, _) in decoded.Watched)
        {
            isOfOneSlot &= Slot.Of(key.Span) == slot;
        }

        foreach (var (command, arguments) in decoded.Commands)
        {
            var longestKey = command.MayAdd ? options.MaxKeyBytes : ReplicaOptions.LongestKeyBytes;
            var keys = command.KeysAmong(arguments);
            if (decoded.Head.Start is not null && keys.Count > 0)
            {
                slot = Slot.Of(arguments[keys[0]].Span); // Each of these reads has its own slot.
            }

            for (var at = 0; at < arguments.Length; at++)
            {
                var isKey = keys.Contains(at);
                if (isKey && prefix.IsEmpty && Data.HiddenRange.Contains(arguments[at].Span))
                {
                    return ResultCode.BadRequest;
                }

                var maxBytes = isKey ? longestKey - prefix.Length : options.MaxValueBytes;
                if (arguments[at].Length > maxBytes)
                {
                    return ResultCode.TooLarge;
                }

                if (isKey && prefix.IsEmpty)
                {
                    isOfOneSlot &= Slot.Of(arguments[at].Span) == slot;
                }
            }
        }

        return isOfOneSlot ? null : ResultCode.CrossShard;
    }
}
