namespace Flotilla.Machines.Memory;

/// <summary>
/// How a node divides its memory among four <i>accounts</i>: the program itself, RocksDB's block cache, the managed heap, and the cache
/// of records. The first two have fixed sizes. The heap and the cache share the rest, and the cache shrinks when the heap grows
/// (docs/internals/memory.md). <i>Native memory</i> is all RAM outside the heap and the cache. A <i>small node</i> has too little memory
/// to give the program its full size. All sizes are bytes.
/// </summary>
/// <param name="Total">The memory of the process.</param>
public sealed record MemoryPlan(long Total)
{
    /// <summary>The least memory that a node needs.</summary>
    public const long LeastTotal = 128L << 20;

    /// <summary>What any node has in RAM beside its data: 75 MiB of program files, the runtime, compiled code, and buffers.</summary>
    private const long WholeProgram = 136L << 20;

    /// <summary>The heap of a busy node that does not depend on its size: the newest entries of the logs, and young garbage.</summary>
    private const long BaseHeap = 160L << 20;

    private const long LeastHeap = 64L << 20;

    /// <summary>
    /// The largest size of the heap, if the cache shrinks for it: three quarters of the total, or less on small nodes, because the
    /// program's size is fixed. The limits of requests and buffers are shares of this.
    /// </summary>
    public long MaxHeap { get; private init; } = Total - ReservedOutsideHeap(Total);

    /// <summary>The most that the cache may take, even if more is free.</summary>
    public long MaxCache { get; init; } = Total;

    /// <summary>The block cache of RocksDB. Indexes and filters take about 1/300 of the size of records of 1 KiB.</summary>
    public long RocksDb => MaxHeap / 12;

    /// <summary>The heap's guaranteed size: the cache never takes this memory, even while the heap is smaller.</summary>
    public long UsualHeap => Math.Min(BaseHeap + (Total / 10), HeapAndCache - SmallCache);

    /// <summary>The limit of the cached values that stay on the heap. Their garbage needs heap space too.</summary>
    public long LongValues => UsualHeap / 4;

    /// <summary>The limit of the process's resident memory: the total, plus any part of the program that exceeds its account.</summary>
    public long MaxResident => Total + WholeProgram - Program;

    /// <summary>
    /// The amount of disk I/O after which the program's files are read again, to keep them in the page cache. A larger node has a larger
    /// page cache. A small node has no memory to spare for the files, and never rereads them.
    /// </summary>
    internal long DiskBytesPerProgramReading => Program < WholeProgram ? long.MaxValue : Math.Max(512L << 20, Total / 16);

    // The program's account. On a small node it is less than WholeProgram: the kernel can drop the program's files from RAM.
    private long Program => Math.Min(WholeProgram, Total - MaxHeap - RocksDb);

    private long HeapAndCache => Total - Program - RocksDb;

    // The most that the heap and excess native memory may take of HeapAndCache. The cache always keeps the remaining 1/32.
    private long MaxTakenFromCache => HeapAndCache - (HeapAndCache / 32);

    // The cache of a node that can't afford the usual heap: a third of what is left beside the smallest heap, but at least 1/16.
    private long SmallCache => Math.Max(HeapAndCache / 16, (HeapAndCache - LeastHeap) / 3);

    /// <summary>The plan in which the heap and the cache share the given number of bytes, and the heap may take all of them.</summary>
    public static MemoryPlan Around(long heap) => new(heap + (heap / 12) + WholeProgram) { MaxHeap = heap };

    /// <summary>The accounts for what the process takes now. The cache gets what the other accounts leave.</summary>
    /// <param name="heap">The RAM of the heap, with its garbage.</param>
    /// <param name="native">The RAM outside the heap and the cache; 0 if it is unknown.</param>
    public MemoryAccounts Divide(long heap, long native)
    {
        var excessNative = ExcessNative(native);

        // The cache shrinks a little early, because the heap may grow before the accounts are recomputed.
        var heapWithMargin = heap + (Total / 32);
        var forHeap = Math.Clamp(heapWithMargin, UsualHeap, MaxTakenFromCache - excessNative);
        var leftForCache = HeapAndCache - excessNative - forHeap;
        var forCache = Math.Min(leftForCache, MaxCache);
        return new MemoryAccounts(Program + excessNative, RocksDb, forHeap, forCache, Free: leftForCache - forCache);
    }

    /// <summary>How large the heap may be beside the rest of the process.</summary>
    /// <param name="cache">The RAM of the cache.</param>
    /// <param name="native">The RAM outside the heap and the cache.</param>
    public long HeapBeside(long cache, long native)
    {
        var leftForHeap = HeapAndCache - ExcessNative(native) - cache;
        var guaranteedHeap = Math.Min(UsualHeap, MaxHeap);
        return Math.Clamp(leftForHeap, guaranteedHeap, MaxHeap);
    }

    /// <summary>Whether the given RAM outside the heap and the cache shrinks the cache by more than an eighth.</summary>
    internal bool SqueezesCache(long native) => ExcessNative(native) > (HeapAndCache - UsualHeap) / 8;

    // The memory that the heap never gets: the program plus 1/16 of the total for RocksDB, but at least 1/4 and at most 3/8 of the total.
    private static long ReservedOutsideHeap(long total)
    {
        var programAndRocksDb = WholeProgram + (total / 16);
        return Math.Max(total / 4, Math.Min(programAndRocksDb, total / 8 * 3));
    }

    // The native memory beyond the accounts of the program and RocksDB. The cache pays for it, so it is capped at what the cache can spare.
    private long ExcessNative(long native) => Math.Clamp(native - WholeProgram - RocksDb, 0, MaxTakenFromCache - UsualHeap);
}
