using Flotilla.Contracts.Http;
using Flotilla.Machines.Memory;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Raft.Identity;
using Flotilla.Shards;
using Flotilla.Shards.Admission;
using Flotilla.Shards.Drivers.Epochs;
using Flotilla.Shards.Drivers.Quotas;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State.Quotas;
using Flotilla.Shards.State.Records;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Peers;

namespace Flotilla.Node;

/// <summary>
/// Carries out the requests of clients, for every protocol. It finds the shard and its leader, forwards the request, and retries
/// such that a write takes effect once (docs/internals/write-deduplication.md). A write ends with its result, with
/// <see cref="ResultCode.Indeterminate"/> if that is unknown, or with <see cref="ResultCode.SessionExpired"/> if it will stay
/// unknown. Thread-safe. Expected failures are results, not exceptions. A write continues if its caller cancels.
/// </summary>
public interface IGateway
{
    /// <summary>
    /// Executes a write, with an idempotency key (<see cref="WriteIdentity.ByKey"/>) or without. The caller may shorten the key's
    /// lifetime. Any other setting that comes with the key is ignored.
    /// <para>With <see cref="WriteIdentity.NameWanted"/> nothing is written: the call only issues an idempotency key for the write, as the
    /// result's value. An issued key stays valid until the shard switches between a mode with a log (raft, sync, chain) and a mode with
    /// registers (quorum, async).</para>
    /// </summary>
    ValueTask<Answer> ExecuteAsync(Command command, CallOptions options);

    /// <summary>
    /// Executes 1 to <see cref="MaxBatch"/> commands, gets (<see cref="CommandKind.Get"/>) among them. Each has its own outcome,
    /// and each write its own idempotency key or none. Commands of one key take effect in their order, unless the shard's leader
    /// changes or the key's slot moves to another shard meanwhile. Commands of different keys take effect in any order. A get sees the
    /// writes to its key that precede it in the batch.
    /// </summary>
    /// <returns>An answer for each, in their order.</returns>
    Task<Answer[]> ExecuteManyAsync(IReadOnlyList<Command> commands, CallOptions options);

    /// <summary>The most commands of one <see cref="ExecuteManyAsync"/>.</summary>
    const int MaxBatch = 10_000;

    /// <summary>The wall time that most nodes agree on, which is right even if this process's clock is wrong.</summary>
    TimeProvider Clock => Machine.Current;

    /// <summary>Reads one record.</summary>
    ValueTask<Answer> GetAsync(ReadOnlyMemory<byte> key, CallOptions options);

    /// <summary>
    /// Returns a page of records of all shards, in key order, and the key to continue from (inclusive) if there may be more.
    /// </summary>
    ValueTask<ScanAnswer> ScanAsync(ScanRequest request, CallOptions options);

    /// <summary>
    /// Reads several records at one moment, in the order of the keys. Missing records are left out. The keys may be of any shards.
    /// The answer never has a next key.
    /// </summary>
    /// <param name="keys">1 to <see cref="ScanRequest.MaxKeys"/>.</param>
    /// <param name="options">As for a get.</param>
    ValueTask<ScanAnswer> GetManyAsync(IReadOnlyList<ReadOnlyMemory<byte>> keys, CallOptions options);

    /// <summary>The cluster as this process knows it now.</summary>
    ClusterStatus Status { get; }
}

