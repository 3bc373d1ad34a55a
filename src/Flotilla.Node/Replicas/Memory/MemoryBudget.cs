using Flotilla.Machines.Memory;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Shards.Hosting;

namespace Flotilla.Node.Replicas.Memory;

/// <summary>
/// The node's memory limits, computed from the limit of its heap (docs/operate/plan.md). Most limits have a default for large nodes, and
/// shrink to a fixed fraction of the heap on small ones. The heap has two parts: the working memory (<see cref="DataBytes"/>), and the
/// reserve, which is the remainder.
/// </summary>
/// <param name="HeapBytes">The limit of the heap.</param>
public sealed record MemoryBudget(long HeapBytes)
{
    /// <summary>Bytes that even a small node needs besides its data.</summary>
    private const long LeastReserve = 64L << 20;

    /// <summary>The uncommitted bytes that every shard may have, whatever the number of shards: a few of the largest values.</summary>
    private const int LeastUncommitted = 4 << 20;

    /// <summary>By default, the watch history is divided into at least this many shares, so that one shard never takes it all.</summary>
    private const int LeastHistoryShares = 3;

    /// <summary>The budget for the process's present limit.</summary>
    public static MemoryBudget OfProcess => new(Machine.Current.Memory.MaxHeap);

    /// <summary>The budget of the smallest node that can run.</summary>
    internal static MemoryBudget Least { get; } = new(new MemoryPlan(MemoryPlan.LeastTotal).MaxHeap);

    /// <summary>The working memory: the limit for live data.</summary>
    public long DataBytes => HeapBytes - ReserveBytes;

    /// <summary>How many bytes of changed records all replicas may keep in memory before a checkpoint must write them to disk.</summary>
    public long CheckpointBytes => AtMost(256L << 20, heapDivisor: 24);

    /// <summary>The limit for requests and answers under way with clients.</summary>
    public long RequestBytes => AtMost(256L << 20, heapDivisor: 8);

    /// <summary>The default limit for the memory of Redis clients' subscriptions.</summary>
    public long SubscriptionBytes => HeapBytes / 16;

    /// <summary>What the running Lua scripts may allocate.</summary>
    public long ScriptBytes => AtMost(Scripts.ScriptEngine.DefaultMemoryBytes, heapDivisor: 8);

    /// <summary>
    /// The limit for messages that wait for one peer: twice the bytes that Raft has in flight to it. With less, the queue would
    /// drop messages that Raft has just sent again, and nothing would arrive.
    /// </summary>
    public int PeerQueueBytes => (int)AtMost(64L << 20, heapDivisor: 12);

    /// <summary>The bytes that the unfinished commands of all replicas share. See <see cref="WorkingMemory"/>.</summary>
    internal long WorkingBytes => HeapBytes / 32;

    /// <summary>
    /// The memory that applying one log entry may take: all of <see cref="DataBytes"/>, and a little more that comes out of the reserve.
    /// </summary>
    internal long EntryBytes => DataBytes + Math.Min(LeastReserve, HeapBytes / 4 * 3);

    /// <summary>What to do if the heap is exhausted, and nobody knows how much is lacking.</summary>
    internal string AdviceToGrow => $"Restart the node with --memory {MemoryForEntry(2 * DataBytes) >> 20}MiB or more.";

    /// <summary>Why a node with an exhausted heap stops, and what to do.</summary>
    internal string Exhausted => $"The node has run out of memory, and stops. Its data on the disk is safe. {AdviceToGrow}";

    /// <summary>The default limits on watches, for a limit on open files.</summary>
    public WatchLimits Watches(long maxOpenFiles) => WatchLimits.For(HeapBytes, DataBytes, maxOpenFiles);

    /// <summary>The limits of one loop's inbox.</summary>
    internal LoopLimits Loop
    {
        get
        {
            var limits = LoopLimits.Default;
            return new(
                limits.Calls with { MaxBytes = AtMost(limits.Calls.MaxBytes, heapDivisor: 16) },
                limits.Messages with { MaxBytes = AtMost(limits.Messages.MaxBytes, heapDivisor: 8) },
                limits.Registers with { MaxBytes = AtMost(limits.Registers.MaxBytes, heapDivisor: 8) });
        }
    }

    /// <summary>
    /// The memory for garbage, requests under way, snapshots and the next start: a quarter of the heap. A small node keeps
    /// <see cref="LeastReserve"/> instead, but at most half of its heap.
    /// </summary>
    private long ReserveBytes => Math.Max(HeapBytes / 4, Math.Min(LeastReserve, HeapBytes / 2));

