using Microsoft.Extensions.Logging;

namespace Flotilla.Machines.Real;

/// <summary>
/// Sets the limit of the managed heap from the memory that the node may use. The rest is for code, stacks and sockets. The runtime
/// sets a limit by itself only in a container, and that limit leaves a small node too little of the rest.
/// </summary>
public static partial class HeapLimit
{
    /// <summary>The least memory that a node needs, in bytes.</summary>
    public const long LeastMemory = 128L << 20;

    /// <summary>Bytes outside the heap of any node: 75 MiB of program files, the runtime, compiled code, and RocksDB's buffers.</summary>
    private const long Outside = 136L << 20;

    /// <summary>The runtime's own limit is higher by this (<see cref="HeapHeadroom"/>).</summary>
    private const long Slack = 96L << 20;

    /// <summary>The limit of the heap in this process.</summary>
    public static long Bytes { get => field > 0 ? field : GC.GetGCMemoryInfo().TotalAvailableMemoryBytes; private set; }

    /// <summary>The memory in bytes for each of several nodes on this machine, if each is a process.</summary>
    public static long ShareOf(int nodes) => Math.Max(LeastMemory, GC.GetGCMemoryInfo().TotalAvailableMemoryBytes / nodes);

    /// <summary>The cache of RocksDB beside a heap of this size. It needs little more than its indexes and filters.</summary>
    public static long BlockCacheOf(long heapBytes) => heapBytes / 16;

    /// <summary>Applies the limit. Call it once, before the node starts.</summary>
    /// <param name="memory">The process's memory in bytes; null for all memory of the container or machine.</param>
    /// <param name="log">Gets a warning if there is less.</param>
    public static void Apply(long? memory, ILogger log)
    {
        var runtime = GC.GetGCMemoryInfo();
        var there = MemoryThere(runtime.TotalAvailableMemoryBytes, runtime.HighMemoryLoadThresholdBytes);
        if (memory > there)
        {
            LessMemoryThere(log, memory.Value >> 20, there.Value >> 20);
            memory = there;
        }

        if (Environment.ProcessorCount == 1)
        {
            OneProcessor(log);
        }

        HeapHeadroom.Keep();
        if ((memory ?? there) is { } bytes)
        {
            Bytes = HeapOf(bytes);
            AppContext.SetData("GCHeapHardLimit", (ulong)(Bytes + Slack));
            GC.RefreshMemoryLimit();
        }
    }

    /// <summary>
    /// The heap's part of a process's memory: three quarters, or less for small nodes, because they need as much outside the heap
    /// as large ones.
    /// </summary>
    public static long HeapOf(long memory) => memory - Math.Max(memory / 4, Math.Min(Outside + BlockCacheOf(memory), memory / 8 * 3));

    /// <summary>
    /// The memory of the container or machine, computed from the runtime's limits at its start. Null if somebody has set a limit
    /// for the heap, because it hides the memory.
    /// </summary>
    /// <param name="available">The heap's limit.</param>
    /// <param name="mark">The runtime counts memory use above this as high.</param>
    internal static long? MemoryThere(long available, long mark) =>
        // Without a limit all memory counts as available, also above the mark.
        available >= mark ? available
        // In a container the runtime uses 75 % of the memory for the heap, and 90 % for the mark.
        : Math.Abs((available / 0.75) - (mark / 0.9)) < 1 << 20 ? available / 3 * 4
        : null;

    [LoggerMessage(
        EventId = 2013, Level = LogLevel.Warning,
        Message = "--memory is {Memory} MiB, but the container or machine has only {There} MiB, so the node uses that. "
            + "Raise the container's limit, or lower --memory.")]
    private static partial void LessMemoryThere(ILogger log, long memory, long there);

    [LoggerMessage(
        EventId = 2014, Level = LogLevel.Warning,
        Message = "With one processor, .NET uses a garbage collector that may end a busy node although its memory is not full. "
            + "Start the node with DOTNET_PROCESSOR_COUNT=2 in its environment.")]
    private static partial void OneProcessor(ILogger log);
}
