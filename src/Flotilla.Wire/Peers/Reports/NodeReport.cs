using Flotilla.Contracts.Http;
using Flotilla.Machines.Memory;
using Flotilla.Raft;
using Flotilla.Shards;
using Flotilla.Shards.State.Records;
using Flotilla.Topology;

namespace Flotilla.Wire.Peers.Reports;

/// <summary>A node's report on itself, which the console of another process requests.</summary>
/// <param name="Latest">The last complete second.</param>
/// <param name="Past">Periods of <see cref="NodeSample.PastSeconds"/> seconds since the requested time, oldest first.</param>
/// <param name="Replicas">The node's replicas and their present state.</param>
/// <param name="Incidents">Incidents since the requested time, oldest first.</param>
public sealed record NodeReport(
    NodeSample Latest, IReadOnlyList<NodeSample> Past, IReadOnlyList<ReplicaSample> Replicas, IReadOnlyList<Incident> Incidents)
{
    /// <summary>The node's present problems, as far as only it knows them.</summary>
    public IReadOnlyList<StatusProblem> Problems { get; init; } = [];

    /// <summary>The nodes that do not answer this process.</summary>
    public IReadOnlyList<NodeId> Silent { get; init; } = [];

    /// <summary>When the node's certificate expires, in milliseconds since 1970; 0 without one.</summary>
    public long CertificateExpiresMs { get; init; }

    /// <summary>How long nodes keep their history: an hour.</summary>
    public const int MemorySeconds = 3600;
}

/// <summary>
/// A period of one process: requests of its own clients, and requests that its replicas served, also for clients of other nodes.
/// </summary>
/// <param name="Time">The beginning, in seconds since 1970.</param>
/// <param name="Seconds">The length; above 0.</param>
public sealed record NodeSample(long Time, int Seconds)
{
    /// <summary>The length of a period in <see cref="NodeReport.Past"/>.</summary>
    public const int PastSeconds = 10;

    /// <summary>Reads of this process's clients that were answered, and how long they took.</summary>
    public CallTimes Reads { get; init; } = CallTimes.None;

    /// <summary>Writes of this process's clients that were answered, and how long they took.</summary>
    public CallTimes Writes { get; init; } = CallTimes.None;

    /// <summary>Reads that its replicas served.</summary>
    public long ServedReads { get; init; }

    /// <summary>Writes that its replicas served.</summary>
    public long ServedWrites { get; init; }

    /// <summary>Requests of its clients that failed because of the cluster: no majority, no memory, no time.</summary>
    public long Errors { get; init; }

    /// <summary>
    /// Requests of this process's clients that went unanswered because of load: refused, timed out, or waiting (counted once per second).
    /// Requests that may have waited for a shard without a majority do not count.
    /// </summary>
    public long Excess { get; init; }

    /// <summary>The longest sync of the log, in microseconds.</summary>
    public long LongestSync { get; init; }

    /// <summary>The process's CPU usage as a share of its cores, or that of its busiest loop if higher; from 0 to 100.</summary>
    public int LoadPercent { get; init; }

    /// <summary>The CPU usage of the whole machine, across all of its processes, from 0 to 100.</summary>
    public int MachineLoadPercent { get; init; }

    /// <summary>Requests under way at the end of the period.</summary>
    public long InFlight { get; init; }

    /// <summary>Bytes that waited to be sent to other nodes at the end of the period.</summary>
    public long QueuedBytes { get; init; }

    /// <summary>Records in the node's replicas.</summary>
    public long Keys { get; init; }

    /// <summary>The size of these records, in bytes.</summary>
    public long Bytes { get; init; }

    /// <summary>Memory of the process that is in RAM, in bytes.</summary>
    public long MemoryResident { get; init; }

    /// <summary>The working memory in use, plus the cache and the unwritten changes, in bytes.</summary>
    public long MemoryUsed { get; init; }

    /// <summary>How the memory is divided; null from a router.</summary>
    public MemoryAccounts? Accounts { get; init; }

    /// <summary>The working memory budget in bytes, which excludes the cache.</summary>
    public long MemoryBudget { get; init; }

    /// <summary>Bytes of all files in the data directory.</summary>
    public long DiskUsed { get; init; }

    /// <summary>Free bytes on the disk of the log.</summary>
    public long DiskFree { get; init; }

    /// <summary>The part of <see cref="MemoryUsed"/> that caches records.</summary>
    public long MemoryCache { get; init; }

    /// <summary>The part of <c>MemoryUsed</c> that holds changes until their checkpoint.</summary>
    public long Unwritten { get; init; }

    /// <summary>The part of <see cref="DiskUsed"/> that holds records.</summary>
    public long RecordsOnDisk { get; init; }

