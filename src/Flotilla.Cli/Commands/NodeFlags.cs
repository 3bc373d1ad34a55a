using Flotilla.Cli.Flags;
using Flotilla.Contracts;
using Flotilla.Machines.Memory;
using Flotilla.Node;
using Flotilla.Raft;
using Flotilla.Shards.Hosting;
using Flotilla.Storage;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Cli.Commands;

/// <summary>Flags of a node and its cluster, shared by <c>node</c> and <c>dev</c>.</summary>
internal static class NodeFlags
{
    private static readonly TimeSpan OneMillisecond = TimeSpan.FromMilliseconds(1);
    private static readonly TimeSpan OneHour = TimeSpan.FromHours(1);

    /// <summary>Number of shards.</summary>
    public static Flag<int> Shards { get; } = new("--shards", "N", "Number of shards in a new cluster", Readers.Number(1, 1000), "3");

    /// <summary>Number of replicas of a shard.</summary>
    public static Flag<int> Replicas { get; } = new(
        "--replicas", "N", "Number of replicas per shard in a new cluster", Readers.Number(1, 7), "3");

    /// <summary>The replication mode.</summary>
    public static Flag<string> Mode { get; } = new(
        "--mode", "MODE",
        "Replication mode of a new cluster: raft, sync, chain, quorum or async. To switch a running cluster, use flotilla mode",
        Readers.OneOf("raft", "sync", "chain", "quorum", "async"),
        "raft");

    /// <summary>Allows addresses that other machines can reach.</summary>
    public static Toggle Insecure { get; } = new(
        "--insecure",
        "Allow listening on addresses that other machines can reach, even though anyone who connects can read and write");

    /// <summary>Host names that browsers may use.</summary>
    public static Flag<IReadOnlyList<HostPort>> AllowedHosts { get; } = new(
        "--allowed-hosts",
        "NAME,…",
        "Host names that browsers use to reach this process, for example through a proxy. Use NAME:PORT if the port is not 80 or 443",
        Readers.Hosts)
    { Repeatable = true };

    private static Flag<string> Leaders { get; } = new(
        "--leaders", "by-load|spread",
        "Keep the leaders of all shards on one node until that node is busy (by-load), or always distribute them (spread). "
            + "If one node has spread, it applies to the whole cluster",
        Readers.OneOf("by-load", "spread"),
        "by-load");

    private static Flag<string> Reads { get; } = new(
        "--reads", "majority|lease",
        "How a leader confirms its leadership for reads: by contacting a majority each time (majority), or with a lease (lease). "
            + "A lease is faster, but requires clocks that never pause. Use the same value on every node",
        Readers.OneOf("majority", "lease"),
        "majority");

    private static Flag<TimeSpan> ElectionTimeout { get; } = new(
        "--election-timeout", "TIME",
        "A follower starts an election if it hears nothing from the leader for a random time between this value and twice this value. "
            + "Unless you set the flag, the timeout grows up to 3s while most nodes are overloaded",
        Readers.Time(TimeSpan.FromMilliseconds(10), OneHour),
        "300ms");

    private static Flag<TimeSpan> Heartbeat { get; } = new(
        "--heartbeat", "TIME",
        "How often a leader sends heartbeats; at most a third of --election-timeout",
        Readers.Time(OneMillisecond, OneHour), "50ms");

    private static Flag<TimeSpan> DiskStall { get; } = new(
        "--disk-stall", "TIME",
        "A leader transfers its leadership if its disk does not respond for this long",
        Readers.Time(OneMillisecond, OneHour), "1s");

    private static Flag<TimeSpan> RequestTimeout { get; } = new(
        "--request-timeout", "TIME", "How long a node keeps trying to complete a request", Readers.Time(OneMillisecond, OneHour), "5s");

    /// <summary>The threshold of the slow log.</summary>
    public static Flag<TimeSpan> SlowRequest { get; } = new(
        "--slow-request", "TIME", "Requests that take at least this long are recorded in the slow log",
        Readers.Time(OneMillisecond, OneHour), "50ms");

    /// <summary>The limit on the watches of a node or router.</summary>
    public static Flag<int> MaxWatches { get; } = new(
        "--max-watches", "N", "Maximum number of concurrent watches [default: follows the memory, about 12,000 for 2GiB]",
        Readers.Number(1, 1_000_000));

