using System.Collections.Concurrent;
using Flotilla.Contracts.Http;
using Flotilla.Contracts.Security;
using Flotilla.Node.Gateways;
using Flotilla.Node.Operations.Leading;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Node.Replicas.Pacing;
using Flotilla.Raft;
using Flotilla.Raft.Quorum;
using Flotilla.Topology;
using Flotilla.Wire.Peers.Reports;

namespace Flotilla.Node.Operations.Meters;

/// <summary>The data that <see cref="NodeMeters"/> reads once a second.</summary>
/// <param name="Status">The cluster as this process knows it.</param>
/// <param name="Replicas">The replicas here; none for a router.</param>
/// <param name="Calls">The requests of its clients.</param>
/// <param name="InFlight">The number of requests without an answer.</param>
/// <param name="QueuedBytes">Bytes that wait for other nodes.</param>
/// <param name="Disk">The bytes of the data directory, and the free bytes.</param>
internal sealed record MeterSources(
    Func<ClusterStatus> Status, Func<IReadOnlyCollection<HostedReplica>> Replicas, CallMeter Calls, Func<int> InFlight,
    Func<long> QueuedBytes, Func<(long Used, long Free)> Disk)
{
    /// <summary>Returns the longest sync since the last sample, in microseconds.</summary>
    public Func<long> LongestSync { get; init; } = static () => 0;

    /// <summary>The loops of the replicas; none for a router.</summary>
    public IReadOnlyList<ShardLoop> Loops { get; init; } = [];

    /// <summary>Returns how long all requests so far have waited at the replicas here.</summary>
    public Func<Latencies> Waited { get; init; } = static () => default;

    /// <summary>The process's certificate and trusted CAs; null for no TLS.</summary>
    public Credentials? Credentials { get; init; }

    /// <summary>What happened to the replicas since the last sample. The meters drain this queue.</summary>
    public ConcurrentQueue<Incident> Incidents { get; init; } = new();
}

/// <summary>
/// Samples this node once a second, and keeps the last hour for reports (<see cref="NodeReport"/>). It needs a few hundred
/// kilobytes, whatever the load. Any thread may ask for a report.
/// </summary>
/// <param name="sources">The data.</param>
internal sealed class NodeMeters(MeterSources sources) : PeriodicTask("the measurements for the console")
{
    private const int MaxIncidents = 1000;
    private const int SampleAfterSecondMs = 5;

    private readonly Lock _gate = new();
    private readonly ShardHistory _history = new();
    private readonly LoadMeter _load = new(sources.Loops);
    private readonly StrainMonitor _strain = new();
    private readonly List<NodeSample> _unmergedSamples = [];
    private readonly Queue<NodeSample> _past = [];
    private readonly Queue<Incident> _incidents = [];
    private Dictionary<HostedReplica, (long Reads, long Writes)> _answeredTotals = [];
    private NodeSample? _latest;
    private (long Hits, long Misses) _cacheLookups;
    private (long Busy, long All) _cpuTicks;
    private Latencies _waitedTotal;
    private volatile StatusProblem[] _strains = [];
    private IReadOnlyList<ReplicaSample> _replicas = [];
    private IReadOnlyList<StatusProblem> _problems = [];
    private IReadOnlyList<NodeId> _silent = [];

    /// <summary>The warnings of <see cref="StrainMonitor"/>.</summary>
    public IEnumerable<StatusProblem> Problems => _strains;

    /// <summary>Returns the report with the history since a time, in seconds since 1970; null during the first second.</summary>
    public NodeReport? Since(long from)
    {
        TakeIncidents();
        lock (_gate)
        {
            return _latest is null ? null : new NodeReport(
                _latest,
                [.. _past.Where(sample => sample.Time + sample.Seconds > from)],
                _replicas,
                [.. _incidents.Where(incident => incident.TimeMs / 1000 >= from)])
            {
                Problems = _problems,
                Silent = _silent,
                CertificateExpiresMs = sources.Credentials?.Expires?.ToUnixTimeMilliseconds() ?? 0,
            };
        }
    }

