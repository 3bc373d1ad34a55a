using Flotilla.Data.Pages;

namespace Flotilla.Data.Cache;

/// <summary>
/// The caches in front of one replica's data on disk: one for its records, one for the index of expiry times, and one for the index of
/// records that a slot move has staged. They share one memory limit, and are checkpointed together. Not thread-safe.
/// </summary>
public sealed class CachedStore
{
    /// <summary>If the data does not fit in memory, each index gets the cache's limit divided by this number.</summary>
    private const int IndexLimitDivisor = 16;

    private readonly RecordCache _expiry; // The index of records by expiry time.
    private readonly RecordCache _staged; // The index of records that a slot move has staged.

    /// <summary>Creates empty caches in front of a store on disk.</summary>
    /// <param name="number">The store's number.</param>
    /// <param name="slabs">Provides the memory of the caches.</param>
    /// <param name="sizes">The size of each key space on disk. A space that is not listed is empty.</param>
    public CachedStore(uint number, SlabPool slabs, params IReadOnlyList<SpaceSize> sizes)
    {
        Number = number;
        Records = Open(KeySpace.Records);
        _expiry = Open(KeySpace.Expiry);
        _staged = Open(KeySpace.Staged);
        Spaces = [Records, _expiry, _staged];

        RecordCache Open(KeySpace space)
        {
            var size = sizes.FirstOrDefault(size => size.Space == space);
            return new RecordCache(slabs, size.Count, size.Bytes) { Store = this, Space = space };
        }
    }

    /// <summary>The store's number, which is the prefix of its keys on disk.</summary>
    public uint Number { get; }

    /// <summary>The cache of the records.</summary>
    public RecordCache Records { get; }

    /// <summary>All caches of the store, ordered by key space.</summary>
    public IReadOnlyList<RecordCache> Spaces { get; }

    /// <inheritdoc cref="RecordCache.MaxBytes"/>
    public long MaxBytes { get; set; } = long.MaxValue;

    /// <inheritdoc cref="RecordCache.CachedBytes"/>
    public long CachedBytes => Records.CachedBytes + _expiry.CachedBytes + _staged.CachedBytes;

    /// <inheritdoc cref="RecordCache.SlabBytes"/>
    public long SlabBytes => Records.SlabBytes + _expiry.SlabBytes + _staged.SlabBytes;

    /// <summary>The records and their expiry index are in memory as a whole, so there is nothing to warm up.</summary>
    public bool IsWarm => Records.IsWhole && _expiry.IsWhole;

    /// <inheritdoc cref="RecordCache.WholeBytes"/>
    public long WholeBytes => Records.WholeBytes + _expiry.WholeBytes + _staged.WholeBytes;

    /// <inheritdoc cref="RecordCache.FileBytes"/>
    public long FileBytes => Records.FileBytes + _expiry.FileBytes + _staged.FileBytes;

    /// <inheritdoc cref="RecordCache.UnwrittenBytes"/>
    public long UnwrittenBytes => Records.UnwrittenBytes + _expiry.UnwrittenBytes + _staged.UnwrittenBytes;

    /// <summary>The highest <see cref="MaxBytes"/> that keeps <see cref="SlabBytes"/> within the given amount of memory.</summary>
    /// <remarks>Beside its pages, a cache may have one byte of holes for every <see cref="Arena.PagesPerHole"/> bytes of pages.</remarks>
    public static long MaxBytesWithin(long memoryBytes) => memoryBytes / (Arena.PagesPerHole + 1) * Arena.PagesPerHole;

    /// <inheritdoc cref="RecordCache.Evict"/>
    public bool Evict()
    {
        // The indexes are evicted first. Each gets a fixed fraction of the limit, but the expiry index may use more if all records fit.
        var bytesPerIndex = MaxBytes / IndexLimitDivisor;
        var bytesNotNeededByOthers = MaxBytes - Records.WholeBytes - _staged.CachedBytes;
        _staged.MaxBytes = bytesPerIndex;
        _expiry.MaxBytes = Math.Max(bytesPerIndex, bytesNotNeededByOthers);
        var isDone = _staged.Evict();
        isDone &= _expiry.Evict();

        // The records get all that the indexes do not use.
        Records.MaxBytes = Math.Max(0, MaxBytes - _expiry.CachedBytes - _staged.CachedBytes);
        isDone &= Records.Evict();
        return isDone;
    }

    /// <inheritdoc cref="RecordCache.EvictAll"/>
    public void EvictAll()
    {
        foreach (var cache in Spaces)
        {
            cache.EvictAll();
        }
    }

    /// <inheritdoc cref="RecordCache.Validate"/>
    public void Validate()
    {
        foreach (var cache in Spaces)
        {
            cache.Validate();
        }
    }

    /// <summary>Hands out the reads that were requested since the last call, and those that warm the caches up.</summary>
    public void TakeReads(List<RecordRead> into, bool warmsUp = true)
    {
        if (warmsUp)
        {
            Records.WarmUp();
            _expiry.WarmUp();
        }

        Records.TakeReads(into);
        _expiry.TakeReads(into);
        _staged.TakeReads(into);
    }

    /// <inheritdoc cref="RecordCache.TakeCheckpoint"/>
    public StoreCheckpoint TakeCheckpoint() => new(this, [.. Spaces.Select(static cache => (cache, cache.TakeCheckpoint()))]);
}

/// <summary>The number of keys in a space, and the bytes of these keys and their values.</summary>
public readonly record struct SpaceSize(KeySpace Space, long Count, long Bytes);

/// <summary>The checkpoints of all caches of a store, at one moment.</summary>
public sealed record StoreCheckpoint(CachedStore Store, IReadOnlyList<(RecordCache Cache, RecordCheckpoint Checkpoint)> Spaces)
{
    /// <summary>The checkpoint of the record cache.</summary>
    public RecordCheckpoint Records => Spaces[0].Checkpoint;

    /// <summary>Notifies the caches that this checkpoint is durable. Call it only on the thread that owns them.</summary>
    public void Committed()
    {
        foreach (var (cache, checkpoint) in Spaces)
        {
            cache.Committed(checkpoint);
        }
    }
}