    private static Flag<long> WatchHistory { get; } = new(
        "--watch-history", "SIZE",
        "Memory for the recent events from which watches resume, shared by the node's shards [default: follows the memory, 48MiB for 2GiB]",
        Readers.Size(1 << 20, 16L << 30));

    private static Flag<long> SubscriptionMemory { get; } = new(
        "--subscription-memory", "SIZE",
        "Memory for the pub/sub subscriptions of Redis clients. 1MiB holds about 1,000 [default: follows the memory, 96MiB for 2GiB]",
        Readers.Size(1 << 20, 1L << 40));

    private static Flag<TimeSpan> ScriptTimeout { get; } = new(
        "--script-timeout", "TIME", "How long a Lua script may run, not counting disk waits. The default is capped at --request-timeout",
        Readers.Time(OneMillisecond, TimeSpan.FromSeconds(30)), "5s");

    /// <summary>The memory of a node.</summary>
    public static Flag<long> Memory { get; } = new(
        "--memory", "SIZE",
        "Total memory for the process. Most of it is used to cache records [default: in a container, all of its memory; otherwise, the "
            + "cache gets half of the machine's memory]",
        Readers.Size(MemoryPlan.LeastTotal, 1L << 50));

    private static Flag<long> SegmentSize { get; } = new(
        "--segment-size", "SIZE", "Size of each write-ahead log segment file", Readers.Size(1 << 20, WalOptions.MaxSegmentBytes), "64MiB");

    private static Flag<long> MaxKey { get; } = new(
        "--max-key", "SIZE", "Maximum key size", Readers.Size(1, ReplicaOptions.LongestKeyBytes), "4KiB");

    private static Flag<long> MaxValue { get; } = new(
        "--max-value", "SIZE", "Maximum value size", Readers.Size(1, ReplicaOptions.LongestValueBytes), "1MiB");

    private static Flag<long> MaxEntry { get; } = new(
        "--max-entry", "SIZE", "Maximum size up to which commands are batched into one log entry",
        Readers.Size(1 << 10, ReplicaOptions.LongestValueBytes),
        "256KiB");

    private static Flag<int> MaxWaiting { get; } = new(
        "--max-waiting", "N", "Maximum number of requests queued at a replica. Further requests are rejected with status 429",
        Readers.Number(1, 10_000_000), "16384");

    private static Flag<long> MaxUncommitted { get; } = new(
        "--max-uncommitted", "SIZE",
        "Maximum size of a shard's uncommitted log. Above it, new writes are rejected with status 429",
        Readers.Size(1 << 10, 4L << 30), "32MiB");

    private static Flag<long> LogCache { get; } = new(
        "--log-cache", "SIZE", "How much of the log a leader keeps in memory for lagging followers", Readers.Size(0, 4L << 30), "4MiB");

    /// <summary>Timeouts and limits.</summary>
    public static IReadOnlyList<Flag> Tuning { get; } =
    [
        ElectionTimeout, Heartbeat, DiskStall, RequestTimeout, Memory, SegmentSize, MaxKey, MaxValue, MaxEntry, MaxWaiting, MaxUncommitted,
        LogCache, Leaders, Reads, ScriptTimeout, SlowRequest, MaxWatches, WatchHistory, SubscriptionMemory, AllowedHosts,
    ];

    /// <summary>The given mode.</summary>
    public static ShardMode ModeOf(Invocation invocation) => ModeOf(invocation.Get(Mode));

    /// <summary>The mode with this name.</summary>
    public static ShardMode ModeOf(string name) =>
        ShardModes.TryParse(name, out var mode)
            ? mode
            : throw new UsageException($"--mode {name} is none of raft, sync, chain, quorum and async");

    /// <summary>Refuses an address that other machines can reach, unless the operator allows it.</summary>
    public static void CheckReach(Invocation invocation, params (string Flag, HostPort Address)[] listeners)
    {
        foreach (var (flag, address) in listeners)
        {
            if (!address.IsLoopback && !invocation.Get(Insecure))
            {
                throw new UsageException(
                    $"{flag} {address} can be reached from other machines, and anyone who reaches it could read and write everything. "
                    + "Protect it with --certs (docs/operate/security.md), use a loopback address, or allow this with --insecure.");
            }
        }
    }

