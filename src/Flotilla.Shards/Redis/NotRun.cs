using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.Redis;

/// <summary>Why no command of a batch has run. Sessions store the values, so they are explicit and append-only.</summary>
public enum NotRunCause
{
    /// <summary>The result names none, as below <see cref="Raft.Membership.FormatLevel.EntryLimits"/>.</summary>
    Unknown = 0,

    /// <summary>The sender has no memory for the reply, or its session stores too many long ones.</summary>
    NoRoomForReply = 1,

    /// <summary>The leader did not know a script, or what the script has read has changed since.</summary>
    Script = 2,
}

/// <summary>
/// The result of a <see cref="RedisBatch"/> that has changed nothing, and may be sent again under a new name. It is
/// <see cref="ResultCode.Ok"/> without replies, and has its cause in a version that no record has.
/// </summary>
public static class NotRun
{
    /// <summary>Whether the result of a batch says that it has not run.</summary>
    public static bool Is(in CommandResult result) => result is { Code: ResultCode.Ok, Value.IsEmpty: true };

    /// <summary>The cause in the result of a batch that has not run.</summary>
    public static NotRunCause CauseOf(in CommandResult result) =>
        result.Version with { Counter = ulong.MaxValue } == Version.Never ? (NotRunCause)result.Version.Counter : NotRunCause.Unknown;

    internal static CommandResult Of(NotRunCause cause) => new(ResultCode.Ok, Version.Never with { Counter = (ulong)cause }, default);
}
