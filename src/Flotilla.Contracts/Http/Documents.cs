using System.Text.Json.Serialization;

namespace Flotilla.Contracts.Http;

/// <summary>
/// The JSON body of <c>PUT /kv/{key}</c>. Set exactly one of <paramref name="Value"/> and <paramref name="ValueBase64"/>.
/// </summary>
/// <param name="Value">The value as text.</param>
/// <param name="ValueBase64">The value as base64, if it is not UTF-8.</param>
/// <param name="TtlSeconds">The time to live in seconds, measured by the shard's clock; null for no expiry.</param>
public sealed record PutRequest(string? Value, string? ValueBase64 = null, double? TtlSeconds = null);

/// <summary>The response to a write, with the key and its new version. A key that is not UTF-8 is in <c>KeyBase64</c>.</summary>
public sealed record PutResponse(string? Key, string? KeyBase64, string Version);

/// <summary>
/// The response to a write with <c>?prepare=true</c>, which stores nothing. It contains the <c>Idempotency-Key</c> to send with the actual
/// write.
/// </summary>
public sealed record PreparedResponse(string? Key, string? KeyBase64, string IdempotencyKey);

/// <summary>
/// A record, as returned by a get or in a listing. A key or value that is not UTF-8 is in <c>KeyBase64</c> or <c>ValueBase64</c> instead.
/// </summary>
public sealed record RecordDocument(string? Key, string? KeyBase64, string? Value, string? ValueBase64, string Version)
{
    /// <summary>
    /// Gets the Redis type of the record; null for a string. For <c>hash</c>, the value is a JSON object with the fields of the hash. For
    /// <c>hash-base64</c>, all names and values in that object are in base64, because one of them is not UTF-8. For <c>list</c>,
    /// <c>set</c>, <c>zset</c>, <c>stream</c> and <c>hash-large</c>, the value is only a JSON summary with <c>length</c> and <c>bytes</c>.
    /// Later releases may add types.
    /// </summary>
    public string? Type { get; init; }

    /// <summary>
    /// Gets the expiry time in milliseconds since the Unix epoch. Null if the record does not expire, and in watch events.
    /// </summary>
    public long? ExpiresAtMs { get; init; }

    /// <summary>Gets the <see cref="ValueDigest"/> of the written value in a watch without values; otherwise null.</summary>
    public string? Digest { get; init; }
}

/// <summary>The response to a delete. <c>Deleted</c> is false if the key did not exist.</summary>
public sealed record DeleteResponse(string? Key, string? KeyBase64, bool Deleted);

/// <summary>
/// The response to <c>GET /kv</c>: one page of records in key order. <paramref name="Cursor"/> selects the next page, and is null on the
/// last page.
/// </summary>
public sealed record ListResponse(IReadOnlyList<RecordDocument> Items, string? Cursor);

/// <summary>A key, as text or, if it is not UTF-8, as base64.</summary>
public sealed record KeyDocument(string? Key, string? KeyBase64);

/// <summary>
/// The response to <c>GET /kv?keys=</c>. <c>Items</c> has the existing records in the order of the requested keys, and <c>Missing</c> has
/// the keys that do not exist.
/// </summary>
public sealed record TogetherResponse(IReadOnlyList<RecordDocument> Items, IReadOnlyList<KeyDocument> Missing);

