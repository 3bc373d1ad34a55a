using System.Runtime;
using Flotilla.Machines.Linux;
using Flotilla.Machines.Memory;
using Microsoft.Extensions.Logging;

namespace Flotilla.Machines.Real;

/// <summary>
/// Finds the memory that the node may use, and sets the limit of the managed heap from it. The runtime sets a limit by itself only in a
/// container, and that limit ignores the cache of records, which lies outside the heap.
/// </summary>
public static partial class HeapLimit
{
    /// <summary>How far the runtime's hard limit lies above the planned maximum of the heap (<see cref="HeapHeadroom"/>).</summary>
    private const long HardLimitMarginBytes = 256L << 20;

    /// <summary>The plan of this process.</summary>
    public static MemoryPlan Plan { get => field ??= PlanFor(memory: null); private set; }

    /// <summary>The bytes for each of several node processes on this machine. Together they get half of the machine's memory.</summary>
    public static long ShareOf(int nodes)
    {
        var usableBytes = Math.Min(GC.GetGCMemoryInfo().TotalAvailableMemoryBytes, ReadMemoryHigh());
        return Math.Max(MemoryPlan.LeastTotal, usableBytes / 2 / nodes);
    }

    /// <summary>Applies the limit. Call it once, before the node or router starts.</summary>
    /// <param name="memory">The process's memory in bytes; null for all memory of the container or machine.</param>
    /// <param name="log">Gets a warning if the container or machine has less memory than that.</param>
    public static void Apply(long? memory, ILogger log)
    {
        Plan = PlanFor(memory);
        if (memory > Plan.Total)
        {
            LessMemoryThere(log, memory.Value >> 20, Plan.Total >> 20);
        }

        // Full collections then stay in the background. HeapHeadroom chooses the moment for a compaction.
        GCSettings.LatencyMode = GCLatencyMode.SustainedLowLatency;
        AppContext.SetData("GCHeapHardLimit", (ulong)(Plan.MaxHeap + HardLimitMarginBytes));
        GC.RefreshMemoryLimit();
        HeapHeadroom.LimitBytes = Plan.MaxHeap;
        HeapHeadroom.Keep();
        new ProgramFiles(Plan.DiskBytesPerProgramReading).Keep();
    }

    /// <summary>Shrinks a plan to the control group's <c>memory.high</c>, which counts like the limit of a container.</summary>
    /// <param name="plan">The plan for the limits that the runtime knows.</param>
    /// <param name="memory">The value of <c>--memory</c>; null without the flag.</param>
    /// <param name="memoryHighBytes">The value of <c>memory.high</c>, above which the kernel throttles the process.</param>
    internal static MemoryPlan Below(MemoryPlan plan, long? memory, long memoryHighBytes)
    {
        if (plan.Total <= memoryHighBytes)
        {
            return plan;
        }

        var usableBytes = Math.Max(memoryHighBytes, MemoryPlan.LeastTotal);

        // Without --memory, a third stays free for the page cache, as in a container.
        return memory is null ? new MemoryPlan(usableBytes) { MaxCache = usableBytes / 3 * 2 } : new MemoryPlan(usableBytes);
    }

    /// <summary>The plan for a value of <c>--memory</c>. <see cref="MemoryThere"/> explains the other arguments.</summary>
    internal static MemoryPlan PlanFor(long? memory, long runtimeLimitBytes, long highLoadBytes)
    {
        if (MemoryThere(runtimeLimitBytes, highLoadBytes) is not { } physicalBytes)
        {
            // Somebody has limited the heap. Without --memory, that limit holds for the heap and the cache together.
            return memory is { } givenBytes ? new MemoryPlan(givenBytes) : MemoryPlan.Around(runtimeLimitBytes);
        }

        if (memory is { } flagBytes)
        {
            return new MemoryPlan(Math.Min(flagBytes, physicalBytes));
        }

        // Without the flag, the cache does not get all memory. In a container it leaves a third, because cache misses need the kernel's
        // page cache, which counts against the container's limit too. On a whole machine it leaves half, for other programs as well.
        var isWholeMachine = physicalBytes == runtimeLimitBytes;
        return new MemoryPlan(physicalBytes) { MaxCache = isWholeMachine ? physicalBytes / 2 : physicalBytes / 3 * 2 };
    }

    /// <summary>
    /// The memory of the container or machine. .NET does not report it, so it is derived from two numbers that .NET computes from it. Null
    /// if somebody has configured a limit for the heap, because that limit replaces the first number.
    /// </summary>
    /// <param name="runtimeLimitBytes">The runtime's limit for the heap: all memory of a machine, or 75 % of a container's.</param>
    /// <param name="highLoadBytes">The runtime's threshold for high memory load, which is usually 90 % of the memory.</param>
    internal static long? MemoryThere(long runtimeLimitBytes, long highLoadBytes)
    {
        // A limit above the threshold can only be the whole memory of a machine.
        if (runtimeLimitBytes >= highLoadBytes)
        {
            return runtimeLimitBytes;
        }

        // Otherwise the limit is either 75 % of a container's memory, or was configured. Assume a container, and check whether the
        // threshold fits the memory that follows from that.
        var isContainer = IsHighLoadThresholdOf(runtimeLimitBytes / 0.75, highLoadBytes);
        return isContainer ? runtimeLimitBytes / 3 * 4 : null;
    }

    // The runtime puts the threshold at 90 % of the memory. From 80 GiB on it is at up to 97 %, depending on the number of cores.
    private static bool IsHighLoadThresholdOf(double memory, long highLoadBytes)
    {
        const int toleranceBytes = 1 << 20;
        int[] percents = memory < 80L << 30 ? [90] : [90, 91, 92, 93, 94, 95, 96, 97];

        // For each possible percentage, compute the memory that would give this threshold, and compare.
        return percents.Any(percent => Math.Abs(memory - (100.0 * highLoadBytes / percent)) < toleranceBytes);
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
