namespace Flotilla.Machines.Real;

/// <summary>Keeps the heap within <see cref="LimitBytes"/>, by compacting it when it nears the limit or is fragmented.</summary>
/// <remarks>
/// A large node rarely needs a compaction, because its cache shrinks before the heap gets that full. On a small node, large arrays can
/// fill the heap faster than the collector frees them, but a small heap compacts quickly.
/// <para>The runtime's own hard limit can't do this job: an array that hits it may get an <see cref="OutOfMemoryException"/> although half
/// of the heap is garbage. So the hard limit is set higher, and only ends a node that leaks memory.</para>
/// </remarks>
internal static class HeapHeadroom
{
    private const long MaxHeadroomBytes = 48 << 20;
    private const long MinToleratedHoleBytes = 128 << 20;
    private const long MaxToleratedHoleBytes = 256 << 20;
    private const int HolesPerUsedByte = 3;
    private const int BusyPauseMs = 10;
    private const int IdlePauseMs = 100;
    private const int BusyAllocationBytes = 256 << 10;

    // The holes that the last compaction could not close, because they lie between pinned objects.
    private static long _lastingHoleBytes;

    /// <summary>The memory that the cache leaves to the heap. Any thread.</summary>
    public static long LimitBytes { get => Volatile.Read(ref field); set => Volatile.Write(ref field, value); }

    /// <summary>Starts the thread that monitors the heap, for the lifetime of the process.</summary>
    public static void Keep() => new Thread(MonitorHeap) { Name = "heap-headroom", IsBackground = true }.Start();

    private static void MonitorHeap()
    {
        var allocatedBefore = 0L;
        while (true)
        {
            var allocated = GC.GetTotalAllocatedBytes();
            var bytesBelowLimit = 0L;
            try
            {
                CompactIfFragmented();
                bytesBelowLimit = CompactIfFull();
            }
            catch (OutOfMemoryException)
            {
                // The code that needs the memory will report the shortage.
            }

            var isAllocating = allocated - allocatedBefore > BusyAllocationBytes;
            var isNearLimit = bytesBelowLimit < 2 * MaxHeadroomBytes;
            Thread.Sleep(isAllocating && isNearLimit ? BusyPauseMs : IdlePauseMs);
            allocatedBefore = allocated;
        }
    }

    // Background collections do not compact, so they leave holes (fragmentation), which would take more and more memory from the cache.
    // A compaction closes the holes, and is quick while few objects are alive.
    private static void CompactIfFragmented()
    {
        var holeBytes = HoleBytes() - _lastingHoleBytes;

        // Holes of up to half the heap's guaranteed size are harmless, because the cache never uses that memory. The upper bound keeps
        // the compaction short.
        var toleratedBytes = Math.Clamp(HeapLimit.Plan.UsualHeap / 2, MinToleratedHoleBytes, MaxToleratedHoleBytes);
        if (holeBytes > toleratedBytes && holeBytes > HolesPerUsedByte * GC.GetTotalMemory(forceFullCollection: false))
        {
            GC.Collect(GC.MaxGeneration, GCCollectionMode.Forced, blocking: true, compacting: true);
            _lastingHoleBytes = HoleBytes();
        }
    }

    private static long HoleBytes() => GC.GetGCMemoryInfo().GenerationInfo[GC.MaxGeneration].FragmentationAfterBytes;

    // Compacts the heap if it is about to exceed the limit. Returns the bytes that were left below the limit; negative if none were.
    private static long CompactIfFull()
    {
        var lastCollection = GC.GetGCMemoryInfo();
        var limit = LimitBytes;

        // Large arrays can fill the heap without a collection, so add the growth since the last one.
        var usedAtCollection = lastCollection.HeapSizeBytes - lastCollection.FragmentedBytes;
        var grownBytes = GC.GetTotalMemory(forceFullCollection: false) - usedAtCollection;
        var headroom = Math.Min(limit / 4, MaxHeadroomBytes);
        var bytesBelowLimit = limit - lastCollection.TotalCommittedBytes - Math.Max(grownBytes, headroom);
        if (bytesBelowLimit >= 0)
        {
            return bytesBelowLimit;
        }

        // Compact only if that may free more than a quarter of the limit, judging by what survived the last full collection.
        var freeableBytes = lastCollection.TotalCommittedBytes + grownBytes - MemoryMeter.LastFull().PromotedBytes;
        if (freeableBytes > limit / 4)
        {
            // Only the mode Aggressive returns the freed memory to the operating system.
            GC.Collect(GC.MaxGeneration, GCCollectionMode.Aggressive, blocking: true, compacting: true);
        }

        return bytesBelowLimit;
    }
}
