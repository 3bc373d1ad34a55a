namespace Flotilla.Primitives;

/// <summary>
/// The format levels that this release reads (docs/operate/upgrade.md). A group's configuration names the level of its log. A format
/// that earlier releases cannot read gets a new level, and is written only once the group has reached it
/// (<c>Configuration.Level</c>). Until then nodes of both releases can run in one cluster.
/// </summary>
public static class FormatLevel
{
    /// <summary>All formats from before there were levels. Logs, snapshots and processes that name no level have this one.</summary>
    public const int First = 1;

    /// <summary>The lowest level that this release reads.</summary>
    public const int Oldest = First;

    /// <summary>Processes name their release, and know the requests that raise the level or recover a shard.</summary>
    public const int NamedReleases = 2;

    /// <summary>
    /// From this level on, a log may name the version of the ring. Clusters that start with a newer ring than the first start at
    /// this level or above.
    /// </summary>
    public const int Ring = 3;

    /// <summary>
    /// From this level on, a log may hold atomic batches and their results, and one call between nodes may carry several
    /// commands. Slots with results of atomic batches move only to a shard at this level or above.
    /// </summary>
    public const int Batches = 4;

    /// <summary>From this level on, a log may hold the document of users and permissions.</summary>
    public const int Access = 5;

    /// <summary>From this level on, idempotency keys and sessions outlive an outage at every replica, snapshots included.</summary>
    public const int Outages = 6;

    /// <summary>From this level on, a log may hold the step after a restore or recovery that keeps versions from being reused.</summary>
    public const int Renewal = 6;

    /// <summary>From this level on, there may be thousands of users, their tokens may expire, and certificates may be revoked.</summary>
    public const int ManyUsers = 6;

    /// <summary>
    /// From this level on, a recovery says which entries were certainly committed (<c>Configuration.Confirmed</c>).
    /// </summary>
    public const int Recovery = 7;

    /// <summary>From this level on, a log may hold Redis commands, and records may be hashes.</summary>
    public const int RedisCommands = 7;

    /// <summary>From this level on, replicas keep a checksum of what they applied, snapshots included, and compare it.</summary>
    public const int Checksums = 8;

    /// <summary>From this level on, a Redis transaction that exceeds a limit fails as a whole.</summary>
    public const int WholeTransactions = 8;

    /// <summary>Releases that read this level count the subscribers of a published message, and hold it until all nodes have it.</summary>
    public const int OrderedMessages = 8;

    /// <summary>From this level on, the cursor of a watch says in which groups its positions lie.</summary>
    public const int CursorGroups = 8;

    /// <summary>From this level on, a log may hold writes that keep a record's expiry, or change only that.</summary>
    public const int Expiries = 8;

    /// <summary>From this level on, a restarted voter waits for the end of a lease, so leaders may serve reads by one.</summary>
    public const int Leases = 8;

    /// <summary>From this level on, checkpoints replace a replica's snapshot file, and its records may exceed the memory.</summary>
    public const int RecordsOnDisk = 8;

    /// <summary>
    /// From this level on, replicas run sub-batches of Redis pipelines, keep their replies whole, and have Redis databases.
    /// </summary>
    public const int RedisDatabases = 8;

    /// <summary>From this level on, records may be lists, sets, sorted sets, streams, and hashes with pages.</summary>
    public const int Collections = 8;

    /// <summary>From this level on, logs and images may contain transactions over several slots.</summary>
    public const int Transactions = 8;

    /// <summary>From this level on, users may be limited to backups, or to some Redis channels.</summary>
    public const int LimitedUsers = 8;

    /// <summary>
    /// From this level on, an entry carries its limits and a budget, a limit refuses the whole transaction or script, and the result of
    /// commands that were not run has a cause.
    /// </summary>
    public const int EntryLimits = 9;

    /// <summary>From this level on, a transaction can reserve keys at its coordinator's shard, and wait at its shards in order.</summary>
    public const int Reservations = 9;

    /// <summary>From this level on, one transaction can carry several MSETs of the same keys.</summary>
    public const int MergedWrites = 9;

    /// <summary>From this level on, a checkpoint leaves the idempotency keys and events on disk that earlier ones have written.</summary>
    public const int HeadSections = 9;

    /// <summary>From this level on, a source's log says how far a move has come, so that the next leader continues there.</summary>
    public const int Bookmarks = 9;

    /// <summary>From this level on, the target of a move can ask its source to wait for the throttle of the target's node.</summary>
    public const int TargetThrottle = 9;

    /// <summary>From this level on, a follower that lacks old entries gets a stream instead of a snapshot file.</summary>
    public const int Streams = 9;

