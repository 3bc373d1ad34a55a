using Flotilla.Contracts;
using Flotilla.Contracts.Security;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Redis;
using Flotilla.Scripts;
using Flotilla.Shards;
using Flotilla.Shards.Hosting;
using Flotilla.Storage;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Node;

/// <summary>
/// The options of a node. Immutable. The command line has validated them, so the node checks only what it alone can know, such as
/// ports in use and the owner of the data directory.
/// </summary>
public sealed record NodeOptions : IProcessOptions
{
    /// <summary>The default of <see cref="RespSentinelName"/>.</summary>
    public const string DefaultSentinelName = "flotilla";

    /// <summary>The node's name, unique in the cluster.</summary>
    public required NodeId NodeId { get; init; }

    /// <summary>The HTTP address for clients, where the node also listens. <c>localhost</c> binds both loopback addresses.</summary>
    public required HostPort Http { get; init; }

    /// <summary>The address for other nodes, where the node also listens.</summary>
    public required HostPort Rpc { get; init; }

    /// <summary>The address for Redis clients; null, the default, for none.</summary>
    public HostPort? Resp { get; init; }

    /// <summary>The address for clients of a Redis Cluster; null, the default, for none.</summary>
    public HostPort? RespCluster { get; init; }

    /// <summary>The address for clients of Redis Sentinel, beside <see cref="Resp"/>; null, the default, for none.</summary>
    public HostPort? RespSentinel { get; init; }

    /// <summary>The name under which clients of Redis Sentinel ask for the master. Default <see cref="DefaultSentinelName"/>.</summary>
    public string RespSentinelName { get; init; } = DefaultSentinelName;

    /// <summary>The address that Sentinels list as a replica, beside <see cref="RespSentinel"/>; null, the default, for none.</summary>
    public HostPort? RespReplica { get; init; }

    /// <summary>Run without a Redis port if another process uses it. Default false: the node then does not start.</summary>
    public bool RespIfFree { get; init; }

    /// <summary>Database 0 of the clients of <see cref="Resp"/>. Null, the default, for the sharded key space.</summary>
    public RedisDatabase? RespDatabase { get; init; }

    /// <summary>How many event loops step the replicas, and serve other nodes and Redis clients. Default one per two cores.</summary>
    public int Loops { get; init; } = Machines.Sockets.EventLoops.UsualCount;

    /// <summary>The flag that sets <see cref="Http"/>, with its value, for messages. Default <c>--http HOST:PORT</c>.</summary>
    public string HttpFlag { get; init; } = "--http HOST:PORT";

    /// <summary>The flag that sets <see cref="Rpc"/>, with its value, for messages. Default <c>--rpc HOST:PORT</c>.</summary>
    public string RpcFlag { get; init; } = "--rpc HOST:PORT";

    /// <summary>
    /// The disk space that must stay free. With less, even an empty node takes no writes.
    /// <para>The reserve is four segment files of the log, because the log takes space a whole segment at a time. Two segments are for the
    /// entries that arrive until other nodes have taken over as leaders. The third may be started or preallocated just as the disk becomes
    /// full. The fourth is for what must still be written after that, such as terms and votes. At the default size, 128 MiB would have to
    /// arrive between two checks of the disk to use up half of the reserve.</para>
    /// </summary>
    public long DiskReserveBytes => 4 * Wal.SegmentBytes;

    /// <summary>The directory of its log and identity; created if missing. Only one process at a time may use it.</summary>
    public required string DataDir { get; init; }

    /// <summary>
    /// The initial nodes with their RPC addresses, this one among them; the same on every node. Read only at the first start of a
    /// data directory. Empty for a node that joins an existing cluster, either through <see cref="Join"/> or because an operator
    /// adds it.
    /// </summary>
    public required IReadOnlyList<ClusterMember> InitialCluster { get; init; }

    /// <summary>
    /// Distinguishes this cluster from others with the same flags; the same on every initial node. Null (the default) for none.
    /// Read only at the first start.
    /// </summary>
    public string? InitialClusterToken { get; init; }

    /// <summary>
    /// How long an empty first node waits for the nodes of an existing cluster before it agrees to bootstrap a new one; null if it never
    /// agrees (<c>off</c>). Default 0, and 3 s for <c>flotilla node</c>.
    /// </summary>
    public TimeSpan? BootstrapAfter { get; init; } = TimeSpan.Zero;

    /// <summary>The connection to the lab of <c>flotilla dev</c>. Default: none.</summary>
    public LabLink Lab { get; init; } = new();

