using System.Globalization;
using Flotilla.Node;
using Flotilla.Node.Cluster;
using Flotilla.Node.Operations.Meters;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Raft;
using Flotilla.Server.Status;
using Flotilla.Topology;
using Flotilla.Wire.Peers.Reports;

namespace Flotilla.Server.Console;

/// <summary>
/// Builds the sections of the console from this process's view of the cluster and the reports of all processes. Pure functions.
/// </summary>
internal static class ConsoleSections
{
    // Each process is asked once a second. One that has not answered for this long counts as gone.
    private const double FreshMs = 4000;

    // An overloaded node answers late, and its warnings say why. So the warnings of a node that is still alive are shown for longer.
    private const double WarningsLastMs = 30_000;

    private const int MaxIncidents = 500;

    // Equal incidents within this time are taken for one incident that several nodes have noticed.
    private const int SameIncidentMs = 10_000;

    // The page draws the virtual nodes of each shard as ticks on the ring. With more shards than this, they could not be told apart.
    private const int MaxShardsWithTicks = 32;

    private static readonly (string Name, Func<SamplePart, double?> ValueOf)[] Fields =
    [
        ("reads", static sample => sample.Reads),
        ("writes", static sample => sample.Writes),
        ("errors", static sample => sample.Errors),
        ("excess", static sample => sample.Excess),
        ("readP50", static sample => sample.ReadP50),
        ("readP99", static sample => sample.ReadP99),
        ("writeP50", static sample => sample.WriteP50),
        ("writeP99", static sample => sample.WriteP99),
        ("sync", static sample => sample.Sync),
        ("load", static sample => sample.Load),
        ("machineLoad", static sample => sample.MachineLoad),
        ("underWay", static sample => sample.UnderWay),
        ("queuedBytes", static sample => sample.QueuedBytes),
        ("keys", static sample => sample.Keys),
        ("bytes", static sample => sample.Bytes),
        ("memoryResident", static sample => sample.MemoryResident),
        ("memoryUsed", static sample => sample.MemoryUsed),
        ("memoryBudget", static sample => sample.MemoryBudget),
        ("diskUsed", static sample => sample.DiskUsed),
        ("diskFree", static sample => sample.DiskFree),
        ("memoryCache", static sample => sample.MemoryCache),
        ("unwritten", static sample => sample.Unwritten),
        ("recordsOnDisk", static sample => sample.RecordsOnDisk),
        ("room", static sample => sample.Room),
        ("cacheHits", static sample => sample.CacheHits),
        ("cacheMisses", static sample => sample.CacheMisses),
    ];

    /// <summary>Health, problems, nodes, shards and moves.</summary>
    public static ClusterSection Cluster(ClusterStatus status, IReadOnlyList<ProcessReport> reports)
    {
        var alive = status.Nodes.Where(static node => node.Alive).Select(static node => node.Node).ToHashSet();
        var others = reports.Where(process =>
            process.Name != status.Node && process.AgeMs < (alive.Contains(process.Name) ? WarningsLastMs : FreshMs)).ToArray();
        var expiries = reports.Where(static process => process.Report.CertificateExpiresMs > 0)
            .ToLookup(static process => process.Name, static process => (long?)process.Report.CertificateExpiresMs);
        var problems = ClusterDocuments.Problems(
            status,
            others.SelectMany(static process => process.Report.Problems),
            others.SelectMany(static process => process.Report.Silent.Select(node => (process.Name.ToString(), node.ToString()))));
        return new ClusterSection(
            ClusterHealth.Of(status, problems),
            problems,
            [.. status.Nodes.Select(node => NodePartOf(node, status, expiries[node.Node].FirstOrDefault()))],
            [.. status.Shards.Select(shard => ShardPartOf(shard, alive))],
            [.. status.Shards.SelectMany(OutgoingMovesOf)])
        {
            Placement = status.Placement(),
            HasQuotas = status.Quotas.All.Count > 0,
            LastBackup = status.LastBackup is { } backup ? new BackupPart(backup.AtMs, backup.Bytes) : null,
        };
    }

    /// <summary>The owner of each slot.</summary>
    public static RingSection Ring(ClusterStatus status) => new(
        status.Shards.Select(static shard => shard.Ring).DefaultIfEmpty(Topology.Ring.Newest).Max(),
        [.. status.Shards.Select(shard => new RingPart(
            shard.Shard.Value,
            [.. shard.Ranges.SelectMany(static range => new[] { range.First, range.Last })],
            status.Shards.Count <= MaxShardsWithTicks && shard is { State: "active", Ring: Topology.Ring.Newest }
                ? Topology.Ring.VirtualNodesOf(shard.Shard)
                : []))]);

