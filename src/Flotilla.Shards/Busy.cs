namespace Flotilla.Shards;

/// <summary>Why a request got no turn. The values are on the wire, so they are explicit and append-only.</summary>
public enum BusyCause
{
    /// <summary>The result is no such refusal.</summary>
    None = 0,

    /// <summary>The deadline passed while scripts of the request's slot ran or waited.</summary>
    Scripts = 1,

    /// <summary>Too many requests wait already.</summary>
    Queue = 2,

    /// <summary>The deadline passed while large writes took their turns.</summary>
    LargeWrites = 3,

    /// <summary>The deadline passed while earlier changes waited for a checkpoint.</summary>
    Checkpoint = 4,

    /// <summary>The <see cref="EntryBudget"/> has postponed the command. The leader proposes it again, so clients never see this.</summary>
    Postponed = 5,

    /// <summary>Each time that a script ran, what it had read changed before its commit.</summary>
    OutdatedScript = 6,
}

/// <summary>
/// Refusals for a lack of time, after which a retry may succeed. They are <see cref="ResultCode.Overloaded"/> with the cause in the
/// version, which earlier releases pass on. Without a cause that code means a lack of room, in memory or on a disk.
/// </summary>
public static class Busy
{
    /// <summary>The refusal for a cause.</summary>
    public static CommandResult Of(BusyCause cause) => new(ResultCode.Overloaded, new(0, 0, 0, (ulong)cause), default);

    /// <summary>The cause that a result names.</summary>
    public static BusyCause CauseOf(in CommandResult result) =>
        result.Code == ResultCode.Overloaded ? (BusyCause)result.Version.Sub : BusyCause.None;

    /// <summary>What clients are told.</summary>
    public static string TextOf(BusyCause cause) => cause switch
    {
        BusyCause.Scripts => "the request timed out (--request-timeout) while scripts of its slot or database ran, or waited for the disk. "
            + "Nothing was written. Send fewer or shorter scripts",
        BusyCause.LargeWrites => "the request timed out (--request-timeout) while large writes of its shard took their turns. "
            + "Nothing was written. Send fewer of them at once",
        BusyCause.Checkpoint => "the request timed out (--request-timeout) while the leader's disk was behind with earlier writes. "
            + "Nothing was written. flotilla status shows whether that disk fails",
        BusyCause.OutdatedScript => "keys that the script reads kept expiring or changing before its commit. Nothing was written",
        _ => "too many calls wait for this shard; nothing was written, try again a little later",
    };
}
