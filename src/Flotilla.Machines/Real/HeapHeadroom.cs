namespace Flotilla.Machines.Real;

/// <summary>Keeps the heap within <see cref="HeapLimit.Bytes"/>, by compacting it shortly before.</summary>
/// <remarks>
/// Evicted records let the heap grow to its limit. The runtime's own limit can't do this job: a large array that meets it may get an
/// <see cref="OutOfMemoryException"/> although half of the heap is garbage. So that one is higher, and only ends a node that leaks.
/// </remarks>
internal static class HeapHeadroom
{
    private const long MaxBytes = 48 << 20;
    private const int BusyPauseMs = 10;
    private const int IdlePauseMs = 100;
    private const int BusyBytes = 256 << 10;

    /// <summary>Begins, for the life of the process.</summary>
    public static void Keep() => new Thread(Watch) { Name = "heap-headroom", IsBackground = true }.Start();

    private static void Watch()
    {
        for (var before = 0L; ;)
        {
            var (room, allocated) = (0L, GC.GetTotalAllocatedBytes());
            try
            {
                room = CompactIfFull();
            }
            catch (OutOfMemoryException)
            {
                // Whoever needs the memory reports that.
            }

            Thread.Sleep(allocated - before > BusyBytes && room < 2 * MaxBytes ? BusyPauseMs : IdlePauseMs);
            before = allocated;
        }
    }

    // Returns by how many bytes the heap could still have grown.
    private static long CompactIfFull()
    {
        var (heap, limit) = (GC.GetGCMemoryInfo(), HeapLimit.Bytes);

        // Large arrays can fill the heap without any collection in between.
        var since = GC.GetTotalMemory(forceFullCollection: false) - (heap.HeapSizeBytes - heap.FragmentedBytes);
        var room = limit - heap.TotalCommittedBytes - Math.Max(since, Math.Min(limit / 4, MaxBytes));
        if (room < 0 && heap.TotalCommittedBytes + since - LiveMemory.LastFull().PromotedBytes > limit / 4)
        {
            // Only this mode returns the freed regions.
            GC.Collect(GC.MaxGeneration, GCCollectionMode.Aggressive, blocking: true, compacting: true);
        }

        return room;
    }
}
