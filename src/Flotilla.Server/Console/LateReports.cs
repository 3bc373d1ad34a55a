using Flotilla.Node;
using Flotilla.Node.Operations.Meters;
using Flotilla.Wire.Peers.Reports;

namespace Flotilla.Server.Console;

/// <summary>
/// Keeps a process in the cluster's totals of memory and disk while its samples are missing. An overloaded or stalled process reports late
/// and skips samples, but it still occupies its memory and its disk. Without it, the totals would drop although nothing was freed.
/// </summary>
internal static class LateReports
{
    // The status does not tell whether a router is alive, so a router counts until it has been silent for this long.
    private const double RouterTimeoutMs = 30_000;

    /// <summary>Whether a process is still running, however old its report is.</summary>
    public static bool IsRunning(ProcessReport process, ClusterStatus status) => process.IsRouter
        ? process.AgeMs < RouterTimeoutMs
        : status.Nodes.Any(node => node.Node == process.Name && node.Alive);

    /// <summary>The sizes of memory and disk in a sample. Its requests and its load are left out, because they must count once.</summary>
    public static NodeSample SizesOf(NodeSample sample) => new(sample.Time, Seconds: 1)
    {
        MemoryResident = sample.MemoryResident,
        MemoryUsed = sample.MemoryUsed,
        MemoryBudget = sample.MemoryBudget,
        MemoryCache = sample.MemoryCache,
        Unwritten = sample.Unwritten,
        DiskUsed = sample.DiskUsed,
        DiskFree = sample.DiskFree,
        RecordsOnDisk = sample.RecordsOnDisk,
        UsableSpace = sample.UsableSpace,
    };

    /// <summary>
    /// Returns the last known sizes for each step of a process's history that has no sample, and null for the other steps. The steps after
    /// the last sample are filled only if the process is still running.
    /// </summary>
    public static NodeSample?[] FillGaps(NodeSample?[] history, bool isRunning)
    {
        var standIns = new NodeSample?[history.Length];
        var end = isRunning ? history.Length : Array.FindLastIndex(history, static sample => sample is not null);
        NodeSample? lastKnown = null;
        for (var i = 0; i < end; i++)
        {
            if (history[i] is { } sample)
            {
                lastKnown = sample;
            }
            else if (lastKnown is not null)
            {
                standIns[i] = SizesOf(lastKnown);
            }
        }

        return standIns;
    }
}