    /// <summary>Every replica that a node has reported.</summary>
    public static IReadOnlyList<ReplicaPart> Replicas(IReadOnlyList<ProcessReport> reports) =>
        [.. reports.Where(static process => process.AgeMs < FreshMs)
            .SelectMany(static process => process.Report.Replicas.Select(replica => new ReplicaPart(
                replica.Shard.Value, process.Name.ToString(), ClusterDocuments.RoleName(replica.Role, replica.IsRemoved),
                replica.Term.Value, replica.Commit.Value, replica.Applied.Value,
                replica.LastLog.Value, replica.Snapshot.Value, replica.Keys, replica.Bytes, replica.Reads, replica.Writes,
                ClusterDocuments.Databases(replica.Databases), replica.Transactions)))
            .OrderBy(static replica => replica.Shard).ThenBy(static replica => replica.Node, StringComparer.Ordinal)];

    /// <summary>The last second of each node, and of the cluster.</summary>
    public static NumbersSection Numbers(ClusterStatus status, IReadOnlyList<ProcessReport> reports, long timeMs)
    {
        var fresh = reports.Where(static process => process.AgeMs < FreshMs).ToArray();
        var late = reports.Where(process => process.AgeMs >= FreshMs && LateReports.IsRunning(process, status)).ToArray();
        var samples = fresh.Select(static process => process.Report.Latest)
            .Concat(late.Select(static process => LateReports.SizesOf(process.Report.Latest)));
        return new NumbersSection(
            timeMs,
            Total([.. samples], new Holdings(status, fresh).Now),
            fresh.Where(static process => !process.IsRouter)
                .ToDictionary(
                    static process => process.Name.ToString(), static process => Of(process.Report.Latest), StringComparer.Ordinal),
            NodesInTotal: fresh.Concat(late).Count(static process => !process.IsRouter));
    }

    /// <summary>The last hour, as series with one value for each step of time: for each node, and for the whole cluster.</summary>
    public static PastSection Past(ClusterStatus status, IReadOnlyList<ProcessReport> reports, long timeMs)
    {
        // Times are Unix seconds, rounded down to whole steps. The series begin at the oldest sample that any process has.
        var step = NodeSample.PastSeconds;
        var end = timeMs / 1000 / step * step;
        var oldestSampleTime = reports.SelectMany(static process => process.Report.Past.Take(1))
            .Select(static sample => sample.Time)
            .DefaultIfEmpty(end)
            .Min();
        var begin = Math.Max(oldestSampleTime / step * step, end - NodeReport.MemorySeconds);
        var count = (int)((end - begin) / step);
        var samplesByProcess = reports.ToDictionary(static process => process, process => ByTime(process.Report.Past, begin, count));
        var standIns = samplesByProcess.Select(pair => LateReports.FillGaps(pair.Value, LateReports.IsRunning(pair.Key, status))).ToArray();
        var holdings = new Holdings(status, reports);

        // The nodes' samples count every replica of a record, so their sum is divided by the number of copies on those nodes. That number
        // is cached by the set of nodes, because there are few distinct sets.
        var copiesOn = new Dictionary<string, double?>(StringComparer.Ordinal);
        var total = new SamplePart?[count];
        for (var i = 0; i < count; i++)
        {
            var sampled = samplesByProcess.Where(pair => pair.Value[i] is not null).ToArray();
            if (sampled.Length == 0)
            {
                continue;
            }

            var nodes = string.Join(' ', sampled.Select(static pair => pair.Key.Name));
            if (!copiesOn.TryGetValue(nodes, out var copies))
            {
                copies = holdings.CopiesOn(sampled.Select(static pair => pair.Key.Name).ToHashSet());
                copiesOn[nodes] = copies;
            }

            var samples = sampled.Select(pair => pair.Value[i]!).ToArray();
            (long Keys, long Bytes)? distinctRecords = null;
            if (copies is { } copiesPerRecord)
            {
                var keys = (long)Math.Round(samples.Sum(static sample => sample.Keys) / copiesPerRecord);
                var bytes = (long)Math.Round(samples.Sum(static sample => sample.Bytes) / copiesPerRecord);
                distinctRecords = (keys, bytes);
            }

            total[i] = Total([.. samples, .. standIns.Select(gaps => gaps[i]).OfType<NodeSample>()], distinctRecords);
        }

        var seriesByNode = new Dictionary<string, IReadOnlyDictionary<string, double?[]>>(StringComparer.Ordinal);
        foreach (var (node, nodeSamples) in samplesByProcess.Where(static pair => !pair.Key.IsRouter))
        {
            seriesByNode.Add(node.Name.ToString(), Series([.. nodeSamples.Select(static sample => sample is null ? null : Of(sample))]));
        }

        return new PastSection(begin * 1000, step * 1000, Series(total), seriesByNode);
    }

