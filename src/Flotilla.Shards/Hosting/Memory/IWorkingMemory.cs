namespace Flotilla.Shards.Hosting.Memory;

/// <summary>What a replica may do with the <see cref="IWorkingMemory"/>.</summary>
public enum MemoryGrant
{
    /// <summary>It goes on within the memory that all share.</summary>
    Shared,

    /// <summary>It alone may take as much as its commands need.</summary>
    Turn,

    /// <summary>It must wait, and ask again.</summary>
    None,
}

/// <summary>The memory that the unfinished commands of a node's replicas hold beside the caches. Thread-safe.</summary>
public interface IWorkingMemory
{
    /// <summary>So much is held that even a replica which holds nothing must ask before it runs a command.</summary>
    bool IsOverdrawn { get; }

    /// <summary>Notes how much a replica holds now.</summary>
    MemoryGrant Hold(object holder, long bytes);

    /// <summary>Ends a replica's turn or wait.</summary>
    void Release(object holder);
}
