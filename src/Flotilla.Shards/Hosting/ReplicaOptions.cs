using Flotilla.Raft;
using Flotilla.Redis;
using Flotilla.Registers;
using Flotilla.Scripts;
using Flotilla.Shards.Hosting.Memory;
using Flotilla.Shards.Hosting.Moves;
using Flotilla.Shards.Requests;

namespace Flotilla.Shards.Hosting;

/// <summary>The limits, timeouts and shared services with which a node configures a replica of a shard.</summary>
public sealed record ReplicaOptions
{
    /// <summary>Raft's times and limits.</summary>
    public RaftOptions Raft { get; init; } = new();

    /// <summary>The lifetime and limits of the sessions that this replica opens when it leads.</summary>
    public SessionTerms Sessions { get; init; } = SessionTerms.Default;

    /// <summary>The lifetime and limits of the idempotency keys that this replica accepts when it leads.</summary>
    public KeyTerms IdempotencyKeys { get; init; } = KeyTerms.Default;

    /// <summary>The limits of the entries that this replica proposes when it leads.</summary>
    public EntryLimits Limits { get; init; } = EntryLimits.Default;

    /// <summary>Times and sizes of the moves that this replica drives when it leads.</summary>
    public MoveOptions Moves { get; init; } = new();

    /// <summary>Runs scripts when this replica leads. The replicas of a node share it.</summary>
    public ScriptEngine Scripts { get; init; } = new();

    /// <summary>Access to the subscribers of Redis pub/sub; null if there are none.</summary>
    public IChannels? Channels { get; init; }

    /// <summary>Keeps watched values that the history of events drops early; null if nothing does.</summary>
    public State.Watching.IValueRescuer? ValueRescuer { get; init; }

    /// <summary>
    /// For the simulator: a script's reads and a digest of their replies are logged too. A replica then throws if it accepts a script whose
    /// replies differ from those at the leader.
    /// </summary>
    public bool AuditsScripts { get; init; }

    /// <summary>Bounds the memory that long commands hold. The replicas of a node share it; null for no bound.</summary>
    public IWorkingMemory? WorkingMemory { get; init; }

    /// <summary>The replica stops within an entry whose changes and records take more memory than this. By default it never does.</summary>
    public long MaxEntryMemoryBytes { get; init; } = long.MaxValue;

    /// <summary>A copy that limits idempotency keys to <paramref name="bytes"/>, and the results in sessions to half of that.</summary>
    public ReplicaOptions WithIdempotencyBytes(long bytes)
    {
        const int BytesPerResult = 64;
        var results = Math.Max(Sessions.Window, bytes / 2 / BytesPerResult);
        return this with
        {
            IdempotencyKeys = IdempotencyKeys with { MaxBytes = Math.Min(IdempotencyKeys.MaxBytes, bytes) },
            Sessions = Sessions with { MaxResults = (int)Math.Min(Sessions.MaxResults, results) },
        };
    }

    /// <summary>Times and limits of registers, in the modes quorum and async.</summary>
    public RegisterOptions Registers { get; init; } = new();

    /// <summary>
    /// When a shard leaves mode async, its leader merges the writes of all voters into the log. If that makes no progress for this long,
    /// because a voter does not answer, the shard resumes serving in async. Milliseconds, default 1,000.
    /// </summary>
    public int MergeTimeoutMs { get; init; } = 1000;

    /// <summary>
    /// A membership change, a move or a backup needs the log, and so interrupts the modes quorum and async. The mode resumes no sooner than
    /// this after such a request. Milliseconds, default 1,000.
    /// </summary>
    public int LogWishMs { get; init; } = 1000;

    /// <summary>
    /// The most unused allowance for moves that is kept, in bytes (<c>Replica.Moves.AllowMoveBytes</c>). So no
    /// burst follows a pause. Default 32 KiB, one chunk.
    /// </summary>
    public long MaxMoveAllowance { get; init; } = 32 << 10;

    /// <summary>The upper limit of <see cref="MaxKeyBytes"/>. The trees accept only slightly longer keys.</summary>
    public const int LongestKeyBytes = CommandRules.LongestKeyBytes;