    /// <summary>
    /// The latest incidents of the last hour. An incident that several nodes noticed appears once. Reports from a node that was itself
    /// partitioned are left out.
    /// </summary>
    public static IReadOnlyList<IncidentPart> Timeline(IReadOnlyList<ProcessReport> reports)
    {
        var all = reports.SelectMany(
            static process => process.Report.Incidents.Select(incident => (Reporter: process.Name, Incident: incident)))
            .OrderBy(static reported => reported.Incident.TimeMs);
        var groups = new List<(Incident First, HashSet<NodeId> Reporters)>();

        // For each distinct incident, the index of its newest group.
        var newest = new Dictionary<(IncidentKind, NodeId, ShardId, string), int>();
        foreach (var (reporter, incident) in all)
        {
            var key = (incident.Kind, incident.Node, incident.Shard, incident.Text);
            if (newest.TryGetValue(key, out var index) && incident.TimeMs - groups[index].First.TimeMs < SameIncidentMs)
            {
                _ = groups[index].Reporters.Add(reporter);
                continue;
            }

            newest[key] = groups.Count;
            groups.Add((incident, [reporter]));
        }

        var credible = groups.Where(group => !WereReportersPartitioned(group, groups));
        return [.. credible.TakeLast(MaxIncidents).Select(static group => Of(group.First))];
    }

    /// <summary>
    /// True if each node that reported another as down or up was itself reported so at that time, and by more nodes. In that case the
    /// reporting node was the partitioned one.
    /// </summary>
    private static bool WereReportersPartitioned(
        (Incident First, HashSet<NodeId> Reporters) group, List<(Incident First, HashSet<NodeId> Reporters)> all)
    {
        return group.First.Kind is IncidentKind.NodeDown or IncidentKind.NodeUp && group.Reporters.All(WasReportedByMoreNodes);

        bool WasReportedByMoreNodes(NodeId reporter) => all
            .Where(other => other.First.Kind == group.First.Kind && other.First.Node == reporter)
            .Where(other => Math.Abs(other.First.TimeMs - group.First.TimeMs) < SameIncidentMs)
            .Any(other => other.Reporters.Count > group.Reporters.Count);
    }

    /// <summary>An incident in the form for the page.</summary>
    public static IncidentPart Of(Incident incident) => new(
        string.Create(CultureInfo.InvariantCulture, $"{incident.Kind}-{incident.Shard}-{incident.Node}-{incident.TimeMs}"),
        incident.TimeMs,
        incident.Kind switch
        {
            IncidentKind.Leader => "leader",
            IncidentKind.NodeDown => "node-down",
            IncidentKind.NodeUp => "node-up",
            IncidentKind.Mode => "mode",
            IncidentKind.Move => "move",
            IncidentKind.Shard => "shard",
            IncidentKind.Scale => "scale",
            IncidentKind.Pause => "pause",
            _ => "member",
        },
        LevelOf(incident),
        incident.Text,
        incident.Shard.Value == 0 ? null : incident.Shard.Value,
        incident.Node.Value,
        incident.PauseMs);

    private static NodePart NodePartOf(NodeStatus node, ClusterStatus status, long? certificateExpiresMs)
    {
        var ledShards = status.Shards.Count(shard => shard.Leader == node.Node);
        var replicas = status.Shards.Count(shard => shard.Voters.Contains(node.Node) || shard.Learners.Contains(node.Node));

        // Zones ignore case, so all nodes of a zone are shown with the spelling of its first node.
        var zone = status.Nodes.First(other => string.Equals(other.Zone, node.Zone, StringComparison.OrdinalIgnoreCase)).Zone;
        var rpc = node.Rpc.Length == 0 ? null : node.Rpc;
        return new NodePart(
            node.Node.ToString(), node.Http, rpc, node.Alive, node.Release?.Name, ledShards, replicas, zone, certificateExpiresMs);
    }

    private static ShardPart ShardPartOf(ShardStatus shard, HashSet<NodeId> alive)
    {
        var slots = shard.Ranges.Sum(static range => range.Last - range.First + 1);
        return new ShardPart(
            shard.Shard.Value, shard.State, shard.Mode, shard.IsOpen, shard.Leader.Value, shard.Term.Value,
            Ids(shard.Voters), Ids(shard.Learners), Ids(shard.InSync), slots, ClusterHealth.SpareOf(shard, alive.Contains))
        {
            Transfers = shard.Transfers,
        };
    }

    // Both shards of a slot move report it. Only the source's report is taken, so that the move is shown once.
    private static IEnumerable<MovePart> OutgoingMovesOf(ShardStatus shard) => (shard.Moves ?? [])
        .Where(static move => !move.IsIncoming && move.Slots > 0)
        .Select(move => new MovePart(
            shard.Shard.Value, move.Other.Value, move.Stage, move.Slots, move.Records, move.RecordsTotal, move.BeganMs));