/// <summary>How to carry out one call.</summary>
/// <param name="Forward">False: if this node does not lead the shard, answer NotLeader with the hint instead of forwarding.</param>
/// <param name="Stale">Reads only: return the state of a local replica, or of any replica if none is here. It may be stale.</param>
/// <param name="TimeoutMs">Time for the whole call; 0 for the node's default (5000). Afterwards the answer is NoQuorum if nothing
/// was written, else Indeterminate.</param>
/// <param name="IsRetry">Only for writes under an idempotency key: the client has sent the write before and got no clear answer. A
/// refusal would only tell about this attempt, so the answer is the result or Indeterminate.</param>
public readonly record struct CallOptions(bool Forward, bool Stale, int TimeoutMs, bool IsRetry = false)
{
    /// <summary>
    /// Reads only: accept only a linearizable answer. A shard in mode async has none, and refuses with UnsupportedInMode.
    /// </summary>
    public bool MustBeLinearizable { get; init; }

    /// <summary>The sender. If permissions are checked (<see cref="Access.Authorizer"/>), a request without one is refused.</summary>
    public Access.Caller? Caller { get; init; }

    /// <summary>Receives the request's keys, for the slow log and the hot keys; null for none.</summary>
    public IRequestTrace? Trace { get; init; }

    /// <summary>Scans only: the slots whose records are listed; null for all.</summary>
    public SlotSet? Slots { get; init; }

    /// <summary>Answer NoQuorum at once if the shard is known to be down, because other requests wait behind this one.</summary>
    public bool FailsFast { get; init; }

    /// <summary>For <c>GetAsync</c> and <c>GetManyAsync</c>: eviction does not count the read as a use of the records.</summary>
    public bool IsNoTouch { get; init; }

    /// <summary>Forward, linearizable, default time.</summary>
    public static CallOptions Default => new(Forward: true, Stale: false, TimeoutMs: 0);
}

/// <summary>The answer to a write or a get.</summary>
/// <param name="Result">The result.</param>
/// <param name="Shard">The shard asked.</param>
/// <param name="Leader">The shard's leader, as a hint for NotLeader. None if unknown.</param>
/// <param name="LeaderHttp">For an error: the leader's HTTP address (<c>HOST:PORT</c>), or null.</param>
/// <param name="Detail">For an error: an explanation for users, or null.</param>
public readonly record struct Answer(CommandResult Result, ShardId Shard, NodeId Leader, string? LeaderHttp, string? Detail)
{
    /// <summary>The shard's replication mode, as far as this process knows; null if it does not know the shard.</summary>
    public ShardMode? Mode { get; init; }

    /// <summary>The answer is the state of some replica, and may be stale. Otherwise it is linearizable.</summary>
    public bool IsStale { get; init; }

    /// <summary>The value is a copy or may be evicted, so only this answer keeps it in memory.</summary>
    public bool HoldsValue { get; init; }
}

/// <summary>The answer to a scan. For a code other than Ok the rest is as in <see cref="Answer"/>.</summary>
public sealed record ScanAnswer(
    ResultCode Code,
    IReadOnlyList<Data.Record> Records,
    ReadOnlyMemory<byte>? Next,
    ShardId Shard,
    NodeId Leader,
    string? LeaderHttp,
    string? Detail)
{
    /// <summary>For <see cref="ScanRequest.Counts"/>: the number of all records; null if only a listing can tell.</summary>
    public long? Count { get; init; }

    /// <summary>
    /// The modes of the shards that were read, each once, in the order of <see cref="ShardMode"/>. For a refusal: the mode of the
    /// shard that refused, as far as this process knows.
    /// </summary>
    public IReadOnlyList<ShardMode> Modes { get; init; } = [];

    /// <summary>The <see cref="ScanPage.Moment"/> of each shard that has reported one.</summary>
    public IReadOnlyList<ReadOnlyMemory<byte>> Moments { get; init; } = [];

    /// <summary>The lowest <see cref="ScanPage.TimeMs"/> of the shards that were read.</summary>
    public long TimeMs { get; init; }

    /// <summary>Some records are the state of some replica, and may be stale. Otherwise all are linearizable.</summary>
    public bool IsStale { get; init; }
}