    /// <summary>
    /// The upper limit of <see cref="MaxValueBytes"/>. A frame between nodes has at most 16 MiB, and must hold one such value
    /// together with a page of other values. Larger frames would delay the heartbeats behind them.
    /// </summary>
    public const int LongestValueBytes = DataRun.LongestValueBytes;

    /// <summary>Longest key of a new record in bytes, up to <see cref="LongestKeyBytes"/>. Default 4 KiB.</summary>
    public int MaxKeyBytes { get; init; } = 4 << 10;

    /// <summary>
    /// The longest key that a command may name, if keys of new records have up to <paramref name="maxKeyBytes"/>. Reads
    /// and deletes accept longer keys, so that stored records stay accessible after the limit was lowered.
    /// </summary>
    public static int LongestKeyFor(CommandKind kind, int maxKeyBytes) =>
        kind is CommandKind.Get or CommandKind.Delete or CommandKind.CompareAndDelete or CommandKind.Check or CommandKind.Expire
            ? LongestKeyBytes
            : maxKeyBytes;

    /// <summary>Longest value in bytes, up to <see cref="LongestValueBytes"/>. Default 1 MiB.</summary>
    public int MaxValueBytes { get; init; } = 1 << 20;

    /// <summary>The payload size at which the next command starts another entry. Bytes, default 256 KiB.</summary>
    public int MaxEntryBytes { get; init; } = 256 << 10;

    /// <summary>
    /// The most commands and reads that may wait in one replica. More are answered with
    /// <see cref="ResultCode.Overloaded"/>. Default 16,384.
    /// </summary>
    public int MaxWaiting { get; init; } = 16_384;

    /// <summary>Later deadlines are shortened to this time from now, so that every request ends. Milliseconds, default 60,000.</summary>
    public int MaxWaitMs { get; init; } = 60_000;

    /// <summary>
    /// The work after which one <c>Replica.Flush</c> stops applying, so that a backlog does not delay heartbeats and votes.
    /// Work is counted in bytes of a log of small writes (<c>Work</c>). Default 64 KiB: one to five milliseconds.
    /// </summary>
    public int ApplyBytesPerFlush { get; init; } = 64 << 10;

    /// <summary>The most bytes of read results in one <c>Replica.Flush</c>; the rest follows in the next. Default 8 MiB.</summary>
    public int ReadBytesPerFlush { get; init; } = 8 << 20;

    /// <summary>
    /// A checkpoint is taken after this many bytes of applied entries, or more if it is large. Default 32 MiB.
    /// </summary>
    public long SnapshotLogBytes { get; init; } = 32L << 20;

    /// <summary>The largest cache of records, in bytes. By default only the memory of the node limits it.</summary>
    public long MaxCacheBytes { get; init; } = long.MaxValue;

    /// <summary>
    /// Bytes of events that are kept for watchers. A watcher that falls further behind, or is away longer, has a gap.
    /// Memory is allocated as events arrive. A node lowers this to the replica's share of its watch history. The default of 2 MiB
    /// makes tests independent of the machine's memory. The command line sets no limit here, so that only the share counts.
    /// </summary>
    public long EventBytes { get; init; } = 2L << 20;

    /// <summary>
    /// Bytes of the newest events that a checkpoint saves. Default 2 MiB. It does not grow with <see cref="EventBytes"/>, because a
    /// node with much memory may have a small disk, and may be restarted with less memory.
    /// </summary>
    public long SavedEventBytes { get; init; } = 2L << 20;

    /// <summary>
    /// In the modes sync and chain, the leader refuses writes once a member of the in-sync set has been silent for this
    /// long. At least two heartbeats. Milliseconds, default 100.
    /// </summary>
    public int SyncSilenceMs { get; init; } = 100;

    /// <summary>
    /// In the modes sync and chain, a member that acknowledges nothing for this long leaves the in-sync set, so that
    /// writes continue; 0 for never. Milliseconds, default 10,000.
    /// </summary>
    public int HealAfterMs { get; init; } = 10_000;

    /// <summary>
    /// The least time between entries that a leader adds only to expire records, unless a read waits for one. It
    /// limits the number of syncs. Milliseconds, default 25.
    /// </summary>
    public int TimeEntrySpacingMs { get; init; } = 25;
}
