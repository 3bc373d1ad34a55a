namespace Flotilla.Shards.State.Records;

/// <summary>Whether records that a command needs together, such as those of a whole database, are in memory.</summary>
internal enum RangeFetch
{
    /// <summary>The command needs no such records.</summary>
    NotNeeded,

    /// <summary>All are in memory.</summary>
    Ready,

    /// <summary>Some were requested from the disk.</summary>
    WaitsForDisk,

    /// <summary>The records exceed a limit, so the command can't run.</summary>
    TooLarge,
}
