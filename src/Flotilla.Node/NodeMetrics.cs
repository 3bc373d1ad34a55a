using System.Diagnostics.Metrics;
using Flotilla.Shards.Requests;
using Flotilla.Wire.Peers;

namespace Flotilla.Node;

/// <summary>Metrics of a node: meter <c>Flotilla.Node</c>, in base units. One process is one node, so no tag names it.</summary>
internal static class NodeMetrics
{
    private static readonly Meter Meter = new("Flotilla.Node");
    private static readonly List<Counter<long>> WithoutLabels = [];

    /// <summary>Inputs that a shard loop took at once.</summary>
    public static readonly Histogram<int> LoopBatch = Meter.CreateHistogram<int>(
        "flotilla_loop_batch_inputs", "{input}", "Inputs that a shard loop took at once.",
        advice: new InstrumentAdvice<int> { HistogramBucketBoundaries = [1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 1024, 4096] });

    private static volatile int _loopLagMs;

    /// <summary>How late this process reacts.</summary>
    public static readonly ObservableGauge<double> LoopLagSeconds = Meter.CreateObservableGauge(
        "flotilla_lateness_seconds",
        static () => _loopLagMs / 1000.0,
        "s",
        "How late this node reacts because the machine is overloaded; 0 while it reacts in time. Election timeouts grow with it.");

    /// <summary>Seconds that writing and syncing one batch of the write-ahead log took.</summary>
    public static readonly Histogram<double> SyncSeconds = Meter.CreateHistogram<double>(
        "flotilla_wal_sync_seconds", "s", "Time to write and sync one batch of the write-ahead log.",
        advice: new InstrumentAdvice<double>
        {
            HistogramBucketBoundaries = [0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.5, 1],
        });

    private static double _longestSync;

    /// <summary>The longest of them since the start.</summary>
    public static readonly ObservableGauge<double> LongestSyncSeconds = Meter.CreateObservableGauge(
        "flotilla_wal_longest_sync_seconds",
        static () => Volatile.Read(ref _longestSync),
        "s",
        "Longest time to write and sync one batch of the write-ahead log since the start.");

    // Null for a process without a log.
    private static volatile DiskSpace? _disk;

    /// <summary>Free space on the log's disk.</summary>
    public static readonly ObservableGauge<long> DiskFreeBytes = Meter.CreateObservableGauge(
        "flotilla_disk_free_bytes", static () => OfDisk(static disk => disk.FreeBytes), "By", "Free space where the write-ahead log lies.");

    /// <summary>With less free space than this, the node accepts no new writes.</summary>
    public static readonly ObservableGauge<long> DiskReserveBytes = Meter.CreateObservableGauge(
        "flotilla_disk_reserve_bytes",
        static () => OfDisk(static disk => disk.ReserveBytes),
        "By",
        "Below so much free space the node takes no new writes.");

    /// <summary>1 while the node accepts no new writes because its disk is nearly full.</summary>
    public static readonly ObservableGauge<long> DiskLow = Meter.CreateObservableGauge(
        "flotilla_disk_low",
        static () => OfDisk(static disk => disk.IsLow ? 1 : 0),
        null,
        "1 while the node takes no new writes, since its disk is nearly full or a quota is used up.");

    /// <summary>Seconds that writing one snapshot took.</summary>
    public static readonly Histogram<double> SnapshotSeconds = Meter.CreateHistogram<double>(
        "flotilla_snapshot_write_seconds", "s", "Time to write one shard's snapshot to its file.",
        advice: new InstrumentAdvice<double> { HistogramBucketBoundaries = [0.01, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30] });

    /// <summary>Seconds that one commit of checkpoints took.</summary>
    public static readonly Histogram<double> CheckpointSeconds = Meter.CreateHistogram<double>(
        "flotilla_checkpoint_seconds", "s", "Time to write the changed records to the disk, with the wait for merges of its files.",
        advice: new InstrumentAdvice<double> { HistogramBucketBoundaries = [0.01, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30] });

    /// <summary>Reads of records and ranges from the disk.</summary>
    public static readonly Counter<long> RecordReads = Counter(
        "flotilla_record_reads_total", "{read}", "Reads of a record or a range from the disk, also for writes, expiry and moves.");

