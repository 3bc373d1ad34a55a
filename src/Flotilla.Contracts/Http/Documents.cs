using System.Text.Json.Serialization;

namespace Flotilla.Contracts.Http;

/// <summary>Body of <c>PUT /kv/{key}</c>. Exactly one of the two values must be given.</summary>
/// <param name="Value">The value as text.</param>
/// <param name="ValueBase64">The value as base64, if it is not UTF-8.</param>
/// <param name="TtlSeconds">The time to live in seconds of log time; null for no expiry.</param>
public sealed record PutRequest(string? Value, string? ValueBase64 = null, double? TtlSeconds = null);

/// <summary>Answer to a write.</summary>
public sealed record PutResponse(string? Key, string? KeyBase64, string Version);

/// <summary>Answer to a write with <c>?prepare=true</c>, which stores nothing: the <c>Idempotency-Key</c> for the real write.</summary>
public sealed record PreparedResponse(string? Key, string? KeyBase64, string IdempotencyKey);

/// <summary>Answer to a get, and one item of a listing. Keys and values that are not UTF-8 are in base64.</summary>
public sealed record RecordDocument(string? Key, string? KeyBase64, string? Value, string? ValueBase64, string Version)
{
    /// <summary>
    /// Null for a string. <c>hash</c>: the value is a JSON object with the fields of a Redis hash. <c>hash-base64</c>: the same with all
    /// names and values in base64, because one of them is not UTF-8. <c>list</c>, <c>set</c>, <c>zset</c>, <c>stream</c>,
    /// <c>hash-large</c>: the value is a JSON object with <c>length</c> and <c>bytes</c>. Later releases may add types.
    /// </summary>
    public string? Type { get; init; }

    /// <summary>When the record expires, in milliseconds since the Unix epoch. Absent for never, and in watches.</summary>
    public long? ExpiresAtMs { get; init; }

    /// <summary>In a watch without values: the <see cref="ValueDigest"/> of the value that was put.</summary>
    public string? Digest { get; init; }
}

/// <summary>Answer to a delete.</summary>
public sealed record DeleteResponse(string? Key, string? KeyBase64, bool Deleted);

/// <summary>Answer to <c>GET /kv</c>: an ordered page. <paramref name="Cursor"/> is null on the last one.</summary>
public sealed record ListResponse(IReadOnlyList<RecordDocument> Items, string? Cursor);

/// <summary>A key without its record.</summary>
public sealed record KeyDocument(string? Key, string? KeyBase64);

/// <summary>
/// Answer to <c>GET /kv?keys=</c>: the existing records, in the order of their keys in the request, and the keys without a
/// record.
/// </summary>
public sealed record TogetherResponse(IReadOnlyList<RecordDocument> Items, IReadOnlyList<KeyDocument> Missing);

/// <summary>
/// A problem (RFC 9457) with Flotilla's stable <paramref name="Code"/>.
/// <list type="bullet">
/// <item><c>key_expired</c> comes with the shard's <paramref name="LogTimeMs"/>, in milliseconds since the Unix epoch, or with
/// the <paramref name="Stretch"/> of its log for which new keys are valid.</item>
/// <item><paramref name="Shards"/>: if one shard refused a change, the state of the change in each shard, because the others
/// continue.</item>
/// <item><c>not_joined</c> comes with the <paramref name="Node"/> that has not joined.</item>
/// </list>
/// </summary>
public sealed record Problem(
    string Type, string Title, int Status, string? Detail, string Code, LeaderHint? Leader = null, string? Version = null,
    long? LogTimeMs = null, IReadOnlyList<ShardChangeDocument>? Shards = null, WaitingDocument? Node = null, string? Stretch = null)
{
    /// <summary>
    /// In an atomic batch: the index of the command that failed, from 0; absent if the batch was refused for another reason.
    /// </summary>
    public int? Command { get; init; }

    /// <summary>With the code <c>not_joined</c> from a node that is starting: the node's name. Absent before release 1.10.0.</summary>
    public string? StartingNode { get; init; }

    /// <summary>With <c>indeterminate</c>: true if no retry can find out the result any more; otherwise absent.</summary>
    public bool? Forgotten { get; init; }

    /// <summary>With <c>overloaded</c>: true if the request needs more memory than even an idle node has; otherwise absent.</summary>
    public bool? Permanent { get; init; }
}

