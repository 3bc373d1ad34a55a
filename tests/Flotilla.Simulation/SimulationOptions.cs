using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards.Drivers.Moves;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Hosting.Moves;
using Flotilla.Shards.Requests;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Simulation;

/// <summary>The settings of one run. Most of them come from the seed, so that runs differ in kind and not only in detail.</summary>
public sealed record SimulationOptions
{
    /// <summary>From this seed on slots move between shards.</summary>
    public const ulong FirstWithMoves = 10_001;

    /// <summary>From this seed on shards switch between the modes raft, sync and chain.</summary>
    public const ulong FirstWithModes = 20_001;

    /// <summary>From this seed on they switch between all five modes.</summary>
    public const ulong FirstWithRegisters = 30_001;

    /// <summary>From this seed on older copies of disks are restored.</summary>
    public const ulong FirstWithPastDisks = 1_000_001;

    /// <summary>From this seed on majorities are lost for good.</summary>
    public const ulong FirstWithLostMajorities = 2_000_001;

    /// <summary>From this seed on clients transfer between counters with atomic batches.</summary>
    public const ulong FirstWithTransfers = 3_000_001;

    /// <summary>From this seed on clusters have long outages, and clients repeat writes after them.</summary>
    public const ulong FirstWithOutages = 4_000_001;

    /// <summary>From this seed on replicas have only a few of their records in memory, in each kind of run in turn.</summary>
    public const ulong FirstWithCaches = 4_500_001;

    /// <summary>From this seed on followers often need streams, in several kinds of runs in turn.</summary>
    public const ulong FirstWithStreams = 4_600_001;

    /// <summary>From this seed on monotonic clocks crawl, race and stop, in several kinds of runs in turn.</summary>
    public const ulong FirstWithBrokenClocks = 4_700_001;

    /// <summary>From this seed on leaders serve reads by leases, in the same kinds of runs.</summary>
    public const ulong FirstWithLeases = 4_800_001;

    /// <summary>From this seed on clusters begin at the previous format level and are upgraded, in several kinds of runs in turn.</summary>
    public const ulong FirstWithUpgrades = 4_900_001;

    /// <summary>Monotonic clocks have any rate, also 0 (<see cref="Faults.ClockStrikes"/>).</summary>
    public bool BrokenClocks { get; init; }

    /// <summary>Most starts of a replica are with <see cref="RaftOptions.ReadsByLease"/>.</summary>
    public bool Leases { get; init; }

    /// <summary>Streams are frequent, and are interrupted (<see cref="Faults.StreamStrikes"/>).</summary>
    public bool Streams { get; init; }

    /// <summary>The cache of a replica holds only a few of its records (<see cref="Nodes.SimulatedRecords"/>). Otherwise all fit.</summary>
    public bool TinyCaches { get; init; }

    /// <summary>How many nodes the cluster has.</summary>
    public int Nodes { get; init; } = 3;

    /// <summary>How many replicas each shard has at first; one on each node unless members change.</summary>
    public int Replicas { get; init; } = 3;

    /// <summary>Members change: replicas are added and removed, and a node with a lost disk becomes a member again.</summary>
    public bool Members { get; init; }

    /// <summary>How many shards the cluster has at first.</summary>
    public int Shards { get; init; } = 2;

    /// <summary>How many clients there are.</summary>
    public int Clients { get; init; } = 5;

    /// <summary>Seconds of virtual time with faults; the healing follows.</summary>
    public int Seconds { get; init; } = 60;

    /// <summary>Mean pause of a client between two operations, in milliseconds.</summary>
    public int ThinkMs { get; init; } = 80;

    /// <summary>Mean pause between two faults, in milliseconds.</summary>
    public int FaultEveryMs { get; init; } = 1500;

    /// <summary>Beside the random faults, the one strikes that the seed's number prescribes (<see cref="Prescription"/>).</summary>
    public bool HasPrescribedFault { get; init; } = true;

    /// <summary>The probability that a message is lost, duplicated or late, apart from faults.</summary>
    public double Noise { get; init; }

    /// <summary>A disk may be replaced by an empty one.</summary>
    public bool Wipes { get; init; }

    /// <summary>
    /// Once in the run only one fault remains, and the cluster must serve in spite of it (<see cref="Faults.LastingTrouble"/>).
    /// </summary>
    public bool Lasting { get; init; }