    /// <summary>Counts a request that a listener has refused because there are too many.</summary>
    public void Refuse() => sources.Calls.Refuse();

    /// <summary>Stores an incident.</summary>
    public void Tell(Incident incident)
    {
        lock (_gate)
        {
            _incidents.Enqueue(incident);
            var oldestKeptMs = incident.TimeMs - (NodeReport.MemorySeconds * 1000L);
            while (_incidents.Count > MaxIncidents || _incidents.Peek().TimeMs < oldestKeptMs)
            {
                _incidents.Dequeue();
            }
        }
    }

    /// <inheritdoc/>
    protected override bool IsVital => false;

    /// <inheritdoc/>
    protected override ValueTask<TimeSpan?> TickAsync(CancellationToken stop)
    {
        TakeIncidents();
        var nowMs = NodeClock.Read().WallMs;
        var status = sources.Status();
        foreach (var incident in _history.Observe(status, nowMs))
        {
            Tell(incident);
        }

        RecordWritePauses(nowMs);
        var replicas = SampleReplicas();
        var endedSecond = (nowMs / 1000) - 1;
        var sample = Sample(status, endedSecond, replicas);
        WatchStrain(status, sample);
        lock (_gate)
        {
            _latest = sample;
            _replicas = replicas;
            _problems = status.Problems ?? [];
            _silent = [.. status.Silent];
            AddToHistory(sample);
        }

        // Sample just after each full second, so that the samples of all nodes cover about the same seconds. Timers may fire early.
        var untilNextSecondMs = 1000 - (NodeClock.Read().WallMs % 1000);
        return new(TimeSpan.FromMilliseconds(untilNextSecondMs + SampleAfterSecondMs + Wheel.EarlyMs));
    }

    private void RecordWritePauses(long nowMs)
    {
        foreach (var hosted in sources.Replicas())
        {
            if (hosted.TakeRefused() is { } refused)
            {
                var shard = hosted.Genesis.Shard;
                Tell(new Incident(nowMs, IncidentKind.Pause, $"Shard {shard} refused writes, because {refused.By} did not answer.")
                {
                    Shard = shard,
                    Node = refused.By,
                    PauseMs = (long)Math.Round(refused.Ms),
                });
            }
        }
    }

    // The history keeps one merged sample for every few seconds, and drops the samples that are older than an hour. Call it under the lock.
    private void AddToHistory(NodeSample sample)
    {
        _unmergedSamples.Add(sample);
        var endsInterval = (sample.Time + 1) % NodeSample.PastSeconds == 0;
        if (endsInterval || _unmergedSamples.Count >= NodeSample.PastSeconds)
        {
            _past.Enqueue(NodeSample.Of(_unmergedSamples));
            _unmergedSamples.Clear();
            while (_past.Count > NodeReport.MemorySeconds / NodeSample.PastSeconds)
            {
                _past.Dequeue();
            }
        }
    }

    private void TakeIncidents()
    {
        while (sources.Incidents.TryDequeue(out var incident))
        {
            Tell(incident);
        }
    }

    private void WatchStrain(ClusterStatus status, NodeSample sample)
    {
        var waited = sources.Waited();
        _strain.Add(sample, waited.Since(_waitedTotal));
        _waitedTotal = waited;
        _strains = _strain.ProblemsOf(new(status.Node, status.IsRouter));
    }

    private int MachineLoadPercent()
    {
        var before = _cpuTicks;
        _cpuTicks = Machine.Current.CpuTicks;
        var all = _cpuTicks.All - before.All;
        return all <= 0 ? 0 : (int)Math.Clamp(100 * (_cpuTicks.Busy - before.Busy) / all, 0, 100);
    }

