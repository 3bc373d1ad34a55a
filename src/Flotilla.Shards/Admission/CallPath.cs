namespace Flotilla.Shards.Admission;

/// <summary>Where a request goes.</summary>
internal enum CallPath
{
    /// <summary>Into the log: no epoch runs.</summary>
    Log = 0,

    /// <summary>To the registers: an epoch is open here.</summary>
    Registers = 1,

    /// <summary>
    /// It waits. An epoch starts or ends. Or this process has just started, and still applies its log or checks for a rollback.
    /// </summary>
    Held = 2,

    /// <summary>To another replica: an epoch runs, and this replica has no part in it, or its disk was rolled back.</summary>
    Elsewhere = 3,
}