/// <summary>
/// An error response (RFC 9457 problem details) with Flotilla's stable error <paramref name="Code"/>.
/// <para>For <c>key_expired</c>, the response helps the client to generate new idempotency keys. It has either the shard's time in
/// <paramref name="LogTimeMs"/> (milliseconds since the Unix epoch), or in <paramref name="Stretch"/> the current period of the shard's
/// log, for which the new keys must be made.</para>
/// <para>For <c>not_joined</c>, <paramref name="Node"/> is the node that has not joined.</para>
/// <para>If one shard rejected a cluster change, the other shards still continue with the change. <paramref name="Shards"/> then has its
/// state in each shard.</para>
/// </summary>
public sealed record Problem(
    string Type, string Title, int Status, string? Detail, string Code, LeaderHint? Leader = null, string? Version = null,
    long? LogTimeMs = null, IReadOnlyList<ShardChangeDocument>? Shards = null, WaitingDocument? Node = null, string? Stretch = null)
{
    internal const string ExhaustedQuota = "quota";
    internal const string ExhaustedDisk = "disk";

    /// <summary>
    /// Gets the zero-based index of the command that failed in an atomic batch; null if the error is not about one command.
    /// </summary>
    public int? Command { get; init; }

    /// <summary>
    /// Gets the name of the node if the code is <c>not_joined</c> and the node is still starting; otherwise null, as always before release
    /// 1.10.0.
    /// </summary>
    public string? StartingNode { get; init; }

    /// <summary>Gets true if the code is <c>indeterminate</c> and a retry can no longer determine the outcome; otherwise null.</summary>
    public bool? Forgotten { get; init; }

    /// <summary>
    /// Gets true if the code is <c>overloaded</c> and the request needs more memory than even an idle node has; otherwise null.
    /// </summary>
    public bool? Permanent { get; init; }

    /// <summary>
    /// Gets <c>quota</c> or <c>disk</c> if the code is <c>overloaded</c> and the write is rejected until someone frees space or raises the
    /// quota; otherwise null.
    /// </summary>
    public string? Exhausted { get; init; }
}

/// <summary>
/// A node that is waiting to join a cluster. <c>Id</c> is its name, and <c>Rpc</c> is the address at which it can be added. <c>Shard</c> is
/// the shard that it wants to join, or null for any shard.
/// </summary>
public sealed record WaitingDocument(string Id, string Rpc, int? Shard);

/// <summary>The name and HTTP address of a shard's leader. Each is null if it is unknown.</summary>
public sealed record LeaderHint(string? Node, string? Http);

/// <summary>The response to <c>GET /config</c>: the nodes and shards of the cluster.</summary>
public sealed record ConfigDocument(IReadOnlyList<NodeDocument> Nodes, IReadOnlyList<ShardDocument> Shards)
{
    /// <summary>Gets the key prefixes that the requesting user may write; null if the user may write all keys.</summary>
    public IReadOnlyList<string>? WritablePrefixes { get; init; }
}

/// <summary>A node of the cluster. Addresses are <c>HOST:PORT</c>.</summary>
public sealed record NodeDocument(string Id, string? Http, string? Rpc, string? Resp, bool Alive)
{
    /// <summary>Gets the address for Redis Cluster clients; null if the node has none.</summary>
    public string? RespCluster { get; init; }

    /// <summary>Gets the address for Redis Sentinel clients; null if the node has none.</summary>
    public string? RespSentinel { get; init; }

    /// <summary>Gets the zone of the node; null if it has none.</summary>
    public string? Zone { get; init; }

    /// <summary>Gets the Flotilla release that the node runs; null while the node is not connected.</summary>
    public string? Release { get; init; }

    /// <summary>Gets the lowest and the highest format level that the node can read; null while the node is not connected.</summary>
    public IReadOnlyList<int>? FormatLevels { get; init; }

    /// <summary>
    /// Gets how many milliseconds the node's clock is ahead of the responding process's clock. Negative if it is behind, and null if
    /// unknown.
    /// </summary>
    public long? ClockAheadMs { get; init; }
}

/// <summary>
/// A shard of the cluster. <paramref name="Moves"/> lists the slot moves from and to the shard, and is null if there are none. The list is
/// current if the shard's leader responds, and otherwise a few seconds old. In <c>quorum</c> and <c>async</c> mode, <paramref name="Open"/>
/// is false while the shard temporarily replicates as in <c>raft</c> mode. In other modes it is null.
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
    /// <summary>Gets the format level of the shard's log; null for the first level.</summary>
    public int? FormatLevel { get; init; }

    /// <summary>Gets the version of the hash ring that the shard uses; null for the first version.</summary>
    public int? Ring { get; init; }

    /// <summary>Gets true if an operator has paused the shard's slot moves; otherwise null.</summary>
    public bool? Paused { get; init; }

    /// <summary>Gets the data transfers that the shard's leader was sending a few seconds ago; null if there were none.</summary>
    public IReadOnlyList<TransferDocument>? Transfers { get; init; }
}

