using System.Diagnostics.CodeAnalysis;

namespace Flotilla.Machines.Linux;

/// <summary>Keeps the last part of the heap's limit free for large arrays. Its finalizer runs after each garbage collection.</summary>
/// <remarks>
/// Evicted records let the heap grow to its limit. The runtime then compacts it, but keeps the freed regions for small objects. So the next
/// large array would end the node with an <see cref="OutOfMemoryException"/>, although half of the heap is empty. This compacts a little
/// earlier, in the one way that returns those regions.
/// </remarks>
internal sealed class HeapHeadroom
{
    private const long MaxBytes = 48 << 20;

    private HeapHeadroom()
    {
    }

    [SuppressMessage("Design", "MA0055", Justification = "Nothing else runs after each collection.")]
    ~HeapHeadroom()
    {
        var heap = GC.GetGCMemoryInfo();
        var (limit, taken) = (heap.TotalAvailableMemoryBytes, heap.TotalCommittedBytes);
        if (limit - taken < Math.Min(limit / 4, MaxBytes) && taken - LiveMemory.LastFull().PromotedBytes > limit / 4)
        {
            GC.Collect(GC.MaxGeneration, GCCollectionMode.Aggressive, blocking: true, compacting: true);
        }

        Keep();
    }

    /// <summary>Begins, for the life of the process.</summary>
    public static void Keep() => _ = new HeapHeadroom();
}
