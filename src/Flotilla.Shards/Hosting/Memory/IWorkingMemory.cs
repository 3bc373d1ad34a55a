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

/// <summary>
/// A node's <em>working memory</em>: the memory that unfinished commands of all its replicas hold in addition to the record caches.
/// Replicas share it while there is enough. When it runs short, one replica at a time gets the <em>turn</em> to finish its commands, and
/// the others wait. Thread-safe.
/// </summary>
public interface IWorkingMemory
{
    /// <summary>Whether so much is held that even a replica which holds nothing must ask before it runs a command.</summary>
    bool IsOverdrawn { get; }

    /// <summary>Notes how much a replica holds now.</summary>
    MemoryGrant Hold(object holder, long bytes);

    /// <summary>Ends a replica's turn or wait.</summary>
    void Release(object holder);
}
