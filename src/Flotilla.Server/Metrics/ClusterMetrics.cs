using System.Diagnostics.Metrics;
using Flotilla.Contracts.Http;
using Flotilla.Contracts.Security;
using Flotilla.Node;
using Flotilla.Raft;
using Flotilla.Server.Status;
using Flotilla.Shards.Admission;
using Flotilla.Shards.Drivers.Quotas;

namespace Flotilla.Server.Metrics;

/// <summary>Metrics of the process and its replicas, read at each scrape.</summary>
internal sealed class ClusterMetrics : IDisposable
{
    private static readonly string[] Roles = ["leader", "follower", "candidate", "learner", "removed"];

    private readonly Meter _meter;
    private readonly IGateway _gateway;
    private readonly PrometheusExporter _exporter;
    private readonly long _startedAt = Machine.Current.NowMs;
    private ClusterStatus? _status;
    private long _scrapeOfStatus;

    public ClusterMetrics(object scope, IGateway gateway, string version, Credentials? credentials, PrometheusExporter exporter)
    {
        _gateway = gateway;
        _exporter = exporter;
        _meter = new Meter(new MeterOptions("Flotilla.Process") { Scope = scope });
        AddProcessMetrics(version);
        AddReplicaMetrics();
        AddWatchHistoryMetrics();
        AddTransactionMetrics();
        AddQuotaMetrics();
        AddPlacementMetrics();
        _meter.CreateObservableGauge("flotilla_node_alive", Nodes, null, "1 if the node responds, as far as this process knows.");
        _meter.CreateObservableGauge(
            "flotilla_node_stalled", () => Status.StalledBecause is null ? 0 : 1, null,
            "1 while this node is stalled (makes no progress), and therefore not ready.");
        _meter.CreateObservableGauge(
            "flotilla_shard_replicas_differ", DivergenceOfEach, null,
            "1 while the shard refuses writes because its replicas have diverged.");
        _meter.CreateObservableGauge(
            "flotilla_slots_without_owner", () => Status.SlotsWithoutOwner, null,
            "Slots that no shard owns, as far as this node knows. Their keys can be neither read nor written.");
        _meter.CreateObservableGauge(
            "flotilla_problems", Problems, null,
            "Problems that this process knows of, by level: bad for an outage, and warning for a problem that may cause one.");
        _meter.CreateObservableGauge(
            "flotilla_clock_ahead_seconds", Clocks, "s",
            "Clock skew: how far a node's clock is ahead of the clock of this process; negative if it is behind.");
        _meter.CreateObservableGauge(
            "flotilla_certificate_expires_seconds",
            () => credentials?.Expires is { } end
                ? [new Measurement<double>((end - Machine.Current.GetUtcNow()).TotalSeconds)]
                : Array.Empty<Measurement<double>>(),
            "s", "Time until the certificate of this process expires. Reported only with TLS.");
        _meter.CreateObservableGauge(
            "flotilla_topology_age_seconds", () => Status.AgeMs / 1000.0, "s",
            "Age of the oldest information that this process has about the cluster topology.");
        _meter.CreateObservableGauge(
            "flotilla_upgrade_unfinished",
            Upgrade,
            null,
            "1 while an upgrade is unfinished: some shard has a lower format level than the newest release in the cluster supports.");
        _meter.CreateObservableGauge(
            "flotilla_last_backup_timestamp_seconds", () => LastBackup(static backup => backup.AtMs / 1000), "s",
            "Unix time at which the last backup of the cluster completed; 0 if none is recorded.");
        _meter.CreateObservableGauge(
            "flotilla_last_backup_bytes", () => LastBackup(static backup => backup.Bytes), "By", "Size of the last backup of the cluster.");
    }

    // Most instruments need the status, which is expensive to assemble. So all instruments of one scrape share it.
    private ClusterStatus Status
    {
        get
        {
            if (_exporter.PresentScrape is not { } scrape)
            {
                return _gateway.Status; // Another listener reads the instrument.
            }

            if (_status is null || _scrapeOfStatus != scrape)
            {
                _status = _gateway.Status;
                _scrapeOfStatus = scrape;
            }

            return _status;
        }
    }

