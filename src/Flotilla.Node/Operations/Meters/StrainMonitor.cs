using Flotilla.Contracts;
using Flotilla.Contracts.Http;
using Flotilla.Node.Replicas.Pacing;
using Flotilla.Wire.Peers.Reports;

namespace Flotilla.Node.Operations.Meters;

/// <summary>
/// Says why a process answers slowly: its CPU is overloaded, or its disk is slow. A busy process that answers quickly has no
/// problem, and neither has one that is slow for a moment. Not thread-safe.
/// </summary>
internal sealed class StrainMonitor
{
    private const int WindowSeconds = 10;
    private const int MinSlowSeconds = 8;
    private const int SaturatedPercent = 90;
    private const int SlowRequestMs = 50;
    private const int SlowSyncMs = 100;

    /// <summary>The minimum number of requests to judge by. Fewer may be slow for reasons of their own, such as a lock.</summary>
    private const int EnoughRequests = 50;

    private readonly Queue<(NodeSample Sample, Latencies AtReplicas)> _recent = [];

    /// <summary>Adds the measurements of the last second.</summary>
    /// <param name="sample">The node's sample, which has the latencies of its own clients.</param>
    /// <param name="atReplicas">How long requests waited at this node's replicas, including requests that other nodes forwarded.</param>
    public void Add(NodeSample sample, Latencies atReplicas)
    {
        _recent.Enqueue((sample, atReplicas));
        if (_recent.Count > WindowSeconds)
        {
            _recent.Dequeue();
        }
    }

    /// <summary>The warnings for the last seconds.</summary>
    /// <param name="who">The process.</param>
    public StatusProblem[] ProblemsOf(ReportingProcess who) =>
        _recent.Count < WindowSeconds ? [] : [.. new[] { SlowDisk(who), Overload(who) }.OfType<StatusProblem>()];

    private StatusProblem? SlowDisk(ReportingProcess who)
    {
        // A sync is counted in the second in which it ends, so a long one stands for the seconds before it too.
        var longestSyncsMs = _recent.Select(static second => second.Sample.LongestSync / 1000);
        var slowMs = longestSyncsMs.Where(static ms => ms >= SlowSyncMs).Order().ToList();
        var slowSeconds = slowMs.Sum(static ms => (ms + 999) / 1000); // Each sync is rounded up to whole seconds.
        if (slowSeconds < MinSlowSeconds)
        {
            return null;
        }

        var medianMs = slowMs[slowMs.Count / 2];
        return new(
            StatusProblem.Warning,
            $"the disk of {who} is slow: syncs take {medianMs} ms, and writes wait for them. "
                + "Stop other load on that disk, or move the data directory to a faster one")
        { Kind = StatusKinds.SlowDisk, Node = who.Id.Value };
    }

    private StatusProblem? Overload(ReportingProcess who)
    {
        var window = NodeSample.Of([.. _recent.Select(static second => second.Sample)]);
        var waitMs = Math.Max(OwnClientsWaitMs(window), ReplicasWaitMs());
        if (waitMs < SlowRequestMs || Math.Max(window.LoadPercent, window.MachineLoadPercent) < SaturatedPercent)
        {
            return null;
        }

        var cause = window.LoadPercent >= SaturatedPercent
            ? $"its CPU load is {window.LoadPercent} %"
            : $"its machine's CPU load is {window.MachineLoadPercent} % (its own is {window.LoadPercent} %)";
        return new(
            StatusProblem.Warning,
            $"{who} is overloaded: {cause}, and requests take {waitMs} ms or more. Look for a hot key, a busy client or a slow script, "
                + "and for other programs on the machine. If the load is expected, add CPU cores or nodes",
            ShellLine.Flotilla("hot-keys"))
        { Kind = StatusKinds.Overloaded, Node = who.Id.Value };
    }

    private static long OwnClientsWaitMs(NodeSample window)
    {
        return Math.Max(MedianMs(window.Reads), MedianMs(window.Writes));

        static long MedianMs(CallTimes times) => times.Count < EnoughRequests ? 0 : times.Percentile(0.5) / 1000;
    }

    private long ReplicasWaitMs()
    {
        var window = new Latencies(
            _recent.Sum(static second => second.AtReplicas.Count), _recent.Sum(static second => second.AtReplicas.SumUs));
        return window.Count < EnoughRequests ? 0 : (long)window.MeanMs;
    }
}