    /// <summary>Older copies of disks are restored (<see cref="Faults.PastDisks"/>).</summary>
    public bool PastDisks { get; init; }

    /// <summary>Majorities are lost for good, and shards recovered (<see cref="Faults.LostMajority"/>).</summary>
    public bool LostMajorities { get; init; }

    /// <summary>
    /// In the end the whole cluster is lost, and a new one with the same flags gets data from a backup (<see cref="Faults.Restore"/>).
    /// </summary>
    public bool IsRestored { get; init; }

    /// <summary>Wall clocks are wrong from the start.</summary>
    public bool SkewedClocks { get; init; }

    /// <summary>The percentage of writes in a session of their gateway.</summary>
    public int InSessions { get; init; }

    /// <summary>The percentage of writes with an idempotency key.</summary>
    public int UnderKeys { get; init; }

    /// <summary>Nodes sometimes have no free memory, and report that to each other.</summary>
    public bool FullMemory { get; init; }

    /// <summary>Idle groups are quiet: heartbeats of nodes replace theirs.</summary>
    public bool NodeHeartbeats { get; init; }

    /// <summary>Shards are added and removed, and slots move between them.</summary>
    public bool Moves { get; init; }

    /// <summary>The probability that a gateway takes a random shard for the owner of a slot.</summary>
    public double WrongMaps { get; init; }

    /// <summary>Gateways seldom update their routes from their node.</summary>
    public bool OldMaps { get; init; }

    /// <summary>
    /// Leaders seldom start moves, and accept all slots that are offered. Then slots go wherever the operator sends them, and back.
    /// </summary>
    public bool SlowStewards { get; init; }

    /// <summary>Shards switch between modes.</summary>
    public bool Modes { get; init; }

    /// <summary>The modes that shards switch between include quorum.</summary>
    public bool Registers { get; init; }

    /// <summary>The modes that shards switch between also include async. Histories are then not linearizable.</summary>
    public bool Async { get; init; }

    /// <summary>Some switches out of async are forced.</summary>
    public bool Forced { get; init; }

    /// <summary>A checkpoint is written after this many bytes of register records.</summary>
    public long CheckpointBytes { get; init; } = 16 << 20;

    /// <summary>The first mode of all shards.</summary>
    public ShardMode FirstMode { get; init; } = ShardMode.Raft;

    /// <summary>How many slots of a shard move at a time.</summary>
    public MoveLimits Limits { get; init; } = new();

    /// <summary>Nodes run two releases, and at some time the upgrade is finished (<see cref="Faults.Releases"/>).</summary>
    public bool MixedReleases { get; init; }

    /// <summary>The first version of the ring.</summary>
    public int FirstRing { get; init; } = Ring.Newest;

    /// <summary>The first format level, if the ring allows it.</summary>
    public int FirstLevel { get; init; } = FormatLevel.Newest;

    /// <summary>Clients transfer between counters of one slot (<see cref="Workload.Transfers"/>).</summary>
    public bool Transfers { get; init; }

    /// <summary>
    /// There are long outages (<see cref="Faults.Outages"/>), and clients repeat writes (<see cref="Workload.Repeaters"/>).
    /// </summary>
    public bool Outages { get; init; }

    /// <summary>The ring is upgraded after this time, if possible; 0 for never.</summary>
    public long RingUpgradeUs { get; init; }

    /// <summary>Limits of replicas.</summary>
    public ReplicaOptions Replica { get; init; } = new();

    /// <summary>The size of a segment of the log, in bytes.</summary>
    public long SegmentBytes { get; init; } = 64 << 10;