    /// <summary>By how many bytes the records may grow, at least 1.</summary>
    public long UsableSpace { get; init; }

    /// <summary>Reads that found all in memory.</summary>
    public long CacheHits { get; init; }

    /// <summary>Reads that waited for the disk.</summary>
    public long CacheMisses { get; init; }

    /// <summary>Joins consecutive periods: requests are added up, states are those at the end.</summary>
    /// <param name="parts">At least one, oldest first.</param>
    public static NodeSample Of(IReadOnlyList<NodeSample> parts) => parts[^1] with
    {
        Time = parts[0].Time,
        Seconds = parts.Sum(static part => part.Seconds),
        Reads = CallTimes.Of(parts.Select(static part => part.Reads)),
        Writes = CallTimes.Of(parts.Select(static part => part.Writes)),
        ServedReads = parts.Sum(static part => part.ServedReads),
        ServedWrites = parts.Sum(static part => part.ServedWrites),
        Errors = parts.Sum(static part => part.Errors),
        Excess = parts.Sum(static part => part.Excess),
        CacheHits = parts.Sum(static part => part.CacheHits),
        CacheMisses = parts.Sum(static part => part.CacheMisses),
        LongestSync = parts.Max(static part => part.LongestSync),
        LoadPercent = (int)parts.Average(static part => part.LoadPercent),
        MachineLoadPercent = (int)parts.Average(static part => part.MachineLoadPercent),
    };
}

/// <summary>The state of one replica.</summary>
/// <param name="Shard">The shard.</param>
/// <param name="Role">The replica's role in Raft.</param>
/// <param name="IsRemoved">The replica was removed from the shard.</param>
public sealed record ReplicaSample(ShardId Shard, Role Role, bool IsRemoved)
{
    /// <summary>The replica's term.</summary>
    public Term Term { get; init; }

    /// <summary>The last entry that the replica knows to be committed.</summary>
    public LogIndex Commit { get; init; }

    /// <summary>The last entry that the replica has applied.</summary>
    public LogIndex Applied { get; init; }

    /// <summary>The last entry in the replica's log.</summary>
    public LogIndex LastLog { get; init; }

    /// <summary>The last entry that the replica's snapshot covers.</summary>
    public LogIndex Snapshot { get; init; }

    /// <summary>The number of records in the replica.</summary>
    public long Keys { get; init; }

    /// <summary>The number of the replica's records that belong to Redis databases.</summary>
    public long DatabaseKeys { get; init; }

    /// <summary>The replica's cross-shard transactions; null if it has seen none.</summary>
    public TransactionsDocument? Transactions { get; init; }

    /// <summary>See <see cref="Replica.Databases"/>.</summary>
    public IReadOnlyList<DatabaseSize> Databases { get; init; } = [];

    /// <summary>The number of the replica's records outside Redis databases that have an expiry.</summary>
    public long ExpiringKeys { get; init; }

    /// <summary>The size of its records, in bytes.</summary>
    public long Bytes { get; init; }

    /// <summary>Reads that it served in the last second.</summary>
    public long Reads { get; init; }

    /// <summary>Writes that it served in the last second.</summary>
    public long Writes { get; init; }
}

/// <summary>What an <see cref="Incident"/> is about. The numbers are used on the wire.</summary>
public enum IncidentKind
{
    /// <summary>A shard has another leader.</summary>
    Leader = 1,

    /// <summary>A node no longer answers.</summary>
    NodeDown = 2,

    /// <summary>A node answers again, or for the first time.</summary>
    NodeUp = 3,

    /// <summary>A shard has another mode.</summary>
    Mode = 4,

    /// <summary>A move of slots has begun or ended.</summary>
    Move = 5,

    /// <summary>A shard was added or removed.</summary>
    Shard = 6,

    /// <summary>A shard has gained or lost a member.</summary>
    Member = 7,

    /// <summary>An action of an autoscaler, or why it does nothing.</summary>
    Scale = 8,

    /// <summary>A shard refused writes for a while, because a replica that must have them did not answer.</summary>
    Pause = 9,
}

/// <summary>An event in the cluster, for people.</summary>
/// <param name="TimeMs">The time, in milliseconds since 1970.</param>
/// <param name="Kind">What it is about.</param>
/// <param name="Text">One sentence.</param>
public sealed record Incident(long TimeMs, IncidentKind Kind, string Text)
{
    /// <summary>The longest <see cref="Text"/>, in bytes.</summary>
    public const int MaxTextBytes = 1000;

    /// <summary>The shard; default for none.</summary>
    public ShardId Shard { get; init; }

    /// <summary>The node; default for none.</summary>
    public NodeId Node { get; init; }

    /// <summary>How long the shard accepted no writes, in milliseconds; null if unknown.</summary>
    public long? PauseMs { get; init; }
}
