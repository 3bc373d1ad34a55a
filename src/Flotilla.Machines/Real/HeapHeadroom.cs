namespace Flotilla.Machines.Real;

/// <summary>Keeps the heap within <see cref="LimitBytes"/>, by compacting it when it nears the limit or is sparse.</summary>
/// <remarks>
/// On a large node the cache shrinks before the heap gets that full. On a small node large arrays outrun the collector, and the pause is
/// short. The runtime's own limit can't do this job: an array that hits it may get an <see cref="OutOfMemoryException"/> although half of
/// the heap is garbage. So the runtime's limit is set higher. A node that leaks memory exits at that limit, or at its container's.
/// </remarks>
internal static class HeapHeadroom
{
    private const long MaxHeadroomBytes = 48 << 20;
    private const long LeastHoleBytes = 128 << 20;
    private const long MostHoleBytes = 256 << 20;
    private const int HolesPerUsedByte = 3;
    private const int BusyPauseMs = 10;
    private const int IdlePauseMs = 100;
    private const int BusyBytes = 256 << 10;

    // The holes that the last compaction could not close, because they lie between pinned objects.
    private static long _lastingHoleBytes;

    /// <summary>The memory that the cache leaves to the heap. Any thread.</summary>
    public static long LimitBytes { get => Volatile.Read(ref field); set => Volatile.Write(ref field, value); }

    /// <summary>Starts the thread that monitors the heap, for the lifetime of the process.</summary>
    public static void Keep() => new Thread(Watch) { Name = "heap-headroom", IsBackground = true }.Start();

    private static void Watch()
    {
        var allocatedBefore = 0L;
        while (true)
        {
            var allocated = GC.GetTotalAllocatedBytes();
            var space = 0L;
            try
            {
                CompactIfSparse();
                space = CompactIfFull();
            }
            catch (OutOfMemoryException)
            {
                // The code that needs the memory will report the shortage.
            }

            var isAllocating = allocated - allocatedBefore > BusyBytes;
            var isNearLimit = space < 2 * MaxHeadroomBytes;
            Thread.Sleep(isAllocating && isNearLimit ? BusyPauseMs : IdlePauseMs);
            allocatedBefore = allocated;
        }
    }

    // Background collections do not compact, so they leave holes (fragmentation), which would take more and more memory from the cache.
    // A compaction closes the holes, and is quick while few objects are alive.
    private static void CompactIfSparse()
    {
        var holeBytes = HoleBytes() - _lastingHoleBytes;

        // Some holes are harmless, because the cache leaves the usual heap size alone anyway. The cap keeps the compaction short.
        var harmlessBytes = Math.Clamp(HeapLimit.Plan.UsualHeap / 2, LeastHoleBytes, MostHoleBytes);
        if (holeBytes > harmlessBytes && holeBytes > HolesPerUsedByte * GC.GetTotalMemory(forceFullCollection: false))
        {
            GC.Collect(GC.MaxGeneration, GCCollectionMode.Forced, blocking: true, compacting: true);
            _lastingHoleBytes = HoleBytes();
        }
    }

    private static long HoleBytes() => GC.GetGCMemoryInfo().GenerationInfo[GC.MaxGeneration].FragmentationAfterBytes;

    // Returns by how many bytes the heap could still have grown.
    private static long CompactIfFull()
    {
        var (heap, limit) = (GC.GetGCMemoryInfo(), LimitBytes);

        // Large arrays can fill the heap without any collection in between.
        var grownBytes = GC.GetTotalMemory(forceFullCollection: false) - (heap.HeapSizeBytes - heap.FragmentedBytes);
        var headroom = Math.Min(limit / 4, MaxHeadroomBytes);
        var space = limit - heap.TotalCommittedBytes - Math.Max(grownBytes, headroom);

        // Compact only if that may free more than a quarter of the limit, judging by what survived the last full collection.
        if (space < 0 && heap.TotalCommittedBytes + grownBytes - MemoryMeter.LastFull().PromotedBytes > limit / 4)
        {
            // Only this mode returns the freed regions.
            GC.Collect(GC.MaxGeneration, GCCollectionMode.Aggressive, blocking: true, compacting: true);
        }

        return space;
    }
}