    /// <summary>The settings for a seed.</summary>
    public static SimulationOptions For(ulong seed)
    {
        if (seed >= FirstWithUpgrades)
        {
            return WithUpgrade(seed);
        }

        if (seed >= FirstWithBrokenClocks)
        {
            return WithClockStrikes(seed, leases: seed >= FirstWithLeases);
        }

        if (seed >= FirstWithStreams)
        {
            return WithStreams(seed);
        }

        if (seed >= FirstWithCaches)
        {
            ulong[] kinds = [FirstWithMoves, FirstWithRegisters, FirstWithLostMajorities, FirstWithTransfers, FirstWithOutages];
            var (round, kind) = Math.DivRem(seed - FirstWithCaches, (ulong)kinds.Length);
            return For(kinds[kind] + round) with { TinyCaches = true };
        }

        var chance = new Chance(seed ^ 0x5EEDF00D);
        var tight = chance.Hit(0.5);
        var other = new Chance(seed ^ 0x5A4B5407);
        var snapshots = other.Hit(0.75);
        var members = other.Hit(0.4);
        var once = new Chance(seed ^ 0x0A5CE11E);
        var quiet = new Chance(seed ^ 0x51E9CE77);
        var options = new SimulationOptions
        {
            Nodes = seed % 2 == 0 ? 3 : 5,
            Shards = 1 + chance.Below(3),
            Clients = 3 + chance.Below(6),
            ThinkMs = (int)chance.Between(30, 150)
                + (int)(quiet.Hit(0.3) ? quiet.Between(100, 400) : 0), // Slow clients let groups become quiet.
            FaultEveryMs = (int)chance.Between(300, 2500),
            Noise = chance.Hit(0.3) ? 0 : chance.Below(50) / 1000.0,
            Wipes = chance.Hit(0.15),
            SegmentBytes = chance.Hit(0.5) ? 8 << 10 : 64 << 10,
            InSessions = once.Hit(0.2) ? 0 : 45,
            UnderKeys = once.Hit(0.2) ? 0 : 30,
            NodeHeartbeats = quiet.Hit(0.7),
            FullMemory = new Chance(seed ^ 0x3E304F11).Hit(0.3),
            Replica = new ReplicaOptions
            {
                // Sometimes sessions expire early, or there is little capacity for them. Keys must outlive any jump of a clock, except
                // those that nobody checks.
                Sessions = new SessionTerms(
                    once.Hit(0.5) ? once.Between(300, 8_000) : SessionTerms.Default.IdleMs,
                    once.Hit(0.5) ? 1 + once.Below(8) : SessionTerms.Default.Window,
                    once.Hit(0.3) ? 1 + once.Below(6) : SessionTerms.Default.MaxSessions,
                    once.Hit(0.15) ? 4 + once.Below(30) : SessionTerms.Default.MaxResults),
                IdempotencyKeys = new KeyTerms(10 * 3_600_000, once.Hit(0.1) ? once.Between(2_000, 40_000) : KeyTerms.Default.MaxBytes),
                SnapshotLogBytes = snapshots ? other.Between(1_000, 20_000) : 64 << 20,
                MaxEntryBytes = tight ? 300 : 256 << 10,
                Raft = new RaftOptions
                {
                    QuietAfterMs = (int)quiet.Between(1, 200),
                    LogTailBytes = other.Hit(0.7) ? 0 : 16 << 20,
                    MaxLagBytes = once.Hit(0.5) ? 0 : 256 << 20,
                    FullDiskBytes = other.Hit(0.7) ? 0 : 500,
                    SnapshotChunkBytes = other.Hit(0.5) ? 700 : 256 << 10,
                    SnapshotTimeoutMs = 3_000,
                    LogCacheBytes = chance.Hit(0.5) ? 2000 : 8 << 20,
                    MaxAppendBytes = !tight ? 1 << 20 : chance.Hit(0.5) ? 1 : 80 + chance.Below(800),
                    MaxInflightAppends = !tight ? 64 : chance.Hit(0.5) ? 1 : 1 + chance.Below(4),
                    MaxUncommittedBytes = chance.Hit(0.3) ? 300 + chance.Below(4000) : 32 << 20,
                },
            },
        };
        var nodes = chance.Hit(0.05) ? 1 : options.Nodes;
        options = options with
        {
            Nodes = nodes,
            Replicas = members ? Math.Min(3, nodes) : nodes,
            Members = members,
            Wipes = members ? other.Hit(0.5) : options.Wipes,
            Lasting = chance.Hit(0.5),
            SkewedClocks = chance.Hit(0.3),
        };
        if (seed >= FirstWithOutages)
        {
            options = seed % 4 == 3 ? WithMoves(options, new Chance(seed ^ 0x4A4D0FF5)) : options;
            return options with
            {
                Outages = true,
                Lasting = false,
                Replica = options.Replica with { Sessions = SessionTerms.Default, IdempotencyKeys = KeyTerms.Default },
            };
        }

        if (seed >= FirstWithTransfers)
        {
            options = seed % 4 < 2 ? WithMoves(options, new Chance(seed ^ 0x4A4D0FF5)) : options;
            options = seed % 3 == 0 ? WithModes(options, new Chance(seed ^ 0x0C4A1F0D)) : options;
            return options with { Transfers = true };
        }

        if (seed >= FirstWithLostMajorities)
        {
            return options with
            {
                LostMajorities = true,
                Nodes = seed % 2 == 0 ? 3 : 5,
                Replicas = seed % 2 == 0 ? 3 : 5,
                Members = true,
                Wipes = false,
                Lasting = false,
                IsRestored = true,
            };
        }

        if (seed >= FirstWithPastDisks)
        {
            options = options with
            {
                PastDisks = true,
                Nodes = 3,
                Replicas = 3,
                Members = true,
                Wipes = false,
                Lasting = false,
                Seconds = 40,
            };
            return seed % 2 == 0
                ? options
                : WithRegisters(options, new Chance(seed ^ 0x9E615BE5)) with
                {
                    Async = false,
                    Forced = false,
                    FirstMode = ShardMode.Quorum,
                };
        }

        var moves = seed >= FirstWithModes ? seed % 4 == 0 : seed >= FirstWithMoves;
        options = moves ? WithMoves(options, new Chance(seed ^ 0x4A4D0FF5)) : options;
        options = seed >= FirstWithModes ? WithModes(options, new Chance(seed ^ 0x0C4A1F0D)) : options;
        return seed >= FirstWithRegisters ? WithRegisters(options, new Chance(seed ^ 0x9E615BE5)) : options;
    }