/// <summary>
/// A node that has not joined a cluster yet: its name, the RPC address at which it can be added, and the shard that it is for;
/// null for any.
/// </summary>
public sealed record WaitingDocument(string Id, string Rpc, int? Shard);

/// <summary>The leader, as far as known.</summary>
public sealed record LeaderHint(string? Node, string? Http);

/// <summary>Answer to <c>GET /config</c>.</summary>
public sealed record ConfigDocument(IReadOnlyList<NodeDocument> Nodes, IReadOnlyList<ShardDocument> Shards)
{
    /// <summary>The prefixes of the keys that the asking user may write; absent if that user may write all keys.</summary>
    public IReadOnlyList<string>? WritablePrefixes { get; init; }
}

/// <summary>A node of the cluster. Addresses are <c>HOST:PORT</c>.</summary>
public sealed record NodeDocument(string Id, string? Http, string? Rpc, string? Resp, bool Alive)
{
    /// <summary>The address for clients of a Redis Cluster; absent if there is none.</summary>
    public string? RespCluster { get; init; }

    /// <summary>The address for clients of Redis Sentinel; absent if there is none.</summary>
    public string? RespSentinel { get; init; }

    /// <summary>The node's zone; absent if it has none.</summary>
    public string? Zone { get; init; }

    /// <summary>The node's release; absent while it is not connected.</summary>
    public string? Release { get; init; }

    /// <summary>The lowest and the highest format level that this release reads; absent while the node is not connected.</summary>
    public IReadOnlyList<int>? FormatLevels { get; init; }

    /// <summary>
    /// How far the node's clock is ahead of that of the answering process, in milliseconds, below 0 if it is behind; absent if unknown.
    /// </summary>
    public long? ClockAheadMs { get; init; }
}

/// <summary>
/// A shard of the cluster. <paramref name="Moves"/> are the slot moves from and to it; absent if there are none. They are current
/// if its leader answers, and otherwise some seconds old. <paramref name="Open"/>: in the modes quorum and async, whether a
/// register epoch is open; if not, the shard replicates as in raft. Absent in other modes.
/// </summary>
public sealed record ShardDocument(
    int Id,
    string State,
    string Mode,
    string? Leader,
    ulong Term,
    IReadOnlyList<string> Voters,
    IReadOnlyList<string> Learners,
    IReadOnlyList<string> InSync,
    int Slots,
    IReadOnlyList<int[]> Ranges,
    string Version,
    IReadOnlyList<MoveDocument>? Moves = null,
    bool? Open = null)
{
    /// <summary>The format level of its log; absent for the first one.</summary>
    public int? FormatLevel { get; init; }

    /// <summary>The version of its ring; absent for the first one.</summary>
    public int? Ring { get; init; }

    /// <summary>True if an operator has paused its moves; otherwise absent.</summary>
    public bool? Paused { get; init; }

    /// <summary>What its leader is sending, some seconds ago; absent for nothing.</summary>
    public IReadOnlyList<TransferDocument>? Transfers { get; init; }
}

/// <summary>
/// A slot move, as one of its shards sees it.
/// <list type="bullet">
/// <item><paramref name="Direction"/> is <c>out</c> or <c>in</c>, and <paramref name="Shard"/> is the other shard.</item>
/// <item><paramref name="Stage"/> is offering, comparing, staging, catching-up, prepared, frozen or ending.</item>
/// <item><paramref name="Slots"/> is 0 once the move is decided.</item>
/// <item><paramref name="Records"/> and <paramref name="Bytes"/> were sent by the current leader, or stored.
/// <paramref name="RecordsTotal"/> is the approximate total, if known.</item>
/// <item><paramref name="BeganMs"/> is the shard's log time at the start, in milliseconds since the Unix epoch.</item>
/// </list>
/// </summary>
public sealed record MoveDocument(
    int Shard,
    string Direction,
    string Stage,
    int Slots,
    long Records,
    long? RecordsTotal,
    long? Bytes,
    long? BeganMs);