    private static string LevelOf(Incident incident) => incident switch
    {
        { Kind: IncidentKind.NodeDown } => "bad",
        { PauseMs: > 1000 } => "warning",
        _ => "good",
    };

    // Puts each sample at the index of its time step. A step without a sample stays null.
    private static NodeSample?[] ByTime(IReadOnlyList<NodeSample> past, long begin, int count)
    {
        var samples = new NodeSample?[count];
        foreach (var sample in past)
        {
            var index = (sample.Time - begin) / NodeSample.PastSeconds;
            if (index >= 0 && index < count)
            {
                samples[index] = sample;
            }
        }

        return samples;
    }

    private static SamplePart Of(NodeSample sample) => Of(sample, sample.ServedReads, sample.ServedWrites);

    private static SamplePart Of(NodeSample sample, long reads, long writes) => new(
        Rate(reads, sample), Rate(writes, sample), Rate(sample.Errors, sample), Rate(sample.Excess, sample),
        sample.Reads.Percentile(0.5), sample.Reads.Percentile(0.99), sample.Writes.Percentile(0.5), sample.Writes.Percentile(0.99),
        sample.LongestSync, sample.InFlight, sample.QueuedBytes, sample.Keys, sample.Bytes,
        sample.MemoryResident, sample.MemoryUsed, sample.MemoryBudget, sample.DiskUsed, sample.DiskFree,
        sample.MemoryCache, sample.Unwritten, sample.RecordsOnDisk, sample.UsableSpace,
        Rate(sample.CacheHits, sample), Rate(sample.CacheMisses, sample), sample.Accounts, sample.LoadPercent, sample.MachineLoadPercent);

    private static double Rate(long count, NodeSample sample) => Math.Round(count / (double)sample.Seconds, 1);

    /// <summary>
    /// Sums the samples of all processes. The record totals come from <c>distinctRecords</c> instead, so that each record counts once.
    /// </summary>
    private static SamplePart Total(IReadOnlyList<NodeSample> samples, (long Keys, long Bytes)? distinctRecords)
    {
        if (samples.Count == 0)
        {
            return Of(new NodeSample(0, 1)) with { Keys = null, Bytes = null };
        }

        var all = samples[0] with
        {
            Seconds = samples.Max(static sample => sample.Seconds),
            Reads = CallTimes.Of(samples.Select(static sample => sample.Reads)),
            Writes = CallTimes.Of(samples.Select(static sample => sample.Writes)),
            Errors = samples.Sum(static sample => sample.Errors),
            Excess = samples.Sum(static sample => sample.Excess),
            LongestSync = samples.Max(static sample => sample.LongestSync),
            LoadPercent = samples.Max(static sample => sample.LoadPercent),
            MachineLoadPercent = samples.Max(static sample => sample.MachineLoadPercent),
            InFlight = samples.Sum(static sample => sample.InFlight),
            QueuedBytes = samples.Sum(static sample => sample.QueuedBytes),
            MemoryResident = samples.Sum(static sample => sample.MemoryResident),
            MemoryUsed = samples.Sum(static sample => sample.MemoryUsed),
            MemoryBudget = samples.Sum(static sample => sample.MemoryBudget),
            Accounts = null,
            DiskUsed = samples.Sum(static sample => sample.DiskUsed),
            MemoryCache = samples.Sum(static sample => sample.MemoryCache),
            Unwritten = samples.Sum(static sample => sample.Unwritten),
            RecordsOnDisk = samples.Sum(static sample => sample.RecordsOnDisk),
            UsableSpace = samples.Sum(static sample => sample.UsableSpace),
            CacheHits = samples.Sum(static sample => sample.CacheHits),
            CacheMisses = samples.Sum(static sample => sample.CacheMisses),
            DiskFree = samples.Where(static sample => sample.DiskFree > 0).Select(static sample => sample.DiskFree).DefaultIfEmpty(0).Min(),
        };
        return Of(all, samples.Sum(static sample => sample.ServedReads), samples.Sum(static sample => sample.ServedWrites)) with
        {
            Keys = distinctRecords?.Keys,
            Bytes = distinctRecords?.Bytes,
        };
    }

    private static Dictionary<string, double?[]> Series(SamplePart?[] samples)
    {
        var series = Fields.ToDictionary(static field => field.Name, _ => new double?[samples.Length], StringComparer.Ordinal);
        for (var i = 0; i < samples.Length; i++)
        {
            if (samples[i] is { } sample)
            {
                foreach (var (name, valueOf) in Fields)
                {
                    series[name][i] = valueOf(sample);
                }
            }
        }

        return series;
    }

    private static string[] Ids(IReadOnlyList<NodeId> nodes) => [.. nodes.Select(static node => node.ToString())];
}
