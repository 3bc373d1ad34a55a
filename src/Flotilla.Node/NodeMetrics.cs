using System.Diagnostics.Metrics;
using Flotilla.Shards.Requests;
using Flotilla.Wire.Peers;

namespace Flotilla.Node;

/// <summary>Metrics of a node: meter <c>Flotilla.Node</c>, in base units. One process is one node, so no tag names it.</summary>
internal static class NodeMetrics
{
    private static readonly Meter Meter = new("Flotilla.Node");
    private static readonly List<Counter<long>> CountersWithoutLabels = [];

    /// <summary>Inputs that a shard loop took at once.</summary>
    public static readonly Histogram<int> LoopBatch = Meter.CreateHistogram<int>(
        "flotilla_loop_batch_inputs", "{input}", "Number of inputs that a shard's event loop processed in one batch.",
        advice: new InstrumentAdvice<int> { HistogramBucketBoundaries = [1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 1024, 4096] });

    private static volatile int _loopLagMs;

    /// <summary>The event loop lag of this process.</summary>
    public static readonly ObservableGauge<double> LoopLagSeconds = Meter.CreateObservableGauge(
        "flotilla_lateness_seconds",
        static () => _loopLagMs / 1000.0,
        "s",
        "Event loop lag caused by an overloaded machine; 0 if there is none. Election timeouts grow with the lag.");

    /// <summary>Seconds that writing and syncing one batch of the write-ahead log took.</summary>
    public static readonly Histogram<double> SyncSeconds = Meter.CreateHistogram<double>(
        "flotilla_wal_sync_seconds", "s", "Time to write and sync one batch of the write-ahead log.",
        advice: new InstrumentAdvice<double>
        {
            HistogramBucketBoundaries = [0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.5, 1],
        });

    private static double _longestSync;

    /// <summary>The longest write and sync of a batch of the write-ahead log since the process started.</summary>
    public static readonly ObservableGauge<double> LongestSyncSeconds = Meter.CreateObservableGauge(
        "flotilla_wal_longest_sync_seconds",
        static () => Volatile.Read(ref _longestSync),
        "s",
        "Longest time to write and sync one batch of the write-ahead log since the node started.");

    // Null for a process without a log.
    private static volatile DiskSpace? _disk;

    /// <summary>Free space on the log's disk.</summary>
    public static readonly ObservableGauge<long> DiskFreeBytes = Meter.CreateObservableGauge(
        "flotilla_disk_free_bytes", static () => OfDisk(static disk => disk.FreeBytes), "By", "Free space on the write-ahead log's disk.");

    /// <summary>With less free space than this, the node accepts no new writes.</summary>
    public static readonly ObservableGauge<long> DiskReserveBytes = Meter.CreateObservableGauge(
        "flotilla_disk_reserve_bytes",
        static () => OfDisk(static disk => disk.ReserveBytes),
        "By",
        "The disk reserve. With less free space than this, the node refuses new writes.");

    /// <summary>1 while the node accepts no new writes because its disk is nearly full.</summary>
    public static readonly ObservableGauge<long> DiskLow = Meter.CreateObservableGauge(
        "flotilla_disk_low",
        static () => OfDisk(static disk => disk.IsLow ? 1 : 0),
        null,
        "1 while the node refuses new writes because its disk is nearly full or a file system quota is used up.");

    /// <summary>Seconds that one commit of checkpoints took.</summary>
    public static readonly Histogram<double> CheckpointSeconds = Meter.CreateHistogram<double>(
        "flotilla_checkpoint_seconds", "s", "Time to write a checkpoint to disk, including any wait for compaction.",
        advice: new InstrumentAdvice<double> { HistogramBucketBoundaries = [0.01, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30] });

    /// <summary>Reads of records and ranges from the disk.</summary>
    public static readonly Counter<long> RecordReads = Counter(
        "flotilla_record_reads_total", "{read}", "Disk reads of a record or range, including those for writes, expiry and slot moves.");

    /// <summary>Bytes written to the write-ahead log.</summary>
    public static readonly Counter<long> WalBytes = Counter(
        "flotilla_wal_appended_bytes_total", "By", "Bytes written to the write-ahead log.");

    /// <summary>Times that a replica of this node became leader.</summary>
    public static readonly Counter<long> LeaderElections = Counter(
        "flotilla_elections_won_total", "{election}", "Leader elections won by replicas on this node.");

    /// <summary>Replicas of this node whose groups are quiet.</summary>
    public static readonly UpDownCounter<long> QuietReplicas = Meter.CreateUpDownCounter<long>(
        "flotilla_quiet_replicas",
        "{replica}",
        "Replicas on this node whose shards are idle. They rely on heartbeats between nodes instead of sending their own.");

    /// <summary>Calls forwarded to another node.</summary>
    public static readonly Counter<long> Forwarded = Counter(
        "flotilla_forwarded_calls_total", "{call}", "Requests forwarded to another node.");

    /// <summary>Calls by kind and outcome.</summary>
    public static readonly Counter<long> Calls = Meter.CreateCounter<long>(
        "flotilla_calls_total", "{call}", "Reads, writes and scans that this process handled, by kind and outcome.");