    /// <summary>Bytes written to the write-ahead log.</summary>
    public static readonly Counter<long> WalBytes = Counter(
        "flotilla_wal_appended_bytes_total", "By", "Bytes written to the write-ahead log.");

    /// <summary>Times that a replica of this node became leader.</summary>
    public static readonly Counter<long> LeaderElections = Counter(
        "flotilla_elections_won_total", "{election}", "Times that a replica of this node became leader.");

    /// <summary>Replicas of this node whose groups are quiet.</summary>
    public static readonly UpDownCounter<long> QuietReplicas = Meter.CreateUpDownCounter<long>(
        "flotilla_quiet_replicas",
        "{replica}",
        "Replicas of this node whose groups have nothing to do: heartbeats of nodes stand in for theirs.");

    /// <summary>Calls forwarded to another node.</summary>
    public static readonly Counter<long> Forwarded = Counter(
        "flotilla_forwarded_calls_total", "{call}", "Calls forwarded to another node.");

    /// <summary>Calls by kind and outcome.</summary>
    public static readonly Counter<long> Calls = Meter.CreateCounter<long>(
        "flotilla_calls_total", "{call}", "Calls of the gateway by kind and outcome.");

    /// <summary>Retries of writes that got no answer, under the same name.</summary>
    public static readonly Counter<long> WriteRetries = Counter(
        "flotilla_write_retries_total",
        "{attempt}",
        "Attempts of writes that ended without an answer and were made again, to take effect once.");

    /// <summary>Sessions that this process's gateway opened.</summary>
    public static readonly Counter<long> SessionsOpened = Counter(
        "flotilla_sessions_opened_total", "{session}", "Sessions that the gateway of this process opened.");

    /// <summary>Open watches.</summary>
    public static readonly UpDownCounter<long> Watches = Meter.CreateUpDownCounter<long>(
        "flotilla_watches", "{watch}", "Watches that stand at this process.");

    /// <summary>Events delivered to watches.</summary>
    public static readonly Counter<long> WatchEvents = Counter(
        "flotilla_watch_events_total", "{event}", "Events handed to those who watch at this process.");

    /// <summary>Watches that ended because their readers were too slow.</summary>
    public static readonly Counter<long> WatchesCut = Counter(
        "flotilla_watches_cut_total", "{watch}", "Watches cut off since their readers fell behind what the shards keep.");

    /// <summary>Bytes that wait to be sent to peers.</summary>
    public static readonly UpDownCounter<long> PeerQueueBytes = Meter.CreateUpDownCounter<long>(
        "flotilla_peer_queue_bytes", "By", "Bytes that wait to be sent to peers.");

    /// <summary>
    /// Raft and register messages that were dropped because a peer's queue or a loop's inbox was full. They are sent again.
    /// </summary>
    public static readonly Counter<long> MessagesDropped = Counter(
        "flotilla_raft_messages_dropped_total", "{message}", "Messages of Raft and of registers dropped because a queue was full.");

    /// <summary>Bytes of gossip sent.</summary>
    public static readonly Counter<long> GossipBytes = Counter(
        "flotilla_gossip_sent_bytes_total", "By", "Bytes of gossip sent to other processes.");

    /// <summary>Bytes sent to other shards to move slots.</summary>
    public static readonly Counter<long> MoveBytes = Counter(
        "flotilla_handoff_sent_bytes_total", "By", "Bytes sent to other nodes to move slots from shard to shard.");

    /// <summary>Messages about moves that this node relayed between two leaders.</summary>
    public static readonly Counter<long> MovesPassedOn = Counter(
        "flotilla_handoff_passed_on_total",
        "{message}",
        "Messages about moves of slots that this node passed on between two leaders which do not reach each other.");

    /// <summary>Records staged at shards that this node leads.</summary>
    public static readonly Counter<long> MovedRecords = Counter(
        "flotilla_moved_records_total", "{record}", "Records that moves brought to shards which this node leads.");

    /// <summary>What the pace of bulk work was paid.</summary>
    public static readonly Counter<long> BulkBytes = Counter(
        "flotilla_bulk_work_bytes_total", "By", "The work for snapshots, moves and backups, weighted by its cost. Its rate is the pace.");

    /// <summary>Read indexes that leaders here have given by a lease.</summary>
    public static readonly Counter<long> LeaseReads = Counter(
        "flotilla_lease_reads_total",
        "{read}",
        "Reads that this node confirmed by a lease, without asking other nodes. Reads of a shard that arrive together count once.");

