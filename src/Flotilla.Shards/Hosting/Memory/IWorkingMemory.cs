namespace Flotilla.Shards.Hosting.Memory;

/// <summary>What a replica may do with the <see cref="IWorkingMemory"/>.</summary>
public enum MemoryGrant
{
    /// <summary>The replica may continue within the memory that all replicas share.</summary>
    Shared,

    /// <summary>This replica alone may take as much as its commands need.</summary>
    Turn,

    /// <summary>The replica must wait, and ask again.</summary>
    None,
}

/// <summary>The memory that the unfinished commands of a node's replicas hold beside the caches. Thread-safe.</summary>
public interface IWorkingMemory
{
    /// <summary>Whether so much is held that even a replica which holds nothing must ask before it runs a command.</summary>
    bool IsOverdrawn { get; }

    /// <summary>Notes how much a replica holds now.</summary>
    MemoryGrant Hold(object holder, long bytes);

    /// <summary>Ends a replica's turn or wait.</summary>
    void Release(object holder);
}
