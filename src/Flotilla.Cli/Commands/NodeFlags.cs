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
    public static Flag<int> Shards { get; } = new("--shards", "N", "Shards of a new cluster", Readers.Number(1, 1000), "3");

    /// <summary>Number of replicas of a shard.</summary>
    public static Flag<int> Replicas { get; } = new(
        "--replicas", "N", "Replicas of each shard of a new cluster", Readers.Number(1, 7), "3");

    /// <summary>The replication mode.</summary>
    public static Flag<string> Mode { get; } = new(
        "--mode", "MODE",
        "Replication mode of a new cluster: raft, sync, chain, quorum or async; flotilla mode switches a running one",
        Readers.OneOf("raft", "sync", "chain", "quorum", "async"),
        "raft");

    /// <summary>Allows addresses that other machines can reach.</summary>
    public static Toggle Insecure { get; } = new(
        "--insecure",
        "Allow addresses that other machines reach although everybody who reaches them can read and write");

    /// <summary>Host names that browsers may use.</summary>
    public static Flag<IReadOnlyList<HostPort>> AllowedHosts { get; } = new(
        "--allowed-hosts",
        "NAME,…",
        "Names under which browsers reach the process, for example through a proxy; NAME:PORT if the port is not 80 or 443",
        Readers.Hosts)
    { Repeatable = true };

    private static Flag<string> Leaders { get; } = new(
        "--leaders", "by-load|spread",
        "Keep the leaders of all shards on one node until it is busy, or always spread them; spread on one node holds for the cluster",
        Readers.OneOf("by-load", "spread"),
        "by-load");

    private static Flag<string> Reads { get; } = new(
        "--reads", "majority|lease",
        "A leader asks a majority before each read, or relies on a lease, which is faster but needs clocks that never stop; "
            + "give all nodes the same value",
        Readers.OneOf("majority", "lease"),
        "majority");

    private static Flag<TimeSpan> ElectionTimeout { get; } = new(
        "--election-timeout", "TIME",
        "A follower starts an election after this time without a message from the leader, or up to twice as long. "
            + "If it is not given, it grows up to 3s while most nodes are overloaded",
        Readers.Time(TimeSpan.FromMilliseconds(10), OneHour),
        "300ms");

    private static Flag<TimeSpan> Heartbeat { get; } = new(
        "--heartbeat", "TIME",
        "How often a leader sends heartbeats; at most a third of --election-timeout",
        Readers.Time(OneMillisecond, OneHour), "50ms");

    private static Flag<TimeSpan> DiskStall { get; } = new(
        "--disk-stall", "TIME",
        "A leader whose disk does not answer for this long hands leadership over",
        Readers.Time(OneMillisecond, OneHour), "1s");

    private static Flag<TimeSpan> RequestTimeout { get; } = new(
        "--request-timeout", "TIME", "How long a node tries to carry out a request", Readers.Time(OneMillisecond, OneHour), "5s");

    /// <summary>The threshold of the slow log.</summary>
    public static Flag<TimeSpan> SlowRequest { get; } = new(
        "--slow-request", "TIME", "A request that takes this long goes into the slow log", Readers.Time(OneMillisecond, OneHour), "50ms");

    private static Flag<TimeSpan> ScriptTimeout { get; } = new(
        "--script-timeout", "TIME", "How long a Lua script may run, without waits for the disk; by default at most --request-timeout",
        Readers.Time(OneMillisecond, TimeSpan.FromSeconds(30)), "5s");

    /// <summary>The memory of a node.</summary>
    public static Flag<long> Memory { get; } = new(
        "--memory", "SIZE",
        "Memory of the process; most of it caches the records on disk [default: all of a container; on a machine, half for the cache]",
        Readers.Size(MemoryPlan.LeastTotal, 1L << 50));

    private static Flag<long> SegmentSize { get; } = new(
        "--segment-size", "SIZE", "Size of one file of the write-ahead log", Readers.Size(1 << 20, WalOptions.MaxSegmentBytes), "64MiB");

    private static Flag<long> MaxKey { get; } = new(
        "--max-key", "SIZE", "Longest key", Readers.Size(1, ReplicaOptions.LongestKeyBytes), "4KiB");

    private static Flag<long> MaxValue { get; } = new(
        "--max-value", "SIZE", "Longest value", Readers.Size(1, ReplicaOptions.LongestValueBytes), "1MiB");

    private static Flag<long> MaxEntry { get; } = new(
        "--max-entry", "SIZE", "Size up to which commands share a log entry",
        Readers.Size(1 << 10, ReplicaOptions.LongestValueBytes),
        "256KiB");

    private static Flag<int> MaxWaiting { get; } = new(
        "--max-waiting", "N", "Requests that may wait at a replica; more are answered 429", Readers.Number(1, 10_000_000), "16384");

    private static Flag<long> MaxUncommitted { get; } = new(
        "--max-uncommitted", "SIZE",
        "Uncommitted log of a shard; above it new writes are answered 429",
        Readers.Size(1 << 10, 4L << 30), "32MiB");

    private static Flag<long> LogCache { get; } = new(
        "--log-cache", "SIZE", "Log that a leader keeps in memory for a follower that lags", Readers.Size(0, 4L << 30), "4MiB");

    /// <summary>Timeouts and limits.</summary>
    public static IReadOnlyList<Flag> Tuning { get; } =
    [
        ElectionTimeout, Heartbeat, DiskStall, RequestTimeout, Memory, SegmentSize, MaxKey, MaxValue, MaxEntry, MaxWaiting, MaxUncommitted,
        LogCache, Leaders, Reads, ScriptTimeout, SlowRequest,
        AllowedHosts,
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
        var election = Milliseconds(invocation.Get(ElectionTimeout));
        var heartbeat = Milliseconds(invocation.Get(Heartbeat));
        if (heartbeat * 3 > election)
        {
            throw new UsageException(
                $"--heartbeat {heartbeat}ms is more than a third of --election-timeout {election}ms: "
                    + "one lost heartbeat would start elections");
        }

        if (invocation.Get(Reads) == "lease")
        {
            // The clocks of other systems may stand still while the machine sleeps.
            LinuxOnly.Require("--reads lease", "use --reads majority");
        }

        var script = invocation.Get(ScriptTimeout);
        var request = invocation.Get(RequestTimeout);
        return options with
        {
            AllowedHosts = AllowedHostsOf(invocation),
            SpreadsLeaders = invocation.Get(Leaders) == "spread",
            RequestTimeout = request,
            SlowRequest = invocation.Get(SlowRequest),
            ScriptTimeout = invocation.Has(ScriptTimeout) || script < request ? script : request,
            Memory = invocation.TryGet(Memory, out var memory) ? memory : null,
            Wal = new WalOptions { SegmentBytes = invocation.Get(SegmentSize) },
            Replica = new ReplicaOptions
            {
                MaxKeyBytes = (int)invocation.Get(MaxKey),
                MaxValueBytes = (int)invocation.Get(MaxValue),
                MaxEntryBytes = (int)invocation.Get(MaxEntry),
                MaxWaiting = invocation.Get(MaxWaiting),
                Raft = new RaftOptions
                {
                    ElectionTimeoutMs = election,
                    LongestElectionTimeoutMs = invocation.Has(ElectionTimeout) ? election : RaftOptions.LongestByDefaultMs,
                    HeartbeatMs = heartbeat,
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

    /// <summary>Throws for invalid timeouts and limits, before any process starts.</summary>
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