    /// <summary>HTTP addresses of other nodes (<c>--http-peers</c>), for leader hints until a node has reported its own address.</summary>
    public IReadOnlyDictionary<NodeId, HostPort> PeerHttp { get; init; } = new Dictionary<NodeId, HostPort>();

    /// <summary>The number of shards of a new cluster, 1 to 1000. Default 3. Read only at the first start.</summary>
    public int Shards { get; init; } = 3;

    /// <summary>
    /// The target number of replicas of a shard, 1 to 7. Default 3. A shard with fewer serves too. Read only at the first start.
    /// </summary>
    public int Replicas { get; init; } = 3;

    /// <summary>
    /// The replication mode of a new cluster: raft (the default), sync, chain, quorum or async. Read only at the first start. Later an
    /// operator switches it (docs/operate/modes.md).
    /// </summary>
    public ShardMode Mode { get; init; } = ShardMode.Raft;

    /// <summary>The ring version of a new cluster. Only tests of upgrades use an older one. Read only at the first start.</summary>
    public int Ring { get; init; } = Topology.Ring.Newest;

    /// <summary>The format level of a new cluster (<see cref="Genesis.LevelOf"/>). Only tests of upgrades use an older one.</summary>
    public int Level { get; init; } = FormatLevel.Newest;

    /// <summary>
    /// The RPC address of a node whose cluster to join, or null. Used at the first start of a data directory. The cluster then
    /// determines <see cref="InitialCluster"/>, <see cref="Shards"/> and <see cref="Replicas"/>.
    /// </summary>
    public HostPort? Join { get; init; }

    /// <summary>The node does not begin a cluster but enters one: it asks <see cref="Join"/>, or waits until an operator adds it.</summary>
    public bool Enters => Join is not null || InitialCluster.Count == 0;

    /// <summary>Called when a new node listens, and waits to join a cluster.</summary>
    public Action? OnWaitingToJoin { get; init; }

    /// <summary>Use the data directory even if it was rolled back to an older state.</summary>
    public bool AcceptRollback { get; init; }

    /// <summary>
    /// How many shards the node creates when it enters a cluster, 1 to 1000; null for none. <see cref="Shards"/> is the number for
    /// a new cluster.
    /// </summary>
    public int? ShardsPerNode { get; init; }

    /// <summary>The only shard of this process (<c>flotilla shard</c>); null for a node that hosts any shards.</summary>
    public SingleShard? Single { get; init; }

    /// <summary>
    /// False: the node answers 409 <c>not_leader</c> to requests for shards that it does not lead, unless they say
    /// <c>?forward=true</c>. Default true.
    /// </summary>
    public bool Forward { get; init; } = true;

    /// <summary>
    /// The time after which an unreachable member leaves the in-sync set; null for never (<c>off</c>). Default 10 s. Unused in mode
    /// <c>raft</c>.
    /// </summary>
    public TimeSpan? HealAfter { get; init; } = TimeSpan.FromSeconds(10);

    /// <summary>
    /// The node's zone. With a zone, the cluster places the node's replicas automatically. Null, the default, for none: replicas then move
    /// only on request.
    /// </summary>
    public string? Zone { get; init; }

    /// <summary>
    /// The time after which this node, as a leader, replaces a silent voter that has a zone; null for never (<c>off</c>).
    /// </summary>
    public TimeSpan? ReplaceAfter { get; init; } = TimeSpan.FromMinutes(10);

    /// <summary>Whether leaders are always spread over the nodes. Default false: one node leads all shards until it is busy.</summary>
    public bool SpreadsLeaders { get; init; }

    /// <summary>The node's certificate and trusted CAs (<c>--certs</c>, <c>--tls</c>); null, the default, for no TLS.</summary>
    public Credentials? Credentials { get; init; }

    /// <summary>Whether and how permissions are checked. Default: they are not.</summary>
    public AuthOptions Auth { get; init; } = new(AuthMode.Off);

    /// <summary>The audit log's file; null for <c>audit.log</c> in <see cref="DataDir"/>.</summary>
    public string? AuditLog { get; init; }

    /// <summary>
    /// A file with a token that the node shows when it joins a cluster, to get replicas without an operator; null for none.
    /// </summary>
    public string? JoinTokenFile { get; init; }

    /// <summary>
    /// The operator accepts that anyone who reaches the addresses may read and write. Required for addresses beyond loopback.
    /// </summary>
    public bool Insecure { get; init; }