/// <summary>The cluster as a process knows it: an immutable snapshot.</summary>
/// <param name="Node">This node's id; for a router its name.</param>
/// <param name="IsRouter">The process has no replicas.</param>
/// <param name="ClusterId">The cluster.</param>
/// <param name="Nodes">All nodes, ordered by id.</param>
/// <param name="Shards">All shards, ordered by number.</param>
/// <param name="Local">The replicas on this node, ordered by shard.</param>
/// <param name="AgeMs">Milliseconds since the oldest part was learned; 0 for a node that hosts every shard it knows.</param>
/// <param name="Problems">Problems of this process for the operator, although it serves; null or empty for none.</param>
public sealed record ClusterStatus(
    NodeId Node,
    bool IsRouter,
    ulong ClusterId,
    IReadOnlyList<NodeStatus> Nodes,
    IReadOnlyList<ShardStatus> Shards,
    IReadOnlyList<ReplicaStatus> Local,
    long AgeMs,
    IReadOnlyList<StatusProblem>? Problems = null)
{
    /// <summary>Why this node makes no progress; null while it does.</summary>
    public string? StalledBecause { get; init; }

    /// <summary>How many slots have had no owner for some seconds. Always 0 at a router.</summary>
    public int SlotsWithoutOwner { get; init; }

    /// <summary>The nodes that do not answer this process.</summary>
    public IEnumerable<NodeId> Silent => Nodes.Where(static node => !node.Alive).Select(static node => node.Node);

    /// <summary>The HTTP addresses (<c>HOST:PORT</c>) of the routers connected to this process.</summary>
    public IReadOnlyList<string> Routers { get; init; } = [];

    /// <summary>This process's memory use, including its working memory; null for a process without replicas.</summary>
    public MemoryStatus? Memory { get; init; }

    /// <summary>The highest number that any shard ever had. A new shard needs a higher one.</summary>
    public ShardId HighestShard { get; init; }

    /// <summary>How many voters a shard should have; null if that is not known or not fixed.</summary>
    public int? Replicas { get; init; }

    /// <summary>The shards that name this node as a voter, although it has no replica of them, as after the loss of its disk.</summary>
    public IReadOnlyList<ShardId> MissingReplicas { get; init; } = [];

    /// <summary>An operator has removed this node, and it is in no shard.</summary>
    public bool IsDrained { get; init; }

    /// <summary>
    /// Computes the planned moves of replicas, which takes a while for many shards. Returns null if there is nothing to report.
    /// </summary>
    public Func<PlacementDocument?> Placement { get; init; } = static () => null;

    /// <summary>Counts the shards that lack copies or zones, which takes a while for many shards. Returns null if none is known.</summary>
    public Func<Redundancy?> Redundancy { get; init; } = static () => null;

    /// <summary>How far an upgrade of the cluster is; null while no shard is known.</summary>
    public UpgradeStatus? Upgrade { get; init; }

    /// <summary>This node has converted old data, and the operator has not finished the upgrade yet.</summary>
    public bool IsBetweenConversionAndFinish { get; init; }

    /// <summary>The last backup; null while this process does not know.</summary>
    public LastBackupDocument? LastBackup { get; init; }

    /// <summary>The cluster's quotas.</summary>
    public QuotaTable Quotas { get; init; } = QuotaTable.Empty;
}

/// <summary>The memory of a node, in bytes (docs/operate/plan.md).</summary>
/// <param name="Used">The working memory in use: all data in memory except the cache and the unwritten changes.</param>
/// <param name="Budget">The limit of the working memory.</param>
public sealed record MemoryStatus(long Used, long Budget)
{
    /// <summary>What each part of the process may take.</summary>
    public required MemoryAccounts Accounts { get; init; }

    /// <summary>All data in memory.</summary>
    public long AllData => Used + Cache + Unwritten;

    /// <summary>
    /// The use and the limit of the resource that is nearer to making the node refuse writes: the working memory, or the disk space for
    /// records.
    /// </summary>
    public (long Used, long Limit) NearestLimit
    {
        get
        {
            var stored = OnDisk + Unwritten;
            var capacity = stored + UsableSpace;
            var isDiskFuller = stored > 0 && (double)stored / capacity > (double)Used / Budget;
            return isDiskFuller ? (stored, capacity) : (Used, Budget);
        }
    }

    /// <summary>The cached records, which are evicted when anything else needs the memory.</summary>
    public long Cache { get; init; }

    /// <summary>The changes that wait for their checkpoint.</summary>
    public long Unwritten { get; init; }

    /// <summary>The size of the files with the records.</summary>
    public long OnDisk { get; init; }

