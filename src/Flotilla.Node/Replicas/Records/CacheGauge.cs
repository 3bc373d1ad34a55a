using Flotilla.Raft;
using Flotilla.Shards;
using Flotilla.Shards.Drivers.Saving;

namespace Flotilla.Node.Replicas.Records;

/// <summary>
/// Passes the sizes of a replica's record cache from its event loop to other threads, and the cache's limits back to the loop. A checkpoint
/// writes the cache's changed records to the disk. Any thread.
/// </summary>
internal sealed class CacheGauge
{
    /// <summary>The limit of a new cache, until <see cref="Memory.CacheShares"/> gives it a share of the memory.</summary>
    private const long FirstMaxBytes = 1 << 20;

    /// <summary>Operators are warned of checkpoints that lag for so long.</summary>
    public const double LongLagMs = 4500;

    private long _warnsOfLagAtUs = Instant.Never.Microseconds;

    /// <summary>The limit of the cache.</summary>
    public long MaxBytes { get => Volatile.Read(ref field); set => Volatile.Write(ref field, value); } = FirstMaxBytes;

    /// <summary>The separate limit of the cache's long values.</summary>
    public long MaxLongBytes { get => Volatile.Read(ref field); set => Volatile.Write(ref field, value); } = FirstMaxBytes;

    /// <inheritdoc cref="Data.Cache.RecordCache.LongBytes"/>
    public long LongBytes { get => Volatile.Read(ref field); private set; }

    /// <inheritdoc cref="Data.Cache.CachedStore.SlabBytes"/>
    public long SlabBytes { get => Volatile.Read(ref field); private set; }

    /// <inheritdoc cref="Data.Cache.CachedStore.IsWarm"/>
    public bool IsWarm { get => Volatile.Read(ref field); private set; }

    /// <inheritdoc cref="Data.Cache.CachedStore.CachedBytes"/>
    public long CachedBytes { get => Volatile.Read(ref field); private set; }

    /// <inheritdoc cref="Data.Cache.CachedStore.WholeBytes"/>
    public long WholeBytes { get => Volatile.Read(ref field); private set; }

    /// <inheritdoc cref="Data.Cache.CachedStore.UnwrittenBytes"/>
    public long UnwrittenBytes { get => Volatile.Read(ref field); private set; }

    /// <summary>About how many bytes a checkpoint would write.</summary>
    public long CheckpointBytes { get => Volatile.Read(ref field); private set; }

    /// <summary>Writes have been waiting for checkpoints for several seconds.</summary>
    public bool LagsLong => NodeClock.Now.Microseconds > Volatile.Read(ref _warnsOfLagAtUs);

    /// <summary>The number of reads so far that were served from memory, and of those that waited for the disk.</summary>
    public (long Hits, long Misses) Lookups { get; private set; }

    /// <summary>Applies the current limits to the cache. Called on the loop, before a flush.</summary>
    public void Limit(Data.Cache.CachedStore cache)
    {
        cache.MaxBytes = MaxBytes;
        cache.Records.MaxLongBytes = MaxLongBytes;
    }

    /// <summary>Updates only the <see cref="Lookups"/>. Called on the loop, after a read that needed no flush.</summary>
    public void NoteLookups(Replica replica) => Lookups = replica.Admission.Lookups;

    /// <summary>Updates the figures from the replica. Called on the loop, after a flush.</summary>
    public void Note(Replica replica, Instant now)
    {
        var cache = replica.Cache!;
        CachedBytes = cache.CachedBytes;
        WholeBytes = cache.WholeBytes;
        UnwrittenBytes = cache.UnwrittenBytes;
        LongBytes = cache.Records.LongBytes;
        SlabBytes = cache.SlabBytes;
        IsWarm = cache.IsWarm;
        NoteLookups(replica);
        CheckpointBytes = UnwrittenBytes + replica.Saves.HeadBytes;

        // The warning becomes due a fixed time after writes began to wait, and is cancelled when they no longer wait.
        var writesAreWaiting = replica.Saves.Lag >= CheckpointLag.HoldsWrites;
        var warnsAt = writesAreWaiting ? Instant.Min(new(_warnsOfLagAtUs), now.PlusMs(LongLagMs)) : Instant.Never;
        Volatile.Write(ref _warnsOfLagAtUs, warnsAt.Microseconds);
    }
}
