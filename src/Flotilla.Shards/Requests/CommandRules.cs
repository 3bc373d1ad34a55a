using Flotilla.Redis;
using Flotilla.Registers;
using Flotilla.Shards.Requests.Results;

namespace Flotilla.Shards.Requests;

/// <summary>Validates a command without looking at the shard's state. Invalid commands never go into a log.</summary>
internal static class CommandRules
{
    /// <summary>The longest key, whatever a node's settings are. Part of the format.</summary>
    public const int LongestKeyBytes = 16_000;

    /// <summary>Why a command is invalid; null if it is valid.</summary>
    public static string? Refusal(in Command command) => command.Kind switch
    {
        CommandKind.OpenSession =>
            command.WriteIdentity is WriteIdentity.Opening { Terms.IsValid: true } ? null : "A session must be opened under valid terms.",
        CommandKind.CloseSession => command.WriteIdentity is WriteIdentity.Closing ? null : "The session to close must be named.",
        CommandKind.Settle => command.WriteIdentity is null ? null : "A settlement has no name.",
        (>= CommandKind.Put and <= CommandKind.Expire and not CommandKind.Check) or CommandKind.Transact => RefusalOfWrite(in command),
        _ => $"There is no command kind {(byte)command.Kind}.",
    };

    /// <summary>See <see cref="Command.KeepsExpiry"/>.</summary>
    public static bool CanKeepExpiry(CommandKind kind) =>
        kind is CommandKind.Put or CommandKind.CompareAndSwap or CommandKind.PutIfAbsent or CommandKind.Increment;

    private static string? RefusalOfWrite(in Command command) => command switch
    {
        { Key.IsEmpty: true } => "A key must not be empty.",
        _ when Data.HiddenRange.Contains(command.Key.Span) => HiddenKeys.Refusal,
        { TtlMs: < 0 } => "A time to live must not be negative.",
        { KeepsExpiry: true } when !CanKeepExpiry(command.Kind) => "Only a put or an increment can keep an expiry.",
        { Kind: CommandKind.LearnKeys } when RestoredKeys.Refusal(in command) is { } refusal => refusal,
        { FitsRegisters: false } when IsNamedLeaderlessWrite(command.WriteIdentity) =>
            "Only a put or a delete can be a named write of a register.",
        { WriteIdentity: { } identity } => Refusal(identity),
        _ => null,
    };

    // In the leaderless modes, a write can get its version in advance. That version is its name, by which retries are recognized.
    private static bool IsNamedLeaderlessWrite(WriteIdentity? identity) =>
        identity is WriteIdentity.SameWrite or WriteIdentity.NameWanted or WriteIdentity.ByRegister { Name: not null };

    private static bool IsValid(RegisterName name) => name is { Version: { IsNone: false, Counter: < HybridClock.End }, ExpiresAtMs: >= 0 };

    // The arms that return null are the valid identities. The arms after them give the reason for each invalid kind.
    private static string? Refusal(WriteIdentity identity) => identity switch
    {
        WriteIdentity.InSession { } s when s.Sequence >= s.Mark => null,
        WriteIdentity.InSession => "A sequence must not be below the mark that comes with it.",
        WriteIdentity.ByKey { Key.Length: > 0 and <= WriteIdentity.ByKey.MaxKeyBytes, UntilMs: >= 0 } k when k.Terms.IsValid => null,
        WriteIdentity.SameWrite retry when IsValid(retry.Name) => null,
        WriteIdentity.NameWanted or WriteIdentity.ByRegister { Name: null } => null,
        WriteIdentity.ByRegister { Name: { } name } when IsValid(name) => null,
        WriteIdentity.ByRegister => "The name of a write must be one that was drawn.",
        WriteIdentity.SameWrite => "A write that is tried again must be named.",
        WriteIdentity.ByKey =>
            $"An idempotency key has 1 to {WriteIdentity.ByKey.MaxKeyBytes} bytes, valid terms, and no end before the Unix epoch.",
        _ => "Only the commands that open and close sessions go with an opening or a closing.",
    };
}