/// <summary>A problem that an operator should know.</summary>
/// <param name="Level"><see cref="Bad"/> if requests fail or a node is down, and otherwise <see cref="Warning"/>.</param>
/// <param name="Text">What is the matter, and what to do.</param>
/// <param name="Command">A command line that mends it; absent if there is none.</param>
public sealed record StatusProblem(string Level, string Text, string? Command = null)
{
    /// <summary>The <see cref="Level"/> of an outage.</summary>
    public const string Bad = "bad";

    /// <summary>The <see cref="Level"/> of all that may become one.</summary>
    public const string Warning = "warning";

    /// <summary>A command line that only looks, and comes first because <see cref="Command"/> can't be undone; else absent.</summary>
    public string? Check { get; init; }

    /// <summary>
    /// One of <see cref="StatusKinds"/>. Programs decide by the kind, because <see cref="Text"/> may be reworded in any release.
    /// Absent before release 1.10.0.
    /// </summary>
    public string? Kind { get; init; }

    /// <summary>The node or router that has the problem; absent unless the problem is about exactly one.</summary>
    public string? Node { get; init; }

    /// <summary>The shard that has the problem; may be absent, and always is if the problem is about several shards.</summary>
    public int? Shard { get; init; }

    /// <summary>Text and commands in one line.</summary>
    public override string ToString() => Command is null ? Text
        : Check is null ? $"{Text.TrimEnd('.')}: {Command}"
        : $"{Text} Look first: {Check}  Last resort: {Command}";
}

/// <summary>
/// Answer to <c>GET /raft/status</c>. <paramref name="Warnings"/> describes problems of the answering process; absent if there
/// are none.
/// </summary>
public sealed record RaftStatusDocument(string Node, IReadOnlyList<ReplicaDocument> Shards, IReadOnlyList<string>? Warnings = null)
{
    /// <summary>The same problems with their commands; absent if there are none.</summary>
    public IReadOnlyList<StatusProblem>? Problems { get; init; }

    /// <summary>The nodes that do not answer this one; absent if there are none.</summary>
    public IReadOnlyList<string>? Silent { get; init; }

    /// <summary>True if the answering node makes no progress; otherwise absent, as before release 1.10.0.</summary>
    public bool? Stalled { get; init; }

    /// <summary>True if the answering node's disk is too full to store writes; otherwise absent, as before release 1.10.0.</summary>
    public bool? DiskFull { get; init; }

    /// <summary>The longest key that the answering process takes; absent before release 1.9.0.</summary>
    public int? MaxKeyBytes { get; init; }

    /// <summary>The longest value that the answering process takes; absent before release 1.9.0.</summary>
    public int? MaxValueBytes { get; init; }

    /// <summary>The answering node's memory for data.</summary>
    public MemoryDocument? Memory { get; init; }
}

/// <summary>The memory that a node's data uses beside its cache, and its limit, in bytes (docs/operate/plan.md).</summary>
public sealed record MemoryDocument(long Used, long Budget)
{
    /// <summary>The node's records on disk; null from releases that keep all in memory.</summary>
    public StorageDocument? Storage { get; init; }
}

/// <summary>A node's records on disk, and their cache. Sizes are in bytes.</summary>
/// <param name="OnDisk">The size of their files.</param>
/// <param name="Room">By how much they may grow.</param>
/// <param name="Cache">The memory that caches them.</param>
/// <param name="Unwritten">The memory of changes that wait for a checkpoint.</param>
/// <param name="Hits">Reads since the start that found all in memory.</param>
/// <param name="Misses">Those that waited for the disk.</param>
public sealed record StorageDocument(long OnDisk, long Room, long Cache, long Unwritten, long Hits, long Misses);