    /// <summary>Releases that read this level can send a backup the fingerprints of records, and single values.</summary>
    public const int Fingerprints = 9;

    /// <summary>From this level on, a new member can take the place of a voter in one change, and removed replicas are deleted.</summary>
    public const int Placement = 9;

    /// <summary>From this level on, a log may hold the Redis commands for HyperLogLogs.</summary>
    public const int HyperLogLogs = 9;

    /// <summary>From this level on, a log has only the writes of a script. The mark and the time of its slot guard them.</summary>
    public const int ScriptGuards = 9;

    /// <summary>From this level on, a Redis batch may have ten times the commands and arguments, and almost a whole frame.</summary>
    public const int LargeBatches = 9;

    /// <summary>From this level on, nodes know Redis's sharded channels, and its keyspace notifications.</summary>
    public const int ReservedChannels = 9;

    /// <summary>From this level on, HSCAN and XREAD heed their counts, and trimming with ~ heeds the size of entries.</summary>
    public const int RedisCounts = 9;

    /// <summary>From this level on, a log may hold the table of quotas, and name the records that a cache evicts.</summary>
    public const int Quotas = 9;

    /// <summary>From this level on, each bootstrap of a cluster has a random id, and nodes of different bootstraps never mix.</summary>
    public const int BootstrapIds = 10;

    /// <summary>From this level on, all nodes announce their Sentinel ports, and each Sentinel lists the others.</summary>
    public const int SentinelLists = 10;

    /// <summary>From this level on, a shard's time follows only a wall clock that a majority of its voters agrees on.</summary>
    public const int AgreedTime = 10;

    /// <summary>From this level on, no leader replaces a node that an operator has put into maintenance.</summary>
    public const int NodeMaintenance = 10;

    /// <summary>From this level on, a RENAME or COPY between two shards names the keyspace notifications that it causes.</summary>
    public const int AnnouncedEvents = 10;

    /// <summary>From this level on, all nodes let a restore set <c>notify-keyspace-events</c> over HTTP.</summary>
    public const int RestoredKeyspaceEvents = 10;

    /// <summary>From this level on, the log has the pub/sub messages of scripts and transactions, and leaders publish them.</summary>
    public const int LoggedMessages = 10;

    /// <summary>From this level on, a leader can report which keys a script has used, for a client that caches results.</summary>
    public const int ScriptKeys = 10;

    /// <summary>From this level on, each Redis batch has a seed of its own for commands that pick random members.</summary>
    public const int BatchSeeds = 10;

    /// <summary>From this level on, a Redis batch can say that its client has set <c>CLIENT NO-TOUCH</c>.</summary>
    public const int NoTouch = 10;

    /// <summary>From this level on, the checksum takes the edits of a collection's elements, and not the whole pages.</summary>
    public const int EditChecksums = 10;

    /// <summary>From this level on, the files of the records are compressed, and a checkpoint may consist of several files.</summary>
    public const int CompressedRecords = 10;

    /// <summary>From this level on, a renewal of versions raises the epochs of the shard's slots to the time.</summary>
    public const int RenewedSlots = 11;

    /// <summary>From this level on, a recovered shard serves its slots only after it has compared them with all other shards.</summary>
    public const int SlotRepair = 11;

    /// <summary>From this level on, all processes refuse the certificates of a removed node, and adding the node ends that.</summary>
    public const int RemovalEndsAccess = 11;

    /// <summary>From this level on, a client gets cursors to start a retry or a purge, and to search all keys for queues.</summary>
    public const int QueueCursors = 11;

    /// <summary>From this level on, a pattern of SORT in the sharded Redis database can't name a key of another database.</summary>
    public const int SeparateDatabases = 11;

    /// <summary>From this level on, OBJECT IDLETIME and a stream read without COUNT fail instead of giving a wrong reply.</summary>
    public const int WholeReplies = 11;

    /// <summary>From this level on, a log may hold the Redis commands that give the fields of a hash a TTL.</summary>
    public const int FieldExpiry = 11;

    /// <summary>From this level on, BITCOUNT and BITPOS reject an invalid range even if the key is missing.</summary>
    public const int CheckedBitRanges = 11;

    /// <summary>From this level on, one request can carry the pipelined Redis commands of several slots, in their order.</summary>
    public const int OrderedPipelines = 11;

    /// <summary>From this level on, <c>WATCH</c> notices that a missing key of the sharded database was created and deleted.</summary>
    public const int WatchedMissingKeys = 11;

    /// <summary>The highest level, at which new clusters start. (Level 2: configurations name the level.)</summary>
    public const int Newest = 11;

    /// <summary>The limit of the encoding.</summary>
    public const int Max = byte.MaxValue;
}
