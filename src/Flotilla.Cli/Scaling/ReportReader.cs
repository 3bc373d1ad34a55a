using Flotilla.Contracts;
using Flotilla.Server.Console;

namespace Flotilla.Cli.Scaling;

/// <summary>
/// Turns the report for the web console (<c>/console/report</c>) into the <see cref="ClusterInfo"/> that the autoscaler needs. The report
/// has a timeline of incidents, and time series of the load with one sample for each period.
/// </summary>
internal sealed class ReportReader(ReportSection report)
{
    // A node refuses writes if less than four segments of its log are free, by default 256 MiB. Incoming slots need more than that.
    private const long LowDiskBytes = 512L << 20;

    // Nodes report a period a moment after its end.
    private const int ReportDelayMs = 1000;

    /// <summary>Extracts the facts for a decision.</summary>
    public ClusterInfo Describe() => new(
        report.Time,
        [.. report.Cluster.Nodes.Where(IsPresent).Select(Describe).OrderBy(static node => node.Name, NodeOrder.Instance)],
        [.. report.Cluster.Shards.Where(static shard => shard.State != "retired").Select(Describe)],
        report.NextShard,
        Load())
    {
        LastChangeMs = LastTimeOf(static incident => incident.Kind is "member" or "shard" or "move"),
        LastCameMs = Math.Max(
            LastTimeOf(incident => incident.Kind == "shard" && IsStaying(incident.Shard)),
            report.Cluster.Nodes.Where(IsPresent).Select(FirstReportMs).DefaultIfEmpty().Max()),
        LastWentMs = LastTimeOf(IsRemoval),
        IsMoving = report.Cluster.Moves.Count > 0,
        IsPaused = report.IsPaused,
    };

    /// <summary>False for a dead node without replicas: nothing depends on it.</summary>
    private static bool IsPresent(NodePart node) => node.Alive || node.Replicas > 0;

    /// <summary>Whether an incident concerns a shard that is leaving or gone, or a node that no longer has replicas.</summary>
    private bool IsRemoval(IncidentPart incident) => incident.Kind switch
    {
        "shard" => !IsStaying(incident.Shard),
        "member" => !report.Cluster.Nodes.Any(node => node.Id == incident.Node && node.Replicas > 0),
        _ => false,
    };

    private bool IsStaying(int? number) =>
        report.Cluster.Shards.Any(shard => shard.Shard == number && shard.State is "joining" or "active");

    private long LastTimeOf(Func<IncidentPart, bool> isRelevant) =>
        report.Timeline.Where(isRelevant).Select(static incident => incident.Time).DefaultIfEmpty().Max();

    /// <summary>When a node began to report; 0 if it has reported for as long as any other node.</summary>
    private long FirstReportMs(NodePart node)
    {
        var reads = report.Past.Nodes.TryGetValue(node.Id, out var past) ? past["reads"] : [];
        var first = Array.FindIndex(reads, static read => read is not null);
        return first switch
        {
            < 0 => report.Time, // The node has not reported yet.
            0 => 0, // The node has reported since the time series began.
            _ => report.Past.From + ((long)first * report.Past.Step),
        };
    }

    private static ShardInfo Describe(ShardPart shard) => new(shard.Shard)
    {
        Voters = shard.Voters,
        HasLeader = shard.Leader is not null,
        // IsOpen says that the shard runs leaderless now. The shard is switching if its mode asks for the opposite.
        IsSwitching = shard.IsOpen != (shard.Mode is "quorum" or "async"),
        IsChanging = shard.State != "active" || shard.Learners.Count > 0,
    };

    private NodeInfo Describe(NodePart node) => new(node.Id, node.Http, node.Leads, node.Replicas)
    {
        Rpc = HostPort.TryParse(node.Rpc, out var rpc, out _) ? rpc : null,
        IsAlive = node.Alive,
        IsDrained = node.Replicas == 0 && report.Replicas.Any(replica => replica.Node == node.Id && replica.Role == "removed"),
        IsDiskLow = report.Numbers.Nodes.GetValueOrDefault(node.Id) is { DiskUsed: > 0, DiskFree: < LowDiskBytes },
    };

    /// <summary>Collects the load of the latest complete periods, back to the first gap in the samples. The oldest comes first.</summary>
    private List<LoadInfo> Load()
    {
        var load = new List<LoadInfo>();
        var reads = report.Past.Total["reads"];
        var completePeriods = (report.Time - ReportDelayMs - report.Past.From) / report.Past.Step;
        var end = (int)Math.Min(reads.Length, completePeriods);
        for (var i = end - 1; i >= 0 && reads[i] is { } read; i--)
        {
            var nodes = Math.Max(1, report.Past.Nodes.Values.Count(node => node["reads"][i] is not null));
            var recordsOnDisk = TotalOf("recordsOnDisk", i);
            var workingMemory = TotalOf("memoryUsed", i) - TotalOf("memoryCache", i) - TotalOf("unwritten", i);
            var hasCache = TotalOf("memoryCache", i) > 0;

            // "excess" counts the requests that got no answer because of the load, and "room" is the free space for records.
            load.Add(new LoadInfo(
                Requests: read + TotalOf("writes", i) + TotalOf("excess", i),
                P99: TimeSpan.FromMicroseconds(Math.Max(TotalOf("readP99", i), TotalOf("writeP99", i))),
                Keys: (long?)report.Past.Total["keys"][i],
                MemoryUsed: workingMemory / nodes,
                MemoryBudget: TotalOf("memoryBudget", i) / nodes,
                DiskShare: hasCache ? recordsOnDisk / (recordsOnDisk + TotalOf("room", i)) : 0));
        }

        load.Reverse();
        return load;
    }

    /// <summary>
    /// One sample of a time series for the whole cluster; 0 if it is unknown.
    /// </summary>
    private double TotalOf(string field, int at) => report.Past.Total.TryGetValue(field, out var series) ? series[at] ?? 0 : 0;
}
