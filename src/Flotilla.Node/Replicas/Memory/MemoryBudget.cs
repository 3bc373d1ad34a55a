using Flotilla.Machines.Memory;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Shards.Hosting;

namespace Flotilla.Node.Replicas.Memory;

/// <summary>
/// The node's memory limits, computed from the limit of its heap (docs/operate/plan.md). Most limits have a default for large nodes, and
/// shrink to a fixed fraction of the heap on small ones. The reserve is the part of the heap beyond <see cref="DataBytes"/>.
/// </summary>
/// <param name="HeapBytes">The limit of the heap.</param>
public sealed record MemoryBudget(long HeapBytes)
{
    /// <summary>Bytes that even a small node needs besides its data.</summary>
    private const long LeastReserve = 64L << 20;

    /// <summary>The uncommitted bytes that every shard may have, whatever the number of shards: a few of the largest values.</summary>
    private const int LeastUncommitted = 4 << 20;

    /// <summary>The budget for the process's present limit.</summary>
    public static MemoryBudget OfProcess => new(Machine.Current.Memory.MaxHeap);

    /// <summary>The budget of the smallest node that can run.</summary>
    internal static MemoryBudget Least { get; } = new(new MemoryPlan(MemoryPlan.LeastTotal).MaxHeap);

    /// <summary>The limit for live data. The rest is for garbage, requests under way, snapshots and the next start.</summary>
    public long DataBytes => HeapBytes - Math.Max(HeapBytes / 4, Math.Min(LeastReserve, HeapBytes / 2));

    /// <summary>How many bytes of changed records all replicas may keep in memory before a checkpoint must write them to disk.</summary>
    public long CheckpointBytes => AtMost(256L << 20, 24);

    /// <summary>The limit for requests and answers under way with clients.</summary>
    public long RequestBytes => AtMost(256L << 20, 8);

    /// <summary>What the running Lua scripts may allocate.</summary>
    public long ScriptBytes => AtMost(Scripts.ScriptEngine.DefaultMemoryBytes, 8);

    /// <summary>
    /// The limit for messages that wait for one peer: twice the bytes that Raft has in flight to it. With less, the queue would
    /// drop messages that Raft has just sent again, and nothing would arrive.
    /// </summary>
    public int PeerQueueBytes => (int)AtMost(64L << 20, 12);

    /// <summary>The bytes that the unfinished commands of all replicas share. See <see cref="WorkingMemory"/>.</summary>
    internal long WorkingBytes => HeapBytes / 32;

    /// <summary>
    /// The memory that one entry may hold: all working memory, and a part of the reserve. The node must still be able to answer.
    /// </summary>
    internal long EntryBytes => DataBytes + Math.Min(LeastReserve, HeapBytes / 4 * 3);

    /// <summary>What to do if the heap is exhausted, and nobody knows how much is lacking.</summary>
    internal string AdviceToGrow => $"Restart the node with --memory {MemoryForEntry(2 * DataBytes) >> 20}MiB or more.";

    /// <summary>Why a node with an exhausted heap stops, and what to do.</summary>
    internal string Exhausted => $"The node has run out of memory, and stops. Its data on the disk is safe. {AdviceToGrow}";

    /// <summary>The limits of one loop's inbox.</summary>
    internal LoopLimits Loop
    {
        get
        {
            var limits = LoopLimits.Default;
            return new(
                limits.Calls with { MaxBytes = AtMost(limits.Calls.MaxBytes, 16) },
                limits.Messages with { MaxBytes = AtMost(limits.Messages.MaxBytes, 8) },
                limits.Registers with { MaxBytes = AtMost(limits.Registers.MaxBytes, 8) });
        }
    }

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
    /// The part of the live heap that counts as data. Buffers can't be measured apart. They empty by themselves and belong to the reserve,
    /// but would make a small node full under any heavy load.
    /// </summary>
    internal static long WithoutBuffers(long liveBytes) => liveBytes - Math.Min(LeastReserve, liveBytes / 2);

    /// <summary>The budget of a node that has reported its <see cref="DataBytes"/>.</summary>
    internal static MemoryBudget OfData(long bytes) => new(bytes + Math.Max(bytes / 3, Math.Min(LeastReserve, bytes)));

    /// <summary>
    /// The limit for the idempotency keys of one of so many replicas. Deletes and increments continue when the memory is full, and store
    /// keys and results. So all of those must fit besides full data. The limits travel with each write, so replicas agree.
    /// </summary>
    internal long IdempotencyBytes(int shards) => HeapBytes / (8 * shards);

    /// <summary>
    /// The limit for writes in the modes quorum and async that are not in a log yet: the wanted one, or less on a small heap.
    /// </summary>
    internal long OverlayBytes(long wanted) => AtMost(wanted, 4);

    /// <summary>Reduces a replica's options for a small heap.</summary>
    /// <param name="replica">The given options.</param>
    /// <param name="shards">How many replicas share the heap.</param>
    internal ReplicaOptions Fit(ReplicaOptions replica, int shards) =>
        replica.WithIdempotencyBytes(IdempotencyBytes(shards)) with
        {
            MaxEntryMemoryBytes = Math.Min(replica.MaxEntryMemoryBytes, EntryBytes),
            EventBytes = AtMost(replica.EventBytes, 32 * shards),
            Raft = replica.Raft with
            {
                MaxInflightBytes = (int)AtMost(replica.Raft.MaxInflightBytes, 24 * shards),
                MaxUncommittedBytes = (int)Math.Max(
                    AtMost(replica.Raft.MaxUncommittedBytes, 8 * shards),
                    Math.Min(replica.Raft.MaxUncommittedBytes, LeastUncommitted)),
                LogCacheBytes = (int)AtMost(replica.Raft.LogCacheBytes, 16 * shards),
            },
        };

    /// <summary>A default limit, or the heap divided by <paramref name="heapDivisor"/> if that is less.</summary>
    private long AtMost(long bytes, int heapDivisor) => Math.Min(bytes, HeapBytes / heapDivisor);
}