    /// <inheritdoc/>
    public void Dispose() => _meter.Dispose();

    private void AddProcessMetrics(string version)
    {
        _meter.CreateObservableGauge(
            "flotilla_build_info",
            () => new Measurement<int>(
                1,
                new KeyValuePair<string, object?>("version", version),
                new KeyValuePair<string, object?>("runtime", Environment.Version)),
            null, "Always 1; the labels give the versions of Flotilla and .NET.");
        _meter.CreateObservableCounter(
            "flotilla_process_cpu_seconds_total",
            () => Machine.Current.CpuTime is var (user, system) ? (user + system).TotalSeconds : 0, "s",
            "CPU time of the process, user and system.");
        _meter.CreateObservableGauge(
            "flotilla_process_resident_memory_bytes", () => Machine.Current.ResidentBytes, "By", "Resident memory (RSS) of the process.");
        _meter.CreateObservableGauge(
            "flotilla_process_uptime_seconds", () => (Machine.Current.NowMs - _startedAt) / 1000.0, "s",
            "Time since this node or router started.");
        _meter.CreateObservableGauge(
            "flotilla_process_gc_heap_bytes", () => GC.GetTotalMemory(forceFullCollection: false), "By", "Managed memory in use.");
        _meter.CreateObservableCounter(
            "flotilla_process_gc_allocated_bytes_total", () => GC.GetTotalAllocatedBytes(), "By",
            "Total managed memory allocated since the process started.");
        _meter.CreateObservableCounter(
            "flotilla_process_gc_pause_seconds_total", () => GC.GetTotalPauseDuration().TotalSeconds, "s",
            "Total time for which garbage collections paused the process.");
        _meter.CreateObservableCounter("flotilla_process_gc_collections_total", Collections, null, "Garbage collections by generation.");
        _meter.CreateObservableGauge(
            "flotilla_process_threadpool_threads", () => Machine.Current.PoolLoad.Threads, null, "Threads in the .NET thread pool.");
        _meter.CreateObservableGauge(
            "flotilla_process_threadpool_queue", () => Machine.Current.PoolLoad.Waiting, null,
            "Work items queued in the .NET thread pool.");
    }