/// <summary>
/// A slot move, as seen by one of its two shards. <paramref name="Direction"/> is <c>out</c> or <c>in</c>, and <paramref name="Shard"/> is
/// the other shard. <paramref name="Stage"/> is offering, comparing, staging, catching-up, prepared, frozen or ending.
/// <paramref name="Slots"/> is the number of slots, or 0 once the move is decided.
/// </summary>
/// <remarks>
/// <paramref name="Records"/> and <paramref name="Bytes"/> count what the current leader has sent, or what the receiving shard has stored.
/// <paramref name="RecordsTotal"/> is the approximate total, if known. <paramref name="BeganMs"/> is the start time by the shard's clock,
/// in milliseconds since the Unix epoch.
/// </remarks>
public sealed record MoveDocument(
    int Shard,
    string Direction,
    string Stage,
    int Slots,
    long Records,
    long? RecordsTotal,
    long? Bytes,
    long? BeganMs);

/// <summary>A problem in the cluster that needs an operator's attention.</summary>
/// <param name="Level"><see cref="Bad"/> if requests fail or a node is down, and otherwise <see cref="Warning"/>.</param>
/// <param name="Text">What is wrong, and what to do about it.</param>
/// <param name="Command">A command line that fixes the problem; null if there is none.</param>
public sealed record StatusProblem(string Level, string Text, string? Command = null)
{
    /// <summary>The <see cref="Level"/> of an outage.</summary>
    public const string Bad = "bad";

    /// <summary>The <see cref="Level"/> of a problem that may lead to an outage.</summary>
    public const string Warning = "warning";

    /// <summary>Gets a read-only diagnostic command to run first, because <see cref="Command"/> cannot be undone; otherwise null.</summary>
    public string? Check { get; init; }

    /// <summary>
    /// Gets the kind of the problem, which is one of <see cref="StatusKinds"/>. Programs should test the kind, because
    /// <see cref="Text"/> can change in any release.
    /// </summary>
    public string? Kind { get; init; }

    /// <summary>Gets the affected node or router; null unless the problem affects exactly one.</summary>
    public string? Node { get; init; }

    /// <summary>Gets the affected shard. Can be null, and is always null if the problem affects several shards.</summary>
    public int? Shard { get; init; }

    /// <summary>Returns the text and the commands on one line.</summary>
    public override string ToString()
    {
        if (Command is null)
        {
            return Text;
        }

        return Check is null ? $"{Text.TrimEnd('.')}: {Command}" : $"{Text} Look first: {Check}  Last resort: {Command}";
    }
}

/// <summary>
/// The response to <c>GET /raft/status</c>: the replicas of one node. <paramref name="Warnings"/> describes the problems of the responding
/// process, and is null if there are none.
/// </summary>
public sealed record RaftStatusDocument(string Node, IReadOnlyList<ReplicaDocument> Shards, IReadOnlyList<string>? Warnings = null)
{
    /// <summary>Gets the problems in <c>Warnings</c> with their levels and suggested commands; null if there are none.</summary>
    public IReadOnlyList<StatusProblem>? Problems { get; init; }

    /// <summary>Gets the nodes that do not respond to this node; null if there are none.</summary>
    public IReadOnlyList<string>? Silent { get; init; }

    /// <summary>Gets true if the responding node is stalled; otherwise null.</summary>
    public bool? Stalled { get; init; }

    /// <summary>Gets true if the responding node's disk is too full to store writes; otherwise null.</summary>
    public bool? DiskFull { get; init; }

    /// <summary>Gets the maximum key length that the responding process accepts, in bytes.</summary>
    public int? MaxKeyBytes { get; init; }

    /// <summary>Gets the maximum value length that the responding process accepts, in bytes.</summary>
    public int? MaxValueBytes { get; init; }

    /// <summary>Gets the working memory of the responding node.</summary>
    public MemoryDocument? Memory { get; init; }
}

/// <summary>
/// The usage and the limit of a node's working memory, in bytes. Working memory is what the node needs in addition to its cache
/// (docs/operate/plan.md).
/// </summary>
public sealed record MemoryDocument(long Used, long Budget)
{
    /// <summary>Gets the node's disk and cache usage.</summary>
    public StorageDocument? Storage { get; init; }
}