    /// <summary>The given host names for browsers; none by default.</summary>
    public static IReadOnlyList<HostPort> AllowedHostsOf(Invocation invocation) =>
        invocation.TryGet(AllowedHosts, out var hosts) ? hosts : [];

    /// <summary>Copies timeouts and limits into the options.</summary>
    public static NodeOptions Tune(Invocation invocation, NodeOptions options)
    {
        var electionMs = Milliseconds(invocation.Get(ElectionTimeout));
        var heartbeatMs = Milliseconds(invocation.Get(Heartbeat));
        if (heartbeatMs * 3 > electionMs)
        {
            throw new UsageException(
                $"--heartbeat {heartbeatMs}ms is more than a third of --election-timeout {electionMs}ms: "
                    + "one lost heartbeat would start elections");
        }

        if (invocation.Get(Reads) == "lease")
        {
            // On other operating systems, the clock may pause while the machine sleeps.
            LinuxOnly.Require("--reads lease", "use --reads majority");
        }

        var requestTimeout = invocation.Get(RequestTimeout);
        var scriptTimeout = invocation.Get(ScriptTimeout);
        if (!invocation.Has(ScriptTimeout) && scriptTimeout > requestTimeout)
        {
            scriptTimeout = requestTimeout; // Only the default is capped.
        }

        return options with
        {
            AllowedHosts = AllowedHostsOf(invocation),
            SpreadsLeaders = invocation.Get(Leaders) == "spread",
            RequestTimeout = requestTimeout,
            SlowRequest = invocation.Get(SlowRequest),
            MaxWatches = invocation.TryGet(MaxWatches, out var maxWatches) ? maxWatches : null,
            WatchHistoryBytes = invocation.TryGet(WatchHistory, out var watchHistory) ? watchHistory : null,
            SubscriptionBytes = invocation.TryGet(SubscriptionMemory, out var subscriptionMemory) ? subscriptionMemory : null,
            ScriptTimeout = scriptTimeout,
            Memory = invocation.TryGet(Memory, out var memory) ? memory : null,
            Wal = new WalOptions { SegmentBytes = invocation.Get(SegmentSize) },
            Replica = new ReplicaOptions
            {
                MaxKeyBytes = (int)invocation.Get(MaxKey),
                MaxValueBytes = (int)invocation.Get(MaxValue),
                MaxEntryBytes = (int)invocation.Get(MaxEntry),
                MaxWaiting = invocation.Get(MaxWaiting),
                EventBytes = long.MaxValue, // Only the replica's share of the watch history limits its events.
                Raft = new RaftOptions
                {
                    ElectionTimeoutMs = electionMs,
                    LongestElectionTimeoutMs = invocation.Has(ElectionTimeout) ? electionMs : RaftOptions.LongestByDefaultMs,
                    HeartbeatMs = heartbeatMs,
                    ReadsByLease = invocation.Get(Reads) == "lease",
                    DiskStallMs = Milliseconds(invocation.Get(DiskStall)),
                    MaxUncommittedBytes = (int)Math.Min(int.MaxValue, invocation.Get(MaxUncommitted)),
                    LogCacheBytes = (int)Math.Min(int.MaxValue, invocation.Get(LogCache)),
                },
            },
        };
    }

    /// <summary>The timeouts and limits that are set anywhere, as command-line arguments.</summary>
    public static IEnumerable<string> GivenTuning(Invocation invocation)
    {
        foreach (var flag in Tuning)
        {
            if (invocation.WrittenAnywhere(flag) is { } text)
            {
                yield return flag.Name;
                yield return text;
            }
        }
    }

    /// <summary>Throws for invalid timeouts and limits before any process starts, by applying them to placeholder options.</summary>
    public static void CheckTuning(Invocation invocation) => _ = Tune(invocation, new NodeOptions
    {
        NodeId = new NodeId("n1"),
        Http = default,
        Rpc = default,
        DataDir = "",
        InitialCluster = [],
    });

    private static int Milliseconds(TimeSpan time) => Math.Max(1, (int)time.TotalMilliseconds);
}