    /// <summary>By how much the records may grow: on the disk, and in memory too until an upgrade is finished.</summary>
    public long UsableSpace { get; init; }

    /// <summary>The reads so far that found all in memory, and those that waited for the disk.</summary>
    public (long Hits, long Misses) Lookups { get; init; }
}

/// <summary>A node. Addresses are <c>HOST:PORT</c>; null if not known yet, or off.</summary>
public sealed record NodeStatus(NodeId Node, string? Http, string Rpc, string? Resp, bool Alive)
{
    /// <summary>The node's address for clients of a Redis Cluster.</summary>
    public string? RespCluster { get; init; }

    /// <summary>The node's address for clients of Redis Sentinel.</summary>
    public string? RespSentinel { get; init; }

    /// <summary>The node's address that Sentinels list as a replica.</summary>
    public string? RespReplica { get; init; }

    /// <summary>The node has begun a graceful shutdown, and has not started again since.</summary>
    public bool IsShuttingDown { get; init; }

    /// <summary>The node's zone; null if it has none.</summary>
    public string? Zone { get; init; }

    /// <summary>The release that the node runs; null while it is not connected.</summary>
    public Release? Release { get; init; }

    /// <summary>How far its clock is ahead of this process's, in milliseconds; null if unknown.</summary>
    public long? ClockAheadMs { get; init; }
}

/// <summary>A shard, as far as known here.</summary>
/// <param name="Shard">Its number.</param>
/// <param name="State">joining, active, leaving or retired.</param>
/// <param name="Mode">The replication mode.</param>
/// <param name="Leader">None while unknown.</param>
/// <param name="Term">The highest term heard of.</param>
/// <param name="Voters">Node ids.</param>
/// <param name="Learners">Node ids.</param>
/// <param name="InSync">Node ids.</param>
/// <param name="Ranges">The slots owned, as inclusive ranges, in order.</param>
/// <param name="Version">The descriptor's version, as text.</param>
/// <param name="Moves">Moves from and to the shard; null or empty for none. Current at its leader, some seconds old elsewhere.</param>
public sealed record ShardStatus(
    ShardId Shard,
    string State,
    string Mode,
    NodeId Leader,
    Term Term,
    IReadOnlyList<NodeId> Voters,
    IReadOnlyList<NodeId> Learners,
    IReadOnlyList<NodeId> InSync,
    IReadOnlyList<(int First, int Last)> Ranges,
    string Version,
    IReadOnlyList<MoveSummary>? Moves = null)
{
    /// <summary>The transfers that the shard's leader is sending, as of a few seconds ago.</summary>
    public IReadOnlyList<TransferDocument> Transfers { get; init; } = [];

    /// <summary>The voter that leads it when leaders are spread over the nodes; none if it has no voters.</summary>
    public NodeId Preferred { get; init; }

    /// <summary>The shard now replicates without its log (mode quorum or async), so any voter serves.</summary>
    public bool IsOpen { get; init; }

    /// <summary>The format level of its log.</summary>
    public int Level { get; init; } = FormatLevel.Newest;

    /// <summary>The version of the ring that it uses.</summary>
    public int Ring { get; init; } = Topology.Ring.First;

    /// <summary>Slot moves are paused, so the shard starts no new ones.</summary>
    public bool IsPaused { get; init; }
}

/// <summary>A replica's role in its group's configuration.</summary>
public enum Standing
{
    /// <summary>The replica votes.</summary>
    Voter = 0,

    /// <summary>The replica receives the log, or is about to, and does not vote yet.</summary>
    Learner = 1,

    /// <summary>The replica was removed, and is deleted soon, unless it stays for the operator.</summary>
    Removed = 2,
}