    // Runs with a lasting fault have no other changes, so these runs have none. Every other cluster is of the first release, and so
    // converts each of its shards first, also those that are added. It gets the newest ring at some time.
    private static SimulationOptions WithUpgrade(ulong seed)
    {
        ulong[] kinds = [1, FirstWithMoves, FirstWithModes, FirstWithRegisters, FirstWithTransfers];
        var (round, kind) = Math.DivRem(seed - FirstWithUpgrades, (ulong)kinds.Length);
        var options = For(kinds[kind] + round) with { MixedReleases = true, FirstLevel = FormatLevel.Oldest, Lasting = false };
        return seed % 2 != 0 ? options : options with
        {
            FirstRing = Ring.First,
            FirstLevel = FormatLevel.First,
            RingUpgradeUs = options.Moves ? new Chance(seed).Between(500_000, 10_000_000) : 0,
        };
    }

    private static SimulationOptions WithStreams(ulong seed)
    {
        ulong[] kinds = [1, FirstWithMoves, FirstWithModes, FirstWithRegisters, FirstWithTransfers];
        var (round, kind) = Math.DivRem(seed - FirstWithStreams, (ulong)kinds.Length);
        var options = For(kinds[kind] + round);
        var raft = options.Replica.Raft with { SnapshotChunkBytes = 200, StreamLeadBytes = seed % 3 == 0 ? 1000 : 1 << 30 };
        return options with
        {
            Streams = true,
            TinyCaches = true,
            Lasting = false,
            FaultEveryMs = 2 * options.FaultEveryMs,
            Replica = options.Replica with { Raft = raft },
        };
    }

    private static SimulationOptions WithClockStrikes(ulong seed, bool leases)
    {
        ulong[] kinds = [1, 5_002, FirstWithMoves, FirstWithModes, FirstWithRegisters, FirstWithLostMajorities];
        var (round, kind) = Math.DivRem(seed - (leases ? FirstWithLeases : FirstWithBrokenClocks), (ulong)kinds.Length);
        return For(kinds[kind] + round) with { Leases = leases, BrokenClocks = !leases };
    }

