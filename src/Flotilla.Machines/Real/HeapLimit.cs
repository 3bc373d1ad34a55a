using System.Runtime;
using Flotilla.Machines.Linux;
using Flotilla.Machines.Memory;
using Microsoft.Extensions.Logging;

namespace Flotilla.Machines.Real;

/// <summary>
/// Finds the memory that the node may use, and sets the limit of the managed heap from it. The runtime sets a limit by itself only in a
/// container, and that one knows nothing of the cache.
/// </summary>
public static partial class HeapLimit
{
    /// <summary>How far the runtime's hard limit lies above the planned maximum of the heap (<see cref="HeapHeadroom"/>).</summary>
    private const long Slack = 256L << 20;

    /// <summary>The plan of this process.</summary>
    public static MemoryPlan Plan { get => field ??= PlanFor(memory: null); private set; }

    /// <summary>The memory in bytes for each of several nodes on this machine, if each is a process. Together they get half.</summary>
    public static long ShareOf(int nodes) =>
        Math.Max(MemoryPlan.LeastTotal, Math.Min(GC.GetGCMemoryInfo().TotalAvailableMemoryBytes, ReadMemoryHigh()) / 2 / nodes);

    /// <summary>Applies the limit. Call it once, before the node or router starts.</summary>
    /// <param name="memory">The process's memory in bytes; null for all memory of the container or machine.</param>
    /// <param name="log">Gets a warning if there is less.</param>
    public static void Apply(long? memory, ILogger log)
    {
        Plan = PlanFor(memory);
        if (memory > Plan.Total)
        {
            LessMemoryThere(log, memory.Value >> 20, Plan.Total >> 20);
        }

        // Full collections then stay in the background. HeapHeadroom chooses the moment for a compaction.
        GCSettings.LatencyMode = GCLatencyMode.SustainedLowLatency;
        AppContext.SetData("GCHeapHardLimit", (ulong)(Plan.MaxHeap + Slack));
        GC.RefreshMemoryLimit();
        HeapHeadroom.LimitBytes = Plan.MaxHeap;
        HeapHeadroom.Keep();
        new ProgramFiles(Plan.DiskBytesPerProgramReading).Keep();
    }

    /// <summary>Shrinks a plan to the control group's <c>memory.high</c>, which counts like the limit of a container.</summary>
    /// <param name="plan">The plan for the limits that the runtime knows.</param>
    /// <param name="memory">The value of <c>--memory</c>; null without the flag.</param>
    /// <param name="high">The limit in bytes.</param>
    internal static MemoryPlan Below(MemoryPlan plan, long? memory, long high)
    {
        if (plan.Total <= high)
        {
            return plan;
        }

        var total = Math.Max(high, MemoryPlan.LeastTotal);
        return memory is null ? new MemoryPlan(total) { MaxCache = total / 3 * 2 } : new MemoryPlan(total);
    }

    /// <summary>The plan for a value of <c>--memory</c>. <see cref="MemoryThere"/> explains the other arguments.</summary>
    internal static MemoryPlan PlanFor(long? memory, long available, long mark)
    {
        if (MemoryThere(available, mark) is not { } there)
        {
            // Somebody has limited the heap. Without the flag, that limit holds for the heap and the cache together.
            return memory is { } given ? new MemoryPlan(given) : MemoryPlan.Around(available);
        }

        if (memory is { } limit)
        {
            return new MemoryPlan(Math.Min(limit, there));
        }

        // Cache misses need the page cache, which counts against a container's limit too. A whole machine also runs other programs.
        var isMachine = there == available;
        return new MemoryPlan(there) { MaxCache = isMachine ? there / 2 : there / 3 * 2 };
    }

    /// <summary>
    /// The memory of the container or machine, computed from the runtime's limits at its start. Null if somebody has set a limit
    /// for the heap, because it hides the memory.
    /// </summary>
    /// <param name="available">The heap's limit.</param>
    /// <param name="mark">The runtime counts memory use above this as high.</param>
    internal static long? MemoryThere(long available, long mark)
    {
        // Without a heap limit, all memory counts as available, also above the mark.
        if (available >= mark)
        {
            return available;
        }

        // In a container, the runtime limits the heap to 75 % of the memory. The mark shows whether this is that limit.
        return IsMarkOf(available / 0.75, mark) ? available / 3 * 4 : null;
    }

    // The runtime puts the mark at 90 % of the memory. From 80 GiB on it is at up to 97 %, depending on the number of cores.
    private static bool IsMarkOf(double memory, long mark)
    {
        const int toleranceBytes = 1 << 20;
        var percents = Enumerable.Range(start: 90, count: memory < 80L << 30 ? 1 : 8);
        return percents.Any(percent => Math.Abs(memory - (100.0 * mark / percent)) < toleranceBytes);
    }

    private static MemoryPlan PlanFor(long? memory)
    {
        var runtime = GC.GetGCMemoryInfo();
        var plan = PlanFor(memory, runtime.TotalAvailableMemoryBytes, runtime.HighMemoryLoadThresholdBytes);
        return Below(plan, memory, ReadMemoryHigh());
    }

    private static long ReadMemoryHigh() => new ProcessView(Environment.ProcessId).MemoryHighBytes ?? long.MaxValue;

    [LoggerMessage(
        EventId = 2013, Level = LogLevel.Warning,
        Message = "--memory is {Memory} MiB, but the container or machine has only {There} MiB, so the node uses that. "
            + "Raise the container's limit, or lower --memory.")]
    private static partial void LessMemoryThere(ILogger log, long memory, long there);
}