    private void AddReplicaMetrics()
    {
        _meter.CreateObservableGauge(
            "flotilla_shard_role", RoleOfEach, null, "1 for the current role of this node's replica, 0 for the other roles.");
        Gauge("flotilla_shard_term", null, "The replica's current Raft term.", r => (long)r.Term.Value);
        Gauge(
            "flotilla_shard_commit_index", null,
            "Index of the last log entry that the replica knows to be committed.", r => (long)r.CommitIndex.Value);
        Gauge(
            "flotilla_shard_applied_index", null, "Index of the last entry that the replica has applied.", r => (long)r.LastApplied.Value);
        Gauge("flotilla_shard_last_log_index", null, "Index of the last entry in the replica's log.", r => (long)r.LastLogIndex.Value);
        Gauge(
            "flotilla_shard_snapshot_index", null,
            "Index of the last log entry in the replica's checkpoint or snapshot.", r => (long)r.SnapshotIndex.Value);
        Gauge("flotilla_shard_has_leader", null, "1 if the replica knows the shard's leader.", r => r.Leader.IsNone ? 0 : 1);
        Gauge("flotilla_shard_admitted", null, "1 if the replica may vote and acknowledge writes.", r => r.Admitted ? 1 : 0);
        Gauge("flotilla_shard_keys", null, "Records that the replica holds.", r => r.Keys);
        Gauge(
            "flotilla_shard_slots", null, "Slots that the shard owns, as of the last entry that the replica has applied.", r => r.Slots);
        _meter.CreateObservableGauge(
            "flotilla_shard_voters", () => CountVoters(static (_, _) => true), null, "Voting members of the shard.");
        _meter.CreateObservableGauge(
            "flotilla_shard_voters_alive", () => CountVoters(IsAlive), null,
            "Voting members of the shard whose nodes respond to this process.");
        _meter.CreateObservableGauge(
            "flotilla_shard_moves", MovesOfEach, null,
            "Unfinished slot moves out of or into the shards that this node leads, by direction and stage.");
        _meter.CreateObservableGauge(
            "flotilla_memory_used_bytes", () => Memory(static memory => memory.Used), "By",
            "Working memory in use. Excludes the cache, changes that await a checkpoint, garbage and estimated buffers.");
        _meter.CreateObservableGauge(
            "flotilla_memory_account_bytes", MemoryAccounts, "By",
            "Memory that each part of the node may currently use. The parts add up to the node's total memory.");
        _meter.CreateObservableGauge(
            "flotilla_cache_bytes", () => Memory(static memory => memory.Cache), "By", "Memory that caches records from the disk.");
        _meter.CreateObservableCounter(
            "flotilla_cache_hits_total", () => Status.Memory?.Lookups.Hits ?? 0, "{read}",
            "Gets and listing pages that found all their records in memory, in the modes raft, sync and chain.");
        _meter.CreateObservableCounter(
            "flotilla_cache_misses_total", () => Status.Memory?.Lookups.Misses ?? 0, "{read}",
            "Gets and listing pages that waited for the disk, in the modes raft, sync and chain.");
        _meter.CreateObservableGauge(
            "flotilla_checkpoint_lag_bytes", () => Memory(static memory => memory.Unwritten), "By",
            "Memory used by changes that are in the log, but not yet in a checkpoint.");
        _meter.CreateObservableGauge(
            "flotilla_records_disk_bytes", () => Memory(static memory => memory.OnDisk), "By",
            "Size on disk of the files that store the records.");
        _meter.CreateObservableGauge(
            "flotilla_memory_budget_bytes", () => Memory(static memory => memory.Budget), "By",
            "Limit of the node's working memory. At 95 % of this limit, the node refuses new records.");
        Gauge("flotilla_shard_bytes", "By", "Bytes of the keys and values that the replica holds.", r => r.Bytes);
        _meter.CreateObservableGauge(
            "flotilla_requests_waiting", WaitingRequests, null, "Requests that are waiting at this node's replicas, by reason.");
    }

    private void AddWatchHistoryMetrics()
    {
        Gauge("flotilla_watch_history_bytes", "By", "Memory of the events that the replica keeps for watches.", r => r.WatchHistory.Bytes);
        _meter.CreateObservableGauge(
            "flotilla_watch_history_oldest_seconds",
            () => Status.Local.Select(static r => new Measurement<double>(r.WatchHistory.AgeSeconds(), Shard(r))), "s",
            "Age of the oldest event from which every watch can resume; 0 for none. Events from before a restart count from the restart.");
    }

    private void AddPlacementMetrics()
    {
        _meter.CreateObservableGauge(
            "flotilla_shards_under_replicated", () => Measure(static redundancy => redundancy.UnderReplicated), null,
            "Shards with fewer working voters than --replicas. A voter that is down, full or in a crash loop does not count.");
        _meter.CreateObservableGauge(
            "flotilla_shards_without_zone_tolerance", () => Measure(static redundancy => redundancy.WithoutZoneTolerance), null,
            "Shards that the loss of one zone could stop. With fewer than three zones, every shard counts.");
        _meter.CreateObservableGauge(
            "flotilla_zones", () => Measure(static redundancy => redundancy.Zones), null,
            "Zones whose nodes host replicas or are eligible to host them.");

        IEnumerable<Measurement<int>> Measure(Func<Redundancy, int> value) =>
            Status.Redundancy() is { } redundancy ? [new Measurement<int>(value(redundancy))] : [];
    }