/// <summary>
/// A replica on the answering node. <paramref name="Role"/> is leader, follower, candidate, learner, or removed if it is no
/// member any more. <paramref name="Epoch"/> is the current register epoch; absent if there is none.
/// </summary>
public sealed record ReplicaDocument(
    int Shard,
    string Role,
    ulong Term,
    string? Leader,
    ulong CommitIndex,
    ulong LastApplied,
    ulong LastLogIndex,
    ulong SnapshotIndex,
    IReadOnlyList<string> Voters,
    IReadOnlyList<string> Learners,
    bool Admitted,
    long Keys,
    long Bytes,
    EpochDocument? Epoch = null)
{
    /// <summary>The shard's Redis databases with records: the numbered ones and the largest others, up to 64. Absent for none.</summary>
    public IReadOnlyList<DatabaseDocument>? Databases { get; init; }

    /// <summary>Its transactions of several shards. Absent if it has seen none.</summary>
    public TransactionsDocument? Transactions { get; init; }

    /// <summary>True while the shard needs a majority of both its old and its new voters; otherwise absent.</summary>
    public bool? JointConsensus { get; init; }
}

/// <summary>The transactions of several shards at one shard (docs/operate/monitor.md).</summary>
/// <param name="Committed">Those that it has decided to commit, while this process led it.</param>
/// <param name="Conflicts">Attempts that it has turned away in that time.</param>
/// <param name="Open">Those that have keys locked here.</param>
/// <param name="OldestMs">The age of the oldest open one; absent for none.</param>
/// <param name="WaitsFor">The shard that decides that one.</param>
public sealed record TransactionsDocument(long Committed, long Conflicts, int Open, long? OldestMs = null, int? WaitsFor = null);

/// <summary>A Redis database. <paramref name="Bytes"/> is the size of its keys and values.</summary>
public sealed record DatabaseDocument(string Name, long Keys, long Bytes);

/// <summary>
/// A register epoch (docs/internals/registers.md), as one replica sees it. <paramref name="Index"/> is the log entry that began it.
/// <paramref name="Phase"/> is opening, open, sealing or merging. <paramref name="Keys"/> and <paramref name="Bytes"/> are the
/// size of the replica's overlay. <paramref name="Missing"/> lists the voters for which the leader waits; absent if there are
/// none, and at other replicas.
/// </summary>
public sealed record EpochDocument(ulong Index, string Phase, long Keys, long Bytes, IReadOnlyList<string>? Missing);

/// <summary>Answer to <c>GET /status</c>. <paramref name="Warnings"/> as in <see cref="RaftStatusDocument"/>.</summary>
public sealed record StatusDocument(
    string Node,
    bool Router,
    string ClusterId,
    IReadOnlyList<NodeDocument> Nodes,
    IReadOnlyList<ShardDocument> Shards,
    long TopologyAgeMs,
    IReadOnlyList<string>? Warnings = null)
{
    /// <summary>The problems of the answering process and, as far as it knows, of the cluster; absent if there are none.</summary>
    public IReadOnlyList<StatusProblem>? Problems { get; init; }

    /// <summary>How many voters a shard should have; absent if that is not known or not fixed.</summary>
    public int? Replicas { get; init; }

    /// <summary>The answering node's memory for data; absent for a router.</summary>
    public MemoryDocument? Memory { get; init; }

    /// <summary>The upgrade that can still be finished; absent if there is none.</summary>
    public UpgradeDocument? Upgrade { get; init; }

    /// <summary>The last backup; absent if the answering process can't tell.</summary>
    public LastBackupDocument? LastBackup { get; init; }

    /// <summary>Where the replicas are going; absent if no node has a zone, and none is being removed.</summary>
    public PlacementDocument? Placement { get; init; }

    /// <summary>How many quotas <c>GET /quotas</c> lists; absent for none.</summary>
    public int? Quotas { get; init; }
}

