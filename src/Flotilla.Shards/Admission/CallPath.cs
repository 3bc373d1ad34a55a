namespace Flotilla.Shards.Admission;

/// <summary>Where a request goes.</summary>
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

    /// <summary>To another replica: an epoch runs, and this replica has no part in it, or its disk was rolled back.</summary>
    Elsewhere = 3,
}