    /// <summary>
    /// Host names, besides the addresses, that web browsers may use (docs/operate/security.md). Port 0 is the usual port. Default none.
    /// </summary>
    public IReadOnlyList<HostPort> AllowedHosts { get; init; } = [];

    /// <summary>How long a Lua script may run, without its waits. Default 1 s.</summary>
    public TimeSpan ScriptTimeout { get; init; } = TimeSpan.FromMilliseconds(ScriptEngine.DefaultTimeLimitMs);

    /// <summary>Times and limits of each replica, including Raft's.</summary>
    public ReplicaOptions Replica { get; init; } = new();

    /// <summary>Sizes of the write-ahead log.</summary>
    public WalOptions Wal { get; init; } = new();

    /// <summary>
    /// The memory limit, in bytes, for the overlays of all shards: the records that the modes quorum and async have written outside the log
    /// (docs/internals/registers.md). Default 256 MiB.
    /// </summary>
    public long OverlayBytes { get; init; } = 256L << 20;

    /// <summary>
    /// The process's memory limit in bytes (docs/operate/plan.md); null for all the memory of the container or machine.
    /// </summary>
    public long? Memory { get; init; }

    /// <summary>The most watches of this process at a time; more are answered <c>overloaded</c>. Null to follow the memory.</summary>
    public int? MaxWatches { get; init; }

    /// <summary>The bytes of recent events that all replicas keep, so that watches can resume. Null to follow the memory.</summary>
    public long? WatchHistoryBytes { get; init; }

    /// <summary>The memory for the subscriptions of Redis clients, in bytes. Null to follow the node's memory.</summary>
    public long? SubscriptionBytes { get; init; }

    /// <summary>
    /// The default timeout of a client's request, after which the answer is <c>no_quorum</c> or <c>indeterminate</c>. Default 5 s.
    /// </summary>
    public TimeSpan RequestTimeout { get; init; } = TimeSpan.FromSeconds(5);

    /// <summary>The default of <see cref="SlowRequest"/>. It is above that of Redis, since the time includes disks and network.</summary>
    public static TimeSpan UsualSlowRequest { get; } = TimeSpan.FromMilliseconds(50);

    /// <summary>A request that takes this long goes into the slow log.</summary>
    public TimeSpan SlowRequest { get; init; } = UsualSlowRequest;

    /// <summary>
    /// How long this node keeps its replica of a shard after it has learned that the shard is retired. Requests under way and
    /// watches still need the replica, so this must be longer than a request. Default 15 s.
    /// </summary>
    public TimeSpan RetiredTimeout { get; init; } = TimeSpan.FromSeconds(15);
}

/// <summary>The options of a router, which is a gateway without replicas.</summary>
public sealed record RouterOptions : IProcessOptions
{
    /// <summary>The HTTP address to listen on. Default 127.0.0.1:3000.</summary>
    public HostPort Listen { get; init; } = new("127.0.0.1", 3000);

    /// <summary>The flag that sets <see cref="Listen"/>, with its value, for messages. Default <c>--listen HOST:PORT</c>.</summary>
    public string ListenFlag { get; init; } = "--listen HOST:PORT";

    /// <summary>As <see cref="NodeOptions.Lab"/>.</summary>
    public LabLink Lab { get; init; } = new();

    /// <summary>HTTP addresses of nodes from which to learn the cluster; at least one. One that answers is enough.</summary>
    public required IReadOnlyList<HostPort> Nodes { get; init; }

    /// <summary>As <see cref="NodeOptions.Credentials"/>.</summary>
    public Credentials? Credentials { get; init; }

    /// <summary>As <see cref="NodeOptions.Auth"/>.</summary>
    public AuthOptions Auth { get; init; } = new(AuthMode.Off);

    /// <summary>The audit log's file; null for the process's log.</summary>
    public string? AuditLog { get; init; }

    /// <summary>As <see cref="NodeOptions.Insecure"/>.</summary>
    public bool Insecure { get; init; }

    /// <summary>As <see cref="NodeOptions.AllowedHosts"/>.</summary>
    public IReadOnlyList<HostPort> AllowedHosts { get; init; } = [];

    /// <summary>As <see cref="NodeOptions.MaxWatches"/>.</summary>
    public int? MaxWatches { get; init; }

    /// <summary>As <see cref="NodeOptions.SlowRequest"/>.</summary>
    public TimeSpan SlowRequest { get; init; } = NodeOptions.UsualSlowRequest;

    /// <summary>As <see cref="NodeOptions.RequestTimeout"/>.</summary>
    public TimeSpan RequestTimeout { get; init; } = TimeSpan.FromSeconds(5);
}