/// <summary>
/// An unfinished upgrade. Shards are at format level <paramref name="Level"/>, and can reach <paramref name="Newest"/>.
/// <paramref name="InTheWay"/> has a sentence for each process that prevents this; empty if there is none.
/// </summary>
public sealed record UpgradeDocument(int Level, int Newest, IReadOnlyList<string> InTheWay);

/// <summary>
/// Body of <c>PUT /config/mode</c>: the mode and the shards; null for all. <paramref name="Force"/> leaves async without the
/// voters that do not answer.
/// </summary>
public sealed record ModeRequest(string Mode, IReadOnlyList<int>? Shards, bool? Force = null);

/// <summary>
/// Body of <c>PUT /config/ring</c>: the version of the ring, and whether slot moves are paused. Null leaves a setting as it is.
/// </summary>
public sealed record RingRequest(int? Version = null, bool? Paused = null);

/// <summary>
/// Answer to a change of the cluster. If <paramref name="Done"/> is false, the change continues by itself. Repeat the request to
/// see its progress.
/// </summary>
public sealed record ChangeDocument(string? Node, bool Done, IReadOnlyList<ShardChangeDocument> Shards)
{
    /// <summary>The certificates of a removed node are refused; absent if they are not, or if that was not asked for.</summary>
    public bool? Revoked { get; init; }

    /// <summary>The added node has a zone, and so gets its share of the replicas by itself; otherwise absent.</summary>
    public bool? Admitted { get; init; }

    /// <summary>Sentences about the copies or the zone tolerance that the removal of a node costs; absent if there are none.</summary>
    public IReadOnlyList<string>? Warnings { get; init; }
}

/// <summary>The progress of a change in one shard, which <paramref name="Detail"/> describes.</summary>
public sealed record ShardChangeDocument(int Shard, bool Done, string? Detail)
{
    /// <summary>After the dry run of a recovery: stands for what it has shown. Send it with the confirmation.</summary>
    public string? Plan { get; init; }
}

/// <summary>
/// Answer to <c>/addshard</c> and <c>/removeshard</c>. <paramref name="State"/> is the shard's current state; the change
/// continues by itself. <paramref name="Node"/> is the node on which a new shard is created.
/// </summary>
public sealed record ShardLifeDocument(int Shard, string State, string? Node, string? Detail);

/// <summary>Source-generated JSON for all documents: camelCase, nulls left out.</summary>
[JsonSourceGenerationOptions(
    PropertyNamingPolicy = JsonKnownNamingPolicy.CamelCase,
    DefaultIgnoreCondition = JsonIgnoreCondition.WhenWritingNull)]
[JsonSerializable(typeof(PutRequest))]
[JsonSerializable(typeof(PutResponse))]
[JsonSerializable(typeof(PreparedResponse))]
[JsonSerializable(typeof(RecordDocument))]
[JsonSerializable(typeof(DeleteResponse))]
[JsonSerializable(typeof(ListResponse))]
[JsonSerializable(typeof(TogetherResponse))]
[JsonSerializable(typeof(ElementsResponse))]
[JsonSerializable(typeof(TrafficDocument))]
[JsonSerializable(typeof(SizesDocument))]
[JsonSerializable(typeof(QuotasDocument))]
[JsonSerializable(typeof(QuotaSetting))]
[JsonSerializable(typeof(Problem))]
[JsonSerializable(typeof(ConfigDocument))]
[JsonSerializable(typeof(RaftStatusDocument))]
[JsonSerializable(typeof(OkToStopDocument))]
[JsonSerializable(typeof(StatusDocument))]
[JsonSerializable(typeof(ModeRequest))]
[JsonSerializable(typeof(RingRequest))]
[JsonSerializable(typeof(ChangeDocument))]
[JsonSerializable(typeof(ShardLifeDocument))]
[JsonSerializable(typeof(BackupSnapshotDocument))]
public sealed partial class DocumentsJson : JsonSerializerContext;
