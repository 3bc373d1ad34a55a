using Flotilla.Shards;

namespace Flotilla.Node.Replicas.Records;

/// <summary>The figures of a replica's cache, which its loop writes, and its limit, which the loop reads. Any thread.</summary>
internal sealed class CacheGauge
{
    /// <summary>The limit until the memory is shared out again.</summary>
    private const long FirstMaxBytes = 1 << 20;

    public long MaxBytes { get => Volatile.Read(ref field); set => Volatile.Write(ref field, value); } = FirstMaxBytes;

    /// <inheritdoc cref="Data.Cache.CachedStore.CachedBytes"/>
    public long CachedBytes { get => Volatile.Read(ref field); private set; }

    /// <inheritdoc cref="Data.Cache.CachedStore.WholeBytes"/>
    public long WholeBytes { get => Volatile.Read(ref field); private set; }

    /// <inheritdoc cref="Data.Cache.CachedStore.UnwrittenBytes"/>
    public long UnwrittenBytes { get => Volatile.Read(ref field); private set; }

    /// <inheritdoc cref="Replica.HasCheckpoints"/>
    public bool HasCheckpoints { get => Volatile.Read(ref field); private set; }

    /// <summary>Writes wait for a checkpoint.</summary>
    public bool Lags { get => Volatile.Read(ref field); private set; }

    /// <inheritdoc cref="Replica.Lookups"/>
    public (long Hits, long Misses) Lookups { get; private set; }

    /// <summary>On the loop, after a flush.</summary>
    public void Note(Replica replica)
    {
        var cache = replica.Cache!;
        (CachedBytes, WholeBytes, UnwrittenBytes) = (cache.CachedBytes, cache.WholeBytes, cache.UnwrittenBytes);
        (HasCheckpoints, Lags, Lookups) = (replica.HasCheckpoints, replica.Lag >= CheckpointLag.HoldsWrites, replica.Lookups);
    }
}