    /// <summary>Retries of writes that got no response. A retry keeps the identity of the original write.</summary>
    public static readonly Counter<long> WriteRetries = Counter(
        "flotilla_write_retries_total",
        "{attempt}",
        "Internal retries of writes that got no response. A retried write takes effect only once.");

    /// <summary>Sessions that this process's gateway opened.</summary>
    public static readonly Counter<long> SessionsOpened = Counter(
        "flotilla_sessions_opened_total", "{session}", "Sessions that this process opened with shards to deduplicate retried writes.");

    /// <summary>Open watches.</summary>
    public static readonly UpDownCounter<long> Watches = Meter.CreateUpDownCounter<long>(
        "flotilla_watches", "{watch}", "Watches that are open on this process.");

    /// <summary>Watches that read by themselves.</summary>
    public static readonly UpDownCounter<long> WatchesCatchingUp = Meter.CreateUpDownCounter<long>(
        "flotilla_watches_catching_up", "{watch}", "Watches that are behind, and read their events from the history of the shards.");

    /// <summary>Events delivered to watches.</summary>
    public static readonly Counter<long> WatchEvents = Counter(
        "flotilla_watch_events_total", "{event}", "Events that this process delivered to watches.");

    /// <summary>Watches that ended because their readers were too slow.</summary>
    public static readonly Counter<long> WatchesCut = Counter(
        "flotilla_watches_cut_total", "{watch}", "Watches closed because the client fell behind the retained event history.");

    /// <summary>Bytes that wait to be sent to peers.</summary>
    public static readonly UpDownCounter<long> PeerQueueBytes = Meter.CreateUpDownCounter<long>(
        "flotilla_peer_queue_bytes", "By", "Bytes queued for sending to other nodes.");

    /// <summary>
    /// Raft and register messages that were dropped because a peer's queue or a loop's inbox was full. They are sent again.
    /// </summary>
    public static readonly Counter<long> MessagesDropped = Counter(
        "flotilla_raft_messages_dropped_total", "{message}", "Replication messages (in any mode) dropped because a queue was full.");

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
        "Slot move messages that this node relayed between two leaders that can't reach each other.");

    /// <summary>Records staged at shards that this node leads.</summary>
    public static readonly Counter<long> MovedRecords = Counter(
        "flotilla_moved_records_total", "{record}", "Records received in slot moves by shards that this node leads.");

    /// <summary>Bytes charged to the throttle of bulk work, weighted by cost.</summary>
    public static readonly Counter<long> BulkBytes = Counter(
        "flotilla_bulk_work_bytes_total", "By", "Bytes of throttled work (snapshots, slot moves and backups), weighted by cost.");

    /// <summary>Read indexes that leaders here have given by a lease.</summary>
    public static readonly Counter<long> LeaseReads = Counter(
        "flotilla_lease_reads_total",
        "{read}",
        "Reads confirmed by a leader lease, without contacting other nodes. Reads of one shard that arrive together count as one.");

    /// <summary>Bytes of records and sessions that shards led here have sent to other shards.</summary>
    public static readonly Counter<long> MovedBytes = Counter(
        "flotilla_moved_bytes_total",
        "By",
        "Bytes of records and sessions sent in slot moves by shards that this node leads, including retransmissions.");

    /// <summary>Finished moves whose source is led here.</summary>
    public static readonly Counter<long> MovesEnded = Meter.CreateCounter<long>(
        "flotilla_moves_ended_total",
        "{move}",
        "Slot moves out of shards that this node leads, by outcome: done, cancelled (before the slots were frozen) or aborted (after).");

    /// <summary>How long the slots of a move were frozen, measured by the source's leader.</summary>
    public static readonly Histogram<double> MoveFrozenSeconds = Meter.CreateHistogram<double>(
        "flotilla_move_frozen_seconds", "s", "Time for which the slots of one move were frozen, and so unavailable.",
        advice: new InstrumentAdvice<double>
        {
            HistogramBucketBoundaries = [0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5],
        });

    /// <summary>Gossip messages that could not be read.</summary>
    public static readonly Counter<long> GossipRefused = Counter(
        "flotilla_gossip_refused_total", "{message}", "Gossip messages dropped because they could not be parsed.");

    /// <summary>How a move can end.</summary>
    public static readonly string[] MoveOutcomes = ["done", "cancelled", "aborted"];

    // Indexed by CallKind, whose values begin at 1. So the first element is unused.
    private static readonly KeyValuePair<string, object?>[] KindTags =
        [default, new("kind", "write"), new("kind", "get"), new("kind", "scan")];

    // Indexed by ResultCode.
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
    /// Initializes each counter to 0 for all its labels. Otherwise Prometheus's <c>increase()</c> misses the event that creates a series.
    /// </summary>
    public static void ShowCounters()
    {
        CountersWithoutLabels.ForEach(static counter => counter.Add(0));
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
        CountersWithoutLabels.Add(counter);
        return counter;
    }

    // A gauge of the disk has no measurement at all until the disk has been checked, and never in a router.
    private static IEnumerable<Measurement<long>> OfDisk(Func<DiskSpace, long> value) => _disk is { } disk ? [new(value(disk))] : [];

    private sealed record DiskSpace(long FreeBytes, long ReserveBytes, bool IsLow);
}
