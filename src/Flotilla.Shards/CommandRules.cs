using Flotilla.Raft.Membership;
using Flotilla.Registers;
using Flotilla.Shards.ExactlyOnce;
using Flotilla.Shards.Moves;

namespace Flotilla.Shards;

/// <summary>Which commands are valid in any state. Invalid commands never go into a log.</summary>
internal static class CommandRules
{
    /// <summary>Why a command is invalid; null if it is valid.</summary>
    public static string? Refusal(in Command command) => command.Kind switch
    {
        CommandKind.OpenSession =>
            command.WriteIdentity is WriteIdentity.Opening { Terms.IsValid: true } ? null : "A session must be opened under valid terms.",
        CommandKind.CloseSession => command.WriteIdentity is WriteIdentity.Closing ? null : "The session to close must be named.",
        CommandKind.Settle => command.WriteIdentity is null ? null : "A settlement has no name.",
        (>= CommandKind.Put and <= CommandKind.Expire and not CommandKind.Check) or CommandKind.Transact =>
            command.Key.IsEmpty ? "A key must not be empty."
            : Data.HiddenRange.Contains(command.Key.Span) ? HiddenKeys.Refusal
            : command.TtlMs < 0 ? "A time to live must not be negative."
            : command.KeepsExpiry && !CanKeepExpiry(command.Kind) ? "Only a put or an increment can keep an expiry."
            : command.Kind == CommandKind.LearnKeys && RestoredKeys.Refusal(in command) is { } refusal ? refusal
            : command.WriteIdentity is WriteIdentity.SameWrite or WriteIdentity.NameWanted or WriteIdentity.ByRegister { Name: not null }
                && !command.FitsRegisters
                ? "Only a put or a delete can be a named write of a register."
            : command.WriteIdentity is null ? null : Refusal(command.WriteIdentity),
        _ => $"There is no command kind {(byte)command.Kind}.",
    };

    /// <summary>See <see cref="Command.KeepsExpiry"/>.</summary>
    public static bool CanKeepExpiry(CommandKind kind) =>
        kind is CommandKind.Put or CommandKind.CompareAndSwap or CommandKind.PutIfAbsent or CommandKind.Increment;

    /// <summary>See <see cref="Command.Level"/>.</summary>
    public static int LevelOf(in Command command) => command.Kind switch
    {
        CommandKind.RedisBatch or CommandKind.RedisRead => Redis.RedisBatch.LevelOf(in command),
        CommandKind.RedisWait => FormatLevel.Collections,
        CommandKind.Transact or CommandKind.Settle => FormatLevel.Transactions,
        CommandKind.Expire => FormatLevel.Expiries,
        CommandKind.Atomic => AnyKeepsExpiry(in command) ? FormatLevel.Expiries : FormatLevel.Batches,
        CommandKind.LearnKeys when RestoredKeys.Refusal(in command) is null => Chunk.LevelOf(command.Value),
        _ => command.KeepsExpiry ? FormatLevel.Expiries : FormatLevel.First,
    };

    /// <summary>
    /// The command with the terms of the replica that proposes it. A client can only shorten the life of its idempotency key.
    /// </summary>
    public static Command UnderTerms(in Command command, ReplicaOptions options)
    {
        var limited = command.Kind is CommandKind.RedisBatch or CommandKind.Transact
            ? command with { MaxValueBytes = options.MaxValueBytes }
            : command;
        return UnderLife(in limited, options);
    }

    private static bool AnyKeepsExpiry(in Command batch)
    {
        try
        {
            return AtomicBatch.CommandsOf(in batch).Exists(static command => command.KeepsExpiry);
        }
        catch (MalformedPayloadException)
        {
            return false; // Replicas of all releases refuse it.
        }
    }

    private static Command UnderLife(in Command command, ReplicaOptions options) => command.WriteIdentity switch
    {
        WriteIdentity.Opening => command with { WriteIdentity = new WriteIdentity.Opening(options.Sessions) },
        WriteIdentity.ByKey { Terms.LifeMs: > 0 } byKey when byKey.Terms.LifeMs < options.IdempotencyKeys.LifeMs =>
            command with { WriteIdentity = byKey with { Terms = options.IdempotencyKeys with { LifeMs = byKey.Terms.LifeMs } } },
        WriteIdentity.ByKey byKey => command with { WriteIdentity = byKey with { Terms = options.IdempotencyKeys } },
        _ => command,
    };

    private static string? Refusal(WriteIdentity once) => once switch
    {
        WriteIdentity.InSession { } s when s.Sequence >= s.Mark => null,
        WriteIdentity.InSession => "A sequence must not be below the mark that comes with it.",
        WriteIdentity.ByKey { Key.Length: > 0 and <= WriteIdentity.ByKey.MaxKeyBytes, UntilMs: >= 0 } k when k.Terms.IsValid => null,
        WriteIdentity.SameWrite { Name: { Version: { IsNone: false, Counter: < HybridClock.End }, ExpiresAtMs: >= 0 } } => null,
        WriteIdentity.NameWanted
            or WriteIdentity.ByRegister { Name: null or { Version: { IsNone: false, Counter: < HybridClock.End }, ExpiresAtMs: >= 0 } } =>
                null,
        WriteIdentity.ByRegister => "The name of a write must be one that was drawn.",
        WriteIdentity.SameWrite => "A write that is tried again must be named.",
        WriteIdentity.ByKey =>
            $"An idempotency key has 1 to {WriteIdentity.ByKey.MaxKeyBytes} bytes, valid terms, and no end before the Unix epoch.",
        _ => "Only the commands that open and close sessions go with an opening or a closing.",
    };
}