    private IEnumerable<Measurement<int>> WaitingRequests()
    {
        var replicas = Status.Local;
        return Enum.GetValues<WaitReason>().Select(reason => new Measurement<int>(
            replicas.Sum(replica => replica.Waiting?[reason] ?? 0),
            new KeyValuePair<string, object?>("reason", reason.ToString().ToLowerInvariant())));
    }

    private void AddTransactionMetrics()
    {
        _meter.CreateObservableCounter(
            "flotilla_transactions_committed_total", () => OfEach(static t => t.Committed), "{transaction}",
            "Cross-shard transactions that the shard decided to commit while this node was its leader.");
        _meter.CreateObservableCounter(
            "flotilla_transaction_conflicts_total", () => OfEach(static t => t.Conflicts), "{attempt}",
            "Transaction attempts that the shard rejected while this node was its leader. They are retried automatically.");
        _meter.CreateObservableGauge(
            "flotilla_transactions_open", () => OfEach(static t => t.Open), null, "Transactions that have keys locked at the replica.");
        _meter.CreateObservableGauge(
            "flotilla_transaction_oldest_seconds", () => OfEach(static t => (t.OldestMs ?? 0) / 1000.0), "s",
            "Age of the oldest transaction that has keys locked at the replica; 0 for none.");
        _meter.CreateObservableGauge(
            "flotilla_transaction_awaited_shard", () => OfEach(static t => t.WaitsFor ?? 0), null,
            "Number of the shard that decides the outcome of the replica's oldest open transaction; 0 for none.");

        IEnumerable<Measurement<double>> OfEach(Func<TransactionsDocument, double> value) =>
            Status.Local.Select(r => new Measurement<double>(r.Transactions is { } seen ? value(seen.Now) : 0, Shard(r)));
    }

    private void AddQuotaMetrics()
    {
        _meter.CreateObservableGauge(
            "flotilla_quota_used_bytes", () => OfEach(static quota => quota.Use?.Bytes), "By",
            "Size of the keys and values that count toward a quota, in each shard that this node leads.");
        _meter.CreateObservableGauge(
            "flotilla_quota_limit_bytes", () => OfEach(static quota => quota.LimitBytes), "By",
            "The shard's share of the quota. For a quota that evicts records, the limit is lower if the disks are too small.");
        _meter.CreateObservableCounter(
            "flotilla_quota_refused_total", () => OfEach(static quota => quota.Refused), "{write}",
            "Writes that this node has refused in the shard because the quota was full.");
        _meter.CreateObservableCounter(
            "flotilla_quota_evicted_total", () => OfEach(static quota => quota.Evicted), "{record}",
            "Records that the quota has evicted from the shard.");

        IEnumerable<Measurement<long>> OfEach(Func<QuotaUse, long?> value) =>
            from replica in Status.Local
            where replica.Role == Role.Leader
            from quota in replica.Quotas
            where value(quota) is not null
            select new Measurement<long>(
                value(quota)!.Value, Shard(replica), new KeyValuePair<string, object?>("prefix", quota.Quota.Prefix),
                new KeyValuePair<string, object?>("policy", quota.Quota.Evicts ? "evict" : "refuse"));
    }

    private IEnumerable<Measurement<long>> Memory(Func<MemoryStatus, long> value) =>
        Status.Memory is { } memory ? [new(value(memory))] : [];

    private IEnumerable<Measurement<long>> MemoryAccounts()
    {
        return Status.Memory?.Accounts is var (program, rocksDb, heap, cache, free)
            ? [Of("program", program), Of("rocksdb", rocksDb), Of("heap", heap), Of("cache", cache), Of("free", free)]
            : [];

        static Measurement<long> Of(string account, long bytes) => new(bytes, new KeyValuePair<string, object?>("account", account));
    }

    private IEnumerable<Measurement<long>> LastBackup(Func<LastBackupDocument, long?> value) =>
        Status.LastBackup is { } backup ? [new(value(backup) ?? 0)] : [];