/// <summary>The disk and cache usage of a node's records. Sizes are in bytes.</summary>
/// <param name="OnDisk">The size of the record files.</param>
/// <param name="Room">The free space by which the files can still grow.</param>
/// <param name="Cache">The memory used to cache records.</param>
/// <param name="Unwritten">The memory used by changes that are waiting for a checkpoint.</param>
/// <param name="Hits">The number of reads since the node started that were served entirely from memory.</param>
/// <param name="Misses">The number of reads since the node started that had to wait for the disk.</param>
public sealed record StorageDocument(long OnDisk, long Room, long Cache, long Unwritten, long Hits, long Misses);

/// <summary>
/// A replica on the responding node. <paramref name="Role"/> is leader, follower, candidate, learner, or removed if the replica is no
/// longer a member of its shard. <paramref name="Epoch"/> is the current register epoch in <c>quorum</c> and <c>async</c> mode, and null if
/// there is none.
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
    /// <summary>
    /// Gets the non-empty Redis databases in the shard: the numbered ones and the largest named ones, up to 64. Null if there are none.
    /// </summary>
    public IReadOnlyList<DatabaseDocument>? Databases { get; init; }

    /// <summary>
    /// Gets the key counts of the sharded database and of the <see cref="Databases"/>, as <c>INFO keyspace</c> sums them up. Null if the
    /// replica does not serve requests, and before release 1.11.0.
    /// </summary>
    public IReadOnlyList<KeyspaceDocument>? Keyspace { get; init; }

    /// <summary>Gets statistics about the cross-shard transactions of this replica; null if it has seen none.</summary>
    public TransactionsDocument? Transactions { get; init; }

    /// <summary>
    /// Gets true during a membership change, while the shard needs a majority of both its old and its new voters; otherwise null.
    /// </summary>
    public bool? JointConsensus { get; init; }
}

/// <summary>Statistics about the cross-shard transactions at one shard (docs/operate/monitor.md).</summary>
/// <param name="Committed">The number of transactions that the shard decided to commit while this process was its leader.</param>
/// <param name="Conflicts">The number of attempts that the shard rejected while this process was its leader.</param>
/// <param name="Open">The number of transactions that currently hold locks on keys of this shard.</param>
/// <param name="OldestMs">The age of the oldest open transaction in milliseconds; null if none is open.</param>
/// <param name="WaitsFor">The shard that decides the outcome of the oldest open transaction.</param>
public sealed record TransactionsDocument(long Committed, long Conflicts, int Open, long? OldestMs = null, int? WaitsFor = null);

/// <summary>A Redis database. <paramref name="Bytes"/> is the size of its keys and values.</summary>
public sealed record DatabaseDocument(string Name, long Keys, long Bytes);

/// <summary>The number of keys that a replica has in a Redis database, and how many of them have a TTL.</summary>
public sealed record KeyspaceDocument(string Name, long Keys, long Expiring)
{
    /// <summary>The <see cref="Name"/> of the sharded database.</summary>
    public const string Sharded = "0";
}

/// <summary>
/// A register epoch, as seen by one replica: a period in which a shard in <c>quorum</c> or <c>async</c> mode stores writes outside its log
/// (docs/internals/registers.md). <paramref name="Index"/> is the log entry that started the epoch. <paramref name="Phase"/> is opening,
/// open, sealing or merging. <paramref name="Keys"/> and <paramref name="Bytes"/> measure the writes that the replica holds outside the
/// log. <paramref name="Missing"/> lists the voters for which the leader is waiting; it is null if there are none, and on other replicas.
/// </summary>
public sealed record EpochDocument(ulong Index, string Phase, long Keys, long Bytes, IReadOnlyList<string>? Missing);