    /// <summary>
    /// Why the sizes that the operator has set do not fit the heap; null if they fit. Even at their largest, they leave some working
    /// memory on the smallest node.
    /// </summary>
    public string? Refusal(NodeOptions options)
    {
        ArgumentNullException.ThrowIfNull(options);
        return SizeRefusal("--watch-history", options.WatchHistoryBytes, maxBytes: HeapBytes / 8)
            ?? SizeRefusal("--subscription-memory", options.SubscriptionBytes, maxBytes: HeapBytes / 4);
    }

    private static string? SizeRefusal(string flag, long? bytes, long maxBytes) => bytes > maxBytes
        ? $"{flag} is too large for this node's memory, which allows at most {maxBytes >> 20}MiB. Lower {flag}, or raise --memory."
        : null;

    /// <summary>A round value of <c>--memory</c> for an entry of so many bytes, with a quarter more for all other data.</summary>
    internal static long MemoryForEntry(long bytes)
    {
        var memory = MemoryPlan.LeastTotal;
        while (new MemoryBudget(new MemoryPlan(memory).MaxHeap).DataBytes < bytes + (bytes / 4))
        {
            memory += MemoryPlan.LeastTotal;
        }

        return memory;
    }

    /// <summary>
    /// The part of the live heap that counts as data. The heap also has I/O buffers, which can't be measured separately, so an estimate
    /// is subtracted. Buffers belong to the reserve. If they counted as data, any heavy load would make a small node full.
    /// </summary>
    internal static long WithoutBuffers(long liveBytes) => liveBytes - Math.Min(LeastReserve, liveBytes / 2);

    /// <summary>The budget of a node that has reported its <see cref="DataBytes"/>. This inverts the formula of that property.</summary>
    internal static MemoryBudget OfData(long dataBytes)
    {
        var reserveBytes = Math.Max(dataBytes / 3, Math.Min(LeastReserve, dataBytes));
        return new(dataBytes + reserveBytes);
    }

    /// <summary>
    /// The limit for the idempotency keys of one replica, if the node has this many. Deletes and increments are still accepted when the
    /// working memory is full, and they store idempotency keys with their results. So all such keys must fit into the reserve. Each
    /// write carries the limit in its log entry, so that all replicas enforce the same one.
    /// </summary>
    internal long IdempotencyBytes(int shards) => HeapBytes / (8 * shards);

    /// <summary>
    /// The limit for writes in the modes quorum and async that are not in a log yet: the wanted one, or less on a small heap.
    /// </summary>
    internal long OverlayBytes(long wanted) => AtMost(wanted, heapDivisor: 4);

    /// <summary>The bytes of recent events that each replica keeps for watches. Older events can take half as much again.</summary>
    /// <param name="wanted">The operator's value for all replicas together; null to follow the memory.</param>
    /// <param name="replicas">How many replicas the node has.</param>
    internal long WatchHistoryShare(long? wanted, int replicas)
    {
        if (wanted is { } bytes)
        {
            return bytes / replicas;
        }

        return AtMost(256L << 20, heapDivisor: 32) / Math.Max(replicas, LeastHistoryShares);
    }

    /// <summary>Reduces a replica's options for a small heap.</summary>
    /// <param name="replica">The given options.</param>
    /// <param name="shards">How many replicas share the heap.</param>
    internal ReplicaOptions Fit(ReplicaOptions replica, int shards) =>
        replica.WithIdempotencyBytes(IdempotencyBytes(shards)) with
        {
            MaxEntryMemoryBytes = Math.Min(replica.MaxEntryMemoryBytes, EntryBytes),
            Raft = replica.Raft with
            {
                MaxInflightBytes = (int)AtMost(replica.Raft.MaxInflightBytes, heapDivisor: 24 * shards),
                MaxUncommittedBytes = (int)Math.Max(
                    AtMost(replica.Raft.MaxUncommittedBytes, heapDivisor: 8 * shards),
                    Math.Min(replica.Raft.MaxUncommittedBytes, LeastUncommitted)),
                LogCacheBytes = (int)AtMost(replica.Raft.LogCacheBytes, heapDivisor: 16 * shards),
            },
        };

    /// <summary>A default limit, or the heap divided by <paramref name="heapDivisor"/> if that is less.</summary>
    private long AtMost(long bytes, int heapDivisor) => Math.Min(bytes, HeapBytes / heapDivisor);
}