    private IEnumerable<Measurement<int>> Upgrade() => Status.Upgrade is { } upgrade ? [new(upgrade.IsFinished ? 0 : 1)] : [];

    private IEnumerable<Measurement<int>> CountVoters(Func<ClusterStatus, NodeId, bool> isCounted)
    {
        var status = Status;

        // No replica can report a shard whose voters are all down, so the other processes do.
        var shardsWithoutLiveVoter = status.Shards
            .Where(shard => shard.State == "active" && !shard.Voters.Any(voter => IsAlive(status, voter)));
        return status.Local.Select(static replica => (replica.Shard, replica.Voters))
            .UnionBy(shardsWithoutLiveVoter.Select(static shard => (shard.Shard, shard.Voters)), static entry => entry.Shard)
            .Select(entry => new Measurement<int>(
                entry.Voters.Count(voter => isCounted(status, voter)), new KeyValuePair<string, object?>("shard", entry.Shard.Value)));
    }

    private static bool IsAlive(ClusterStatus status, NodeId node) => status.Nodes.Any(known => known.Node == node && known.Alive);

    // Adds a gauge with one value for each replica of this node.
    private void Gauge(string name, string? unit, string description, Func<ReplicaStatus, long> value) =>
        _meter.CreateObservableGauge(
            name, () => Status.Local.Select(r => new Measurement<long>(value(r), Shard(r))), unit, description);

    private IEnumerable<Measurement<int>> RoleOfEach()
    {
        foreach (var replica in Status.Local)
        {
            var name = ClusterDocuments.RoleName(replica);
            foreach (var role in Roles)
            {
                yield return new Measurement<int>(role == name ? 1 : 0, Shard(replica), new KeyValuePair<string, object?>("role", role));
            }
        }
    }

    // Every stage is reported, also with 0 moves, so that a graph shows when a stage ends. Only leaders know their moves.
    private IEnumerable<Measurement<int>> MovesOfEach()
    {
        foreach (var replica in Status.Local)
        {
            if (replica.Moves is not { } moves)
            {
                continue;
            }

            foreach (var isIncoming in (bool[])[false, true])
            {
                foreach (var stage in MoveSummary.Stages)
                {
                    var count = moves.Count(m => m.IsIncoming == isIncoming && string.Equals(m.Stage, stage, StringComparison.Ordinal));
                    yield return new Measurement<int>(
                        count, Shard(replica),
                        new KeyValuePair<string, object?>("direction", isIncoming ? "in" : "out"),
                        new KeyValuePair<string, object?>("stage", stage));
                }
            }
        }
    }

    private IEnumerable<Measurement<int>> DivergenceOfEach() =>
        Status.Local.Select(static replica => new Measurement<int>(replica.ReportsDivergence ? 1 : 0, Shard(replica)));

    private IEnumerable<Measurement<int>> Nodes() => Status.Nodes
        .Select(node => new Measurement<int>(node.Alive ? 1 : 0, new KeyValuePair<string, object?>("node", node.Node)));

    private IEnumerable<Measurement<int>> Problems()
    {
        var problems = ClusterDocuments.Problems(Status);
        return new[] { StatusProblem.Bad, StatusProblem.Warning }.Select(level => new Measurement<int>(
            problems.Count(problem => problem.Level == level), new KeyValuePair<string, object?>("level", level)));
    }

    private IEnumerable<Measurement<double>> Clocks() =>
        from node in Status.Nodes
        where node.ClockAheadMs is not null
        select new Measurement<double>(node.ClockAheadMs!.Value / 1000.0, new KeyValuePair<string, object?>("node", node.Node));

    private static IEnumerable<Measurement<long>> Collections() =>
        Enumerable.Range(0, GC.MaxGeneration + 1)
            .Select(g => new Measurement<long>(GC.CollectionCount(g), new KeyValuePair<string, object?>("generation", g)));

    private static KeyValuePair<string, object?> Shard(ReplicaStatus replica) => new("shard", replica.Shard.Value);
}