    private ReplicaSample[] SampleReplicas()
    {
        var before = _answeredTotals;
        _answeredTotals = sources.Replicas().ToDictionary(static hosted => hosted, static hosted => hosted.Calls.Answered);
        return
        [
            .. from pair in _answeredTotals
               let hosted = pair.Key
               orderby hosted.Genesis.Shard
               select Sample(hosted.Status, pair.Value, before.GetValueOrDefault(hosted)) with { ExpiringKeys = hosted.Counts.Expiring },
        ];
    }

    private NodeSample Sample(ClusterStatus status, long time, ReplicaSample[] replicas)
    {
        var (reads, writes, errors, refused, late) = sources.Calls.Take();
        var inFlight = sources.InFlight();
        var before = _cacheLookups;
        _cacheLookups = status.Memory?.Lookups ?? default;
        return new NodeSample(time, 1)
        {
            Reads = reads,
            Writes = writes,
            ServedReads = replicas.Sum(static replica => replica.Reads),
            ServedWrites = replicas.Sum(static replica => replica.Writes),
            Errors = errors,
            Excess = refused + (AllShardsServe(status) ? late + inFlight : 0),
            LongestSync = sources.LongestSync(),
            LoadPercent = _load.Take(NodeClock.Now) is { } share ? (int)Math.Round(100 * share) : _latest?.LoadPercent ?? 0,
            MachineLoadPercent = MachineLoadPercent(),
            InFlight = inFlight,
            QueuedBytes = sources.QueuedBytes(),
            Keys = replicas.Sum(static replica => replica.Keys),
            Bytes = replicas.Sum(static replica => replica.Bytes),
            MemoryResident = Machine.Current.ResidentBytes,
            MemoryUsed = status.Memory?.AllData ?? 0,
            Accounts = status.Memory?.Accounts,
            MemoryBudget = status.Memory?.Budget ?? 0,
            DiskUsed = sources.Disk().Used,
            DiskFree = sources.Disk().Free,
            MemoryCache = status.Memory?.Cache ?? 0,
            Unwritten = status.Memory?.Unwritten ?? 0,
            RecordsOnDisk = status.Memory?.OnDisk ?? 0,
            UsableSpace = status.Memory is { } memory ? Math.Max(1, memory.UsableSpace) : 0,
            CacheHits = Math.Max(0, _cacheLookups.Hits - before.Hits),
            CacheMisses = Math.Max(0, _cacheLookups.Misses - before.Misses),
        };
    }

    /// <summary>
    /// Whether every shard has a live leader, if it needs one, and a live majority. Only then do waiting requests indicate overload.
    /// </summary>
    private static bool AllShardsServe(ClusterStatus status)
    {
        var alive = status.Nodes.Where(static node => node.Alive).Select(static node => node.Node).ToHashSet();
        return status.Shards.All(shard => shard.State == "retired" || Serves(shard));

        bool Serves(ShardStatus shard)
        {
            var isLeaderless = shard.IsOpen;
            var hasMajority = shard.Voters.Count(alive.Contains) >= Majority.Of(shard.Voters.Count);
            return hasMajority && (isLeaderless || alive.Contains(shard.Leader));
        }
    }

    private static ReplicaSample Sample(ReplicaStatus replica, (long Reads, long Writes) answered, (long Reads, long Writes) before) => new(
        replica.Shard, replica.Role, replica.Standing == Standing.Removed)
    {
        Term = replica.Term,
        Commit = replica.CommitIndex,
        Applied = replica.LastApplied,
        LastLog = replica.LastLogIndex,
        Snapshot = replica.SnapshotIndex,
        Keys = replica.Keys + (replica.Epoch?.Keys ?? 0),
        DatabaseKeys = replica.DatabaseKeys,
        Transactions = replica.Transactions?.Now,
        Databases = replica.Databases,
        Bytes = replica.Bytes + (replica.Epoch?.Bytes ?? 0),
        Reads = answered.Reads - before.Reads,
        Writes = answered.Writes - before.Writes,
    };
}
