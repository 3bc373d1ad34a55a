using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.Transactions;

/// <summary>
/// The result of an attempt or a read that must begin again, and has changed nothing. Clients never see it. It is a mismatch with a version
/// that no record has, so a session stores it like any other result.
/// </summary>
public static class Conflict
{
    /// <summary>A conflict at a shard with this floor.</summary>
    public static CommandResult Of(ulong floor = 0) => new(ResultCode.VersionMismatch, Version.Never with { Counter = floor }, default);

    /// <summary>Whether a result is one.</summary>
    public static bool Is(in CommandResult result) =>
        result.Code == ResultCode.VersionMismatch && result.Version with { Counter = ulong.MaxValue } == Version.Never;

    /// <summary>The floor that a conflict names.</summary>
    public static ulong FloorIn(in CommandResult conflict) => conflict.Version.Counter;
}
