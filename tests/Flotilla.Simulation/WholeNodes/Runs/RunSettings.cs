using Flotilla.Node;
using Flotilla.Raft;
using Flotilla.Simulation.WholeNodes.Bootstraps;
using Flotilla.Simulation.WholeNodes.Limits;
using Flotilla.Simulation.WholeNodes.Restarts;
using Flotilla.Simulation.WholeNodes.Syncs;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Simulation.WholeNodes.Runs;

/// <summary>What a seed chooses before the run.</summary>
/// <param name="Nodes">The number of first nodes.</param>
/// <param name="Shards">The number of first shards.</param>
/// <param name="Latency">The longest time of a packet.</param>
/// <param name="SpreadsLeaders">As <see cref="NodeOptions.SpreadsLeaders"/>.</param>
/// <param name="SnapshotLogBytes">The log between two snapshots. If it is short, nodes that return need a snapshot.</param>
/// <param name="UsesQuorum">The operator also switches to mode quorum, in which many commands are refused.</param>
/// <param name="RequestTimeout">If it is short, clients get errors during an election.</param>
internal sealed record RunSettings(
    int Nodes, int Shards, TimeSpan Latency, bool SpreadsLeaders, long SnapshotLogBytes, bool UsesQuorum, TimeSpan RequestTimeout)
{
    /// <summary>The most by which a wall clock is wrong.</summary>
    public static readonly TimeSpan ClockError = TimeSpan.FromMilliseconds(100);

    /// <summary>By default shorter than many faults, so that nodes which are replaced come back.</summary>
    public TimeSpan ReplaceAfter { get; init; } = TimeSpan.FromSeconds(1);

    /// <summary>The only fault of a run that tests whether placement keeps the cluster safe.</summary>
    public Placement.PlacementFault PlacementFault { get; init; }

    /// <summary>The number of zones, in which the nodes are in turn; 0 if they have none.</summary>
    public int Zones { get; init; }

    /// <summary>The zone that is wiped and starts again; null in other runs.</summary>
    public Rebuild? Rebuild { get; init; }

    /// <summary>The cache of each replica. Half of the runs have most records on disk only.</summary>
    public long CacheBytes { get; init; }

    /// <summary>The sync that fails; null in the other kinds of runs.</summary>
    public SyncFault? FailedSync { get; init; }

    /// <summary>The nodes run with <c>--reads lease</c>.</summary>
    public bool ReadsByLease { get; init; }

    /// <summary>Traces have the reads of their scripts too, so replicas check each guard against the digest.</summary>
    public bool AuditsScripts { get; init; }

    /// <summary>The clients send transactions, and faults strike at their steps.</summary>
    public bool Transacts { get; init; }

    /// <summary>The clients send Redis pipelines over all shards, and check their order.</summary>
    public bool SendsPipelines { get; init; }

    /// <summary>Logs are compacted early, transfers have many small steps, and faults strike at these.</summary>
    public bool StrikesTransfers { get; init; }

    /// <summary>Each shard counts as large, and so does a slot with a few records.</summary>
    public bool HasLargeShards { get; init; }

    /// <summary>The nodes have little memory, and take only short keys and values.</summary>
    public bool HasSmallNodes { get; init; }

    /// <summary>Each node has small limits of its own for commands, transactions and entries.</summary>
    public bool HasSmallEntries { get; init; }

    /// <summary>The operator also switches to mode async.</summary>
    public bool UsesAsync { get; init; }

    /// <summary>The clients write to caches, whose quotas change.</summary>
    public bool HasQuotas { get; init; }

    /// <summary>The clients cache values with <c>CLIENT TRACKING</c>.</summary>
    public bool HasCachingClients { get; init; }

    /// <summary>The history of events is short, watched values are long, and bursts of other values push them out of it.</summary>
    public bool HasBursts { get; init; }

    /// <summary>Each node has two to four event loops.</summary>
    public bool HasSeveralLoops { get; init; }

    /// <summary>Which wall clocks jump far; null for none.</summary>
    public Clocks.ClockJump? ClockJump { get; init; }

    /// <summary>The rolling restart of this run; null if it has none.</summary>
    public RollingRestart? Restart { get; init; }

    /// <summary>The cluster loses a majority, or all nodes, while shards are added and removed.</summary>
    public bool LosesNodesAmongMoves { get; init; }

    /// <summary>What the cluster loses after it has healed.</summary>
    public Disaster Disaster { get; init; }

    internal IReadOnlyList<ShardMode> Modes => this switch
    {
        { UsesQuorum: true } => [ShardMode.Raft, ShardMode.Quorum],
        { UsesAsync: true } => [ShardMode.Raft, ShardMode.Async],
        _ => [ShardMode.Raft, ShardMode.Sync, ShardMode.Chain],
    };

    public static RunSettings Draw(Random random) => new(
        Nodes: 3 + random.Next(2), Shards: 1 + random.Next(3), TimeSpan.FromMilliseconds(random.Next(2) == 0 ? 0.5 : 10),
        SpreadsLeaders: random.Next(2) == 0, SnapshotLogBytes: random.Next(2) == 0 ? 8 << 10 : 16 << 20, UsesQuorum: random.Next(6) == 0,
        TimeSpan.FromSeconds(random.Next(2) == 0 ? 0.3 : 5));

    public RunSettings WithSmallLimits() =>
        this with { HasSmallNodes = true, HasSmallEntries = true, RequestTimeout = SmallLimits.RequestTimeout, UsesQuorum = false };

    public RunSettings ForTransfers(ulong kind)
    {
        var settings = this with { StrikesTransfers = true, SnapshotLogBytes = 2 << 10, UsesQuorum = kind == 3 };
        return kind switch
        {
            2 => settings with { Transacts = true, Shards = Shards + 1 },
            4 => settings.WithSmallLimits() with { UsesAsync = true },
            _ => settings,
        };
    }

    // Each of three nodes has all shards, and with a short log it writes checkpoints all the time.
    public RunSettings ForFailedSync(SyncFault fault) =>
        this with { FailedSync = fault, Nodes = 3, SnapshotLogBytes = 1 << 10, UsesQuorum = fault.NeedsRegisters };

    public RunSettings ForFleet(ulong seed, Random random) => this with
    {
        Nodes = Nodes + 1,
        Shards = Shards + 1,
        Zones = 1 + random.Next(3),
        UsesAsync = !UsesQuorum && seed % 7 == 0,
        Disaster = (seed % 4) switch
        {
            1 => Disaster.LosesMajority,
            2 => Disaster.DiskIsPutBack,
            _ => Disaster.None,
        },
    };

    // In one run of five, the faults strike at streams and moves.
    public RunSettings ForCaching(ulong seed) => (seed % 5 == 0 ? ForTransfers(kind: 0) : this) with { HasCachingClients = true };

    public RunSettings ForQuotas(ulong seed) => this with
    {
        HasQuotas = true,
        UsesQuorum = false,
        Disaster = (seed % 8) switch
        {
            1 or 2 => Disaster.LosesAll,
            3 or 4 => Disaster.LosesMajority,
            _ => Disaster.None,
        },
    };

    public NodeOptions Apply(NodeOptions options) => options with
    {
        Zone = Rebuild?.ZoneOf(options.NodeId) ?? (Zones == 0 ? null : $"z{int.Parse(options.NodeId.Value[1..]) % Zones}"),
        Level = Rebuild?.FirstLevel ?? options.Level,
        ReplaceAfter = Zones == 0 ? options.ReplaceAfter : ReplaceAfter,
        HealAfter = Restart is null ? options.HealAfter : RollingRestart.HealAfter,
        SpreadsLeaders = SpreadsLeaders,
        RequestTimeout = RequestTimeout,
        ScriptTimeout = RequestTimeout / 2,
        Replica = options.Replica with
        {
            SnapshotLogBytes = SnapshotLogBytes,
            MaxCacheBytes = CacheBytes,
            AuditsScripts = AuditsScripts,
            EventBytes = HasBursts ? 32 << 10 : options.Replica.EventBytes,
            Moves = HasLargeShards ? options.Replica.Moves with { LargeShardBytes = 0, LargeSlotBytes = 300 } : options.Replica.Moves,
            Raft = Apply(options.Replica.Raft with { LogTailBytes = (int)SnapshotLogBytes, ReadsByLease = ReadsByLease }),
        },
    };

    private RaftOptions Apply(RaftOptions options) => this switch
    {
        { Restart: not null } => RollingRestart.WithSlowStreams(options),
        { StrikesTransfers: true } => options with { LogTailBytes = 0, SnapshotChunkBytes = 500 },
        _ => options,
    };
}
