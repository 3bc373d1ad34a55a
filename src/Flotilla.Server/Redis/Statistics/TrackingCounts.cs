namespace Flotilla.Server.Redis.Statistics;

/// <summary>What <c>INFO</c> and the metrics say about <c>CLIENT TRACKING</c>.</summary>
/// <param name="Clients">The clients that track.</param>
/// <param name="Keys">The tracked keys.</param>
/// <param name="Items">The pairs of a tracked key and a client that has read it.</param>
/// <param name="Prefixes">The prefixes of all clients that use <c>BCAST</c>.</param>
internal readonly record struct TrackingCounts(int Clients, int Keys, long Items, long Prefixes)
{
    /// <summary>The approximate memory of the keys and prefixes.</summary>
    public long Bytes { get; init; }

    /// <summary>The limit for <see cref="Bytes"/>.</summary>
    public long MaxBytes { get; init; }

    /// <summary>How many keys were invalidated to stay within the limit.</summary>
    public long Evictions { get; init; }

    /// <summary>How often all clients were told to drop their caches.</summary>
    public long Flushes { get; init; }
}
