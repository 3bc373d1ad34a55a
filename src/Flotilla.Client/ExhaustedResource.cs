namespace Flotilla.Client;

/// <summary>What is full, if a write is rejected until someone frees space or raises a limit.</summary>
public enum ExhaustedResource
{
    /// <summary>The error has another cause.</summary>
    None,

    /// <summary>A quota that does not evict is full. Delete records under its prefix, or raise the quota.</summary>
    Quota,

    /// <summary>The disks of the key's shard are full. Delete records, or free up space on the disks.</summary>
    Disk,
}