    // Limits are small, so that each one is reached sometimes. In some runs epochs are soon renewed, because their overlays are full.
    private static SimulationOptions WithRegisters(SimulationOptions options, Chance hand)
    {
        var isAsync = hand.Hit(0.4);
        return options with
        {
            Registers = true,
            Async = isAsync,
            Forced = isAsync && hand.Hit(0.2),
            // With an empty disk, the first node of a new shard would create the shard again, which a real node never does.
            Wipes = options.Wipes && !options.Moves,
            UnderKeys = hand.Hit(0.25) ? 0 : 25, // Quorum and async refuse such keys, except for writes from the log before.
            FirstMode = !hand.Hit(0.4) ? options.FirstMode : isAsync ? ShardMode.Async : ShardMode.Quorum,
            CheckpointBytes = hand.Hit(0.3) ? 16 << 20 : hand.Between(500, 20_000),
            Replica = options.Replica with
            {
                MergeTimeoutMs = (int)hand.Between(200, 1_500),
                LogWishMs = (int)hand.Between(100, 1_000),
                Registers = new Registers.RegisterOptions
                {
                    RetryMs = hand.Between(10, 60),
                    SlowRetryMs = hand.Between(100, 1_000),
                    CompareMs = hand.Between(50, 1_000),
                    MaxItems = hand.Hit(0.4) ? 256 : 1 + hand.Below(6),
                    MaxBytes = hand.Hit(0.5) ? 256 << 10 : (int)hand.Between(100, 3_000),
                    MaxQueuedKeys = hand.Hit(0.5) ? 16_384 : 1 + hand.Below(6),
                    MaxBatches = 1 + hand.Below(4),
                    MaxGroups = 1 + hand.Below(16),
                    MaxScans = 1 + hand.Below(4),
                    MaxKeysPassed = hand.Hit(0.5) ? 4096 : 1 + hand.Below(8),
                    MaxOverlayKeys = hand.Hit(0.7) ? 1_000_000 : hand.Between(6, 30),
                    MaxMergeItems = hand.Hit(0.4) ? 1024 : 1 + hand.Below(6),
                },
            },
        };
    }

    // Shards in sync or chain stop during a lasting fault, so there is none. A lost disk must be removed from the in-sync set at
    // some time.
    private static SimulationOptions WithModes(SimulationOptions options, Chance hand) => options with
    {
        Modes = true,
        Lasting = false,
        FirstMode = hand.Hit(0.3) ? ShardMode.Raft : hand.Hit(0.4) ? ShardMode.Sync : ShardMode.Chain,
        Replica = options.Replica with
        {
            HealAfterMs = !options.Wipes && hand.Hit(0.3) ? 0 : (int)hand.Between(200, 3_000),
            Raft = options.Replica.Raft with { RelayStallMs = (int)hand.Between(2, 120) },
        },
    };

    private static SimulationOptions WithMoves(SimulationOptions options, Chance hand) => options with
    {
        Moves = true,
        Seconds = 35, // Shorter, because these runs have many replicas and constant moves.
        Lasting = false,
        Wipes = options.Wipes && options.Members,
        Limits = new MoveLimits(1 + hand.Below(3), 1 + hand.Below(2), hand.Hit(0.5) ? 1024 : (int)hand.Between(300, 6_000)),
        Replica = options.Replica with
        {
            Moves = hand.Hit(0.3) ? new MoveOptions() : InTime(new MoveOptions
            {
                ChunkBytes = (int)hand.Between(100, 3_000),
                Window = 1 + hand.Below(4),
                VisitsPerStep = (int)hand.Between(5, 200),
                PurgeVisits = (int)hand.Between(3, 100),
                SmallRestBytes = (int)hand.Between(100, 3_000),
                RoundMs = hand.Between(1, 30),
                RetryMs = hand.Between(30, 200),
                SlowRetryMs = hand.Between(200, 2_000),
                TimeoutMs = hand.Between(1_000, 6_000),
                FrozenMs = hand.Between(40, 1_500),
            }),
        },
        WrongMaps = hand.Hit(0.3) ? 0.05 : 0,
        SlowStewards = hand.Hit(0.3),
        OldMaps = hand.Hit(0.4),
    };

    // Messages can arrive out of order here, unlike on a stream, and a chunk that is too early must be sent again. A source that
    // never waits for that would begin the move again for ever.
    private static MoveOptions InTime(MoveOptions options) => options with
    {
        FrozenMs = Math.Max(options.FrozenMs, 4 * options.RetryMs),
        EarlyRoundMs = options.RoundMs, // Scans are short here.
        MaxBacklogBytes = options.SmallRestBytes,
    };
}