/// <summary>
/// The response to <c>GET /status</c>. <paramref name="Warnings"/> describes the problems of the responding process, as in
/// <see cref="RaftStatusDocument"/>, and is null if there are none.
/// </summary>
public sealed record StatusDocument(
    string Node,
    bool Router,
    string ClusterId,
    IReadOnlyList<NodeDocument> Nodes,
    IReadOnlyList<ShardDocument> Shards,
    long TopologyAgeMs,
    IReadOnlyList<string>? Warnings = null)
{
    /// <summary>
    /// Gets the problems of the responding process, and the problems of the cluster that it knows of; null if there are none.
    /// </summary>
    public IReadOnlyList<StatusProblem>? Problems { get; init; }

    /// <summary>Gets the number of voters that each shard should have; null if the number is unknown or not fixed.</summary>
    public int? Replicas { get; init; }

    /// <summary>Gets the working memory of the responding node; null for a router.</summary>
    public MemoryDocument? Memory { get; init; }

    /// <summary>Gets the upgrade that has not been finished yet; null if there is none.</summary>
    public UpgradeDocument? Upgrade { get; init; }

    /// <summary>Gets the last complete backup; null if the responding process cannot determine it.</summary>
    public LastBackupDocument? LastBackup { get; init; }

    /// <summary>Gets the state of healing and rebalancing; null if no node has a zone and no node is being removed.</summary>
    public PlacementDocument? Placement { get; init; }

    /// <summary>Gets the number of quotas, which <c>GET /quotas</c> lists; null if there are none.</summary>
    public int? Quotas { get; init; }
}

/// <summary>
/// An unfinished upgrade. The shards are at format level <paramref name="Level"/>, and can be raised to <paramref name="Newest"/>.
/// <paramref name="InTheWay"/> has one sentence for each process that blocks the upgrade, and is empty if none does.
/// </summary>
public sealed record UpgradeDocument(int Level, int Newest, IReadOnlyList<string> InTheWay);

/// <summary>
/// The body of <c>PUT /config/mode</c>: the new replication mode, and the shards to change, or null for all shards. If
/// <paramref name="Force"/> is true, a shard leaves <c>async</c> mode without waiting for unreachable voters, and writes that only they
/// have are lost.
/// </summary>
public sealed record ModeRequest(string Mode, IReadOnlyList<int>? Shards, bool? Force = null);

/// <summary>
/// The body of <c>PUT /config/ring</c>: the version of the hash ring, and whether slot moves are paused. Null leaves a setting unchanged.
/// </summary>
public sealed record RingRequest(int? Version = null, bool? Paused = null);

/// <summary>
/// The response to a cluster change. If <paramref name="Done"/> is false, the change continues in the background; repeat the request to get
/// its progress.
/// </summary>
public sealed record ChangeDocument(string? Node, bool Done, IReadOnlyList<ShardChangeDocument> Shards)
{
    /// <summary>
    /// Gets true if the certificates of the removed node have been revoked; null if they have not, or revocation was not requested.
    /// </summary>
    public bool? Revoked { get; init; }

    /// <summary>
    /// Gets true if the added node has a zone, and therefore receives its share of the replicas automatically; otherwise null.
    /// </summary>
    public bool? Admitted { get; init; }

    /// <summary>
    /// Gets warnings about the replicas or the zone fault tolerance that removing the node costs, or about the slots that a recovery
    /// affects; null if there are none.
    /// </summary>
    public IReadOnlyList<string>? Warnings { get; init; }
}

/// <summary>The progress of a cluster change in one shard. <paramref name="Detail"/> describes it in words.</summary>
public sealed record ShardChangeDocument(int Shard, bool Done, string? Detail)
{
    /// <summary>Gets the ID of the plan that the dry run of a recovery has produced. Send it with the confirmation.</summary>
    public string? Plan { get; init; }
}

/// <summary>
/// The response to <c>/addshard</c> and <c>/removeshard</c>. <paramref name="State"/> is the current state of the shard; the change
/// continues in the background. <paramref name="Node"/> is the node on which a new shard is created.
/// </summary>
public sealed record ShardLifeDocument(int Shard, string State, string? Node, string? Detail);

/// <summary>The source-generated JSON context for the HTTP documents. Property names are camelCase, and null values are omitted.</summary>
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
[JsonSerializable(typeof(BackupViewDocument))]
public sealed partial class DocumentsJson : JsonSerializerContext;
