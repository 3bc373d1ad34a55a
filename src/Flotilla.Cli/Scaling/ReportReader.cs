using Flotilla.Contracts;
using Flotilla.Server.Console;

namespace Flotilla.Cli.Scaling;

/// <summary>Reads what auto-scaling needs from <c>/console/report</c>.</summary>
internal sealed class ReportReader(ReportSection report)
{
    // A node refuses writes if less than four segments of its log are free, by default 256 MiB. Incoming slots need more than that.
    private const long LowDisk = 512L << 20;

    // Nodes report a period a moment after its end.
    private const int LateMs = 1000;

    /// <summary>Extracts the facts for a decision.</summary>
    public ClusterInfo Describe() => new(
        report.Time,
        [.. report.Cluster.Nodes.Where(IsThere).Select(Describe).OrderBy(static node => node.Name, NodeOrder.Instance)],
        [.. report.Cluster.Shards.Where(static shard => shard.State != "retired").Select(Describe)],
        report.NextShard,
        Load())
    {
        LastChangeMs = LastOf(static incident => incident.Kind is "member" or "shard" or "move"),
        LastCameMs = Math.Max(
            LastOf(incident => incident.Kind == "shard" && IsStaying(incident.Shard)),
            report.Cluster.Nodes.Where(IsThere).Select(CameMs).DefaultIfEmpty().Max()),
        LastWentMs = LastOf(incident => incident.Kind == "shard" ? !IsStaying(incident.Shard)
            : incident.Kind == "member" && !report.Cluster.Nodes.Any(node => node.Id == incident.Node && node.Replicas > 0)),
        IsMoving = report.Cluster.Moves.Count > 0,
        IsPaused = report.IsPaused,
    };

    /// <summary>False for a dead node without replicas: nothing depends on it.</summary>
    private static bool IsThere(NodePart node) => node.Alive || node.Replicas > 0;

    private bool IsStaying(int? number) =>
        report.Cluster.Shards.Any(shard => shard.Shard == number && shard.State is "joining" or "active");

    private long LastOf(Func<IncidentPart, bool> counts) =>
        report.Timeline.Where(counts).Select(static incident => incident.Time).DefaultIfEmpty().Max();

    /// <summary>When a node began to report; 0 if it has reported for as long as any other node.</summary>
    private long CameMs(NodePart node)
    {
        var reads = report.Past.Nodes.TryGetValue(node.Id, out var past) ? past["reads"] : [];
        var first = Array.FindIndex(reads, static read => read is not null);
        return first < 0 ? report.Time : first == 0 ? 0 : report.Past.From + ((long)first * report.Past.Step);
    }

    private static ShardInfo Describe(ShardPart shard) => new(shard.Shard)
    {
        Voters = shard.Voters,
        HasLeader = shard.Leader is not null,
        IsSwitching = shard.IsOpen != (shard.Mode is "quorum" or "async"),
        IsChanging = shard.State != "active" || shard.Learners.Count > 0,
    };

    private NodeInfo Describe(NodePart node) => new(node.Id, node.Http, node.Leads, node.Replicas)
    {
        Rpc = HostPort.TryParse(node.Rpc, out var rpc, out _) ? rpc : null,
        IsAlive = node.Alive,
        IsDrained = node.Replicas == 0 && report.Replicas.Any(replica => replica.Node == node.Id && replica.Role == "removed"),
        IsDiskLow = report.Numbers.Nodes.GetValueOrDefault(node.Id) is { DiskUsed: > 0, DiskFree: < LowDisk },
    };

    private List<LoadInfo> Load()
    {
        var load = new List<LoadInfo>();
        var reads = report.Past.Total["reads"];
        var end = (int)Math.Min(reads.Length, (report.Time - LateMs - report.Past.From) / report.Past.Step);
        for (var i = end - 1; i >= 0 && reads[i] is { } read; i--)
        {
            var nodes = Math.Max(1, report.Past.Nodes.Values.Count(node => node["reads"][i] is not null));
            load.Add(new LoadInfo(
                read + Of("writes", i) + Of("excess", i),
                TimeSpan.FromMicroseconds(Math.Max(Of("readP99", i), Of("writeP99", i))),
                (long?)report.Past.Total["keys"][i],
                (Of("memoryUsed", i) - Of("memoryCache", i) - Of("unwritten", i)) / nodes,
                Of("memoryBudget", i) / nodes,
                Of("memoryCache", i) > 0 ? Of("recordsOnDisk", i) / (Of("recordsOnDisk", i) + Of("room", i)) : 0));
        }

        load.Reverse();
        return load;
    }

    /// <summary>A value; 0 if it is unknown, or if nodes of an earlier release do not report it.</summary>
    private double Of(string field, int at) => report.Past.Total.TryGetValue(field, out var series) ? series[at] ?? 0 : 0;
}