/// <summary>
/// The status of a replica on this node.
/// <para>A replica that is not <paramref name="Admitted"/> may not vote yet. Either another data directory is the shard's member under this
/// node's name (<paramref name="MembershipIsTaken"/>), or the replica has yet to hear from the nodes in <paramref name="Awaited"/> (null
/// for none).</para>
/// <para><paramref name="Voters"/> and <paramref name="Learners"/> are those of the newest configuration that the replica knows to be
/// committed. <paramref name="Slots"/> is the number of hash slots that the shard owns, as applied here. <paramref name="Moves"/> are the
/// shard's slot moves, null unless this replica leads.</para>
/// </summary>
public sealed record ReplicaStatus(
    ShardId Shard,
    Role Role,
    Term Term,
    NodeId Leader,
    LogIndex CommitIndex,
    LogIndex LastApplied,
    LogIndex LastLogIndex,
    LogIndex SnapshotIndex,
    IReadOnlyList<NodeId> Voters,
    IReadOnlyList<NodeId> Learners,
    bool Admitted,
    long Keys,
    long Bytes,
    bool MembershipIsTaken = false,
    LogIndex LogBase = default,
    IReadOnlyList<NodeId>? Awaited = null,
    Standing Standing = Standing.Voter,
    int Slots = 0,
    IReadOnlyList<MoveSummary>? Moves = null)
{
    /// <summary>Proof, found by this replica, that the data directory was rolled back; else null.</summary>
    public Rollback? Rollback { get; init; }

    /// <summary>The members that hold different data, if this replica knows of any; else null.</summary>
    public Divergence? Divergence { get; init; }

    /// <summary>The replica knows that members differ, and is still a member itself.</summary>
    public bool ReportsDivergence => Divergence is not null && !MembershipIsTaken && Standing != Standing.Removed;

    /// <summary>The data directory was rolled back, so the replica takes no part.</summary>
    public bool IsRolledBack { get; init; }

    /// <summary>Since its start, the replica has not yet applied the log up to <see cref="CatchUpTarget"/>.</summary>
    public bool IsCatchingUp { get; init; }

    /// <summary>The commit index that the replica first heard from its leader; 0 before that.</summary>
    public LogIndex CatchUpTarget { get; init; }

    /// <summary>The shard is changing its voters, and needs a majority of both the old and the new ones.</summary>
    public bool IsJoint { get; init; }

    /// <summary>The node's disk is full, so the replica stores no new entries.</summary>
    public bool IsDiskFull { get; init; }

    /// <summary>The check for a rollback is over for good.</summary>
    public bool IsChecked { get; init; }

    /// <summary>The voters whose answers the rollback check is waiting for. The replica takes no part in its group meanwhile.</summary>
    public IReadOnlyList<NodeId> AwaitedWitnesses { get; init; } = [];

    /// <summary>How many of the replica's records belong to Redis databases.</summary>
    public long DatabaseKeys { get; init; }

    /// <summary>The events that the replica keeps for watches.</summary>
    public WatchHistoryStatus WatchHistory { get; init; }

    /// <summary>The replica's cross-shard transactions; null if it has seen none.</summary>
    public TransactionsStatus? Transactions { get; init; }

    /// <summary>How many requests wait here, by <see cref="WaitReason"/>; null if none does.</summary>
    public IReadOnlyDictionary<WaitReason, int>? Waiting { get; init; }

    /// <summary>See <see cref="Replica.Databases"/>.</summary>
    public IReadOnlyList<DatabaseSize> Databases { get; init; } = [];

    /// <summary>The quotas of which a part is allotted to this replica's shard, with their use.</summary>
    public IReadOnlyList<QuotaUse> Quotas { get; init; } = [];

    /// <summary>The version of the table of quotas in its log.</summary>
    public ulong QuotaVersion { get; init; }

    /// <inheritdoc cref="ReplicaQuotas.IsStuck"/>
    public bool IsEvictionStuck { get; init; }

    /// <summary>This replica sends a snapshot, or slots of a large shard. A new leader would repeat some of that work.</summary>
    public bool RunsTransfer { get; init; }

    /// <summary>The replica's group is idle: heartbeats between nodes replace the group's own.</summary>
    public bool IsQuiet { get; init; }

    /// <summary>The current period of replication without the log (mode quorum or async), as this replica sees it; else null.</summary>
    public EpochStatus? Epoch { get; init; }
}