    /// <summary>Bytes of records and sessions that shards led here have sent to other shards.</summary>
    public static readonly Counter<long> MovedBytes = Counter(
        "flotilla_moved_bytes_total",
        "By",
        "Bytes of records and sessions that shards which this node leads sent to other shards, repetitions among them.");

    /// <summary>Finished moves whose source is led here.</summary>
    public static readonly Counter<long> MovesEnded = Meter.CreateCounter<long>(
        "flotilla_moves_ended_total",
        "{move}",
        "Moves from shards which this node leads, by how they ended: done, cancelled before the slots were frozen, or aborted afterwards.");

    /// <summary>How long the slots of a move were frozen, measured by the source's leader.</summary>
    public static readonly Histogram<double> MoveFrozenSeconds = Meter.CreateHistogram<double>(
        "flotilla_move_frozen_seconds", "s", "For how long nobody served the slots of one move.",
        advice: new InstrumentAdvice<double>
        {
            HistogramBucketBoundaries = [0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5],
        });

    /// <summary>Gossip messages that could not be read.</summary>
    public static readonly Counter<long> GossipRefused = Counter(
        "flotilla_gossip_refused_total", "{message}", "Messages of gossip that could not be read and were dropped.");

    /// <summary>How a move can end.</summary>
    public static readonly string[] MoveOutcomes = ["done", "cancelled", "aborted"];

    private static readonly KeyValuePair<string, object?>[] KindTags =
        [default, new("kind", "write"), new("kind", "get"), new("kind", "scan")];

    private static readonly KeyValuePair<string, object?>[] OutcomeTags =
        [.. Enum.GetValues<ResultCode>().Select(code => new KeyValuePair<string, object?>("outcome", LabelOf(code)))];

    // Users' dashboards and alerts select these label values, so a value stays when its code is renamed.
    private static string LabelOf(ResultCode code) => code == ResultCode.NoSpace ? "NoRoom" : code.ToString();

    /// <summary>Records how long a sync took. Only the thread that writes the log calls it.</summary>
    public static void Synced(TimeSpan took)
    {
        SyncSeconds.Record(took.TotalSeconds);
        Volatile.Write(ref _longestSync, Math.Max(_longestSync, took.TotalSeconds));
    }

    /// <summary>Sets <see cref="LoopLagSeconds"/>.</summary>
    public static void IsLate(int ms) => _loopLagMs = ms;

    /// <summary>Records how much space the disk has. Only <see cref="Replicas.Disk.DiskMonitor"/> calls it.</summary>
    public static void SawDisk(long freeBytes, long reserveBytes, bool isLow) => _disk = new DiskSpace(freeBytes, reserveBytes, isLow);

    /// <summary>
    /// Shows each counter as 0 for all its labels, until it counts: <c>increase()</c> of Prometheus misses the first event of a
    /// series that begins with it.
    /// </summary>
    public static void ShowCounters()
    {
        WithoutLabels.ForEach(static counter => counter.Add(0));
        foreach (var outcome in OutcomeTags)
        {
            foreach (var kind in KindTags.AsSpan(1))
            {
                Calls.Add(0, kind, outcome);
            }
        }

        foreach (var outcome in MoveOutcomes)
        {
            MovesEnded.Add(0, new KeyValuePair<string, object?>("outcome", outcome));
        }
    }

    /// <summary>Counts one move that ended, by one of the <see cref="MoveOutcomes"/>.</summary>
    public static void MoveEnded(string outcome) => MovesEnded.Add(1, new KeyValuePair<string, object?>("outcome", outcome));

    /// <summary>Counts one call of the gateway.</summary>
    public static void Count(CallKind kind, ResultCode code, int calls) => Calls.Add(calls, KindTags[(int)kind], OutcomeTags[(int)code]);

    private static Counter<long> Counter(string name, string unit, string help)
    {
        var counter = Meter.CreateCounter<long>(name, unit, help);
        WithoutLabels.Add(counter);
        return counter;
    }

    private static IEnumerable<Measurement<long>> OfDisk(Func<DiskSpace, long> value) => _disk is { } disk ? [new(value(disk))] : [];

    private sealed record DiskSpace(long FreeBytes, long ReserveBytes, bool IsLow);
}
