namespace Flotilla.Shards.Admission;

/// <summary>
/// Where a replica sends a request: to its Raft log, or to its <em>registers</em>. The registers serve in the leaderless modes quorum and
/// async, and a period in such a mode is called an <em>epoch</em>.
/// </summary>
internal enum CallPath
{
    /// <summary>Into the log: no epoch runs.</summary>
    Log = 0,

    /// <summary>To the registers: an epoch is open here.</summary>
    Registers = 1,

    /// <summary>
    /// The request waits, because an epoch is starting or ending, or because this process has just started and is still applying its log
    /// or checking for a rollback.
    /// </summary>
    Held = 2,

    /// <summary>To another replica: an epoch runs, and this replica is not one of its voters, or its disk was rolled back.</summary>
    Elsewhere = 3,
}
