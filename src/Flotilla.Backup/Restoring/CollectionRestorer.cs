using Flotilla.Backup.Reading;
using Flotilla.Backup.Rebuild;
using Flotilla.Backup.Transport;
using Flotilla.Contracts;
using Flotilla.Data;
using Flotilla.Redis;
using Flotilla.Redis.Collections;
using Flotilla.Server;

namespace Flotilla.Backup.Restoring;

/// <summary>
/// Restores the Redis collections of a backup. A collection is stored as a root record under its key, and as pages of elements under hidden
/// keys. In the backup of a shard the pages are far from their root, so both are spooled to disk until the shard has been read. The
/// collection is then rebuilt with Redis commands. Pages are never copied directly: their IDs could collide, and a malformed page would
/// stop the replicas.
/// </summary>
/// <param name="cluster">Builds the collections in the cluster.</param>
/// <param name="time">The clock.</param>
/// <param name="warn">Called for each collection that the cluster refuses.</param>
internal sealed class CollectionRestorer(ClusterCollections cluster, TimeProvider time, Action<string> warn) : IDisposable
{
    private RecordSpool? _spool;
    private long _stored;
    private long _expired;
    private long _failed;

    /// <summary>Maps the keys of the collections to their keys in the cluster.</summary>
    public Selection Selection { get; init; }

    /// <summary>The failure to report if the cluster has refused any collection; otherwise null.</summary>
    public LoadFailure? Failure => _failed == 0 ? null : new($"collections that are not restored: {_failed:N0}", FailureKind.Permanent);

    /// <summary>The number of collections that are stored so far.</summary>
    public long Stored => Interlocked.Read(ref _stored);

    /// <summary>The number of collections that were left out because they had expired.</summary>
    public long Expired => Interlocked.Read(ref _expired);

    /// <summary>Whether a record is the root or a hidden page of a collection. No client may write such a record with a put.</summary>
    public static bool IsPartOfCollection(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value) =>
        HiddenRange.Contains(key) || RootOf(value) is not null;

    /// <summary>Reads a collection's root from a record's value. Returns null if the value is not a collection.</summary>
    public static Root? RootOf(ReadOnlySpan<byte> value) => RecordTypes.Of(value) == RecordType.String ? null : Root.Read(value.ToArray());

    /// <summary>Keeps a root or a page in a temporary file until the current shard has been read completely.</summary>
    public void Add(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, long expiresAtMs) =>
        (_spool ??= new RecordSpool()).Add(key, value, expiresAtMs);

    /// <summary>Builds all collections that were added since the last call. Call it when a shard has been read completely.</summary>
    /// <exception cref="CopyException">The cluster has not answered for too long.</exception>
    public async Task BuildAsync(int workers, CancellationToken stop)
    {
        using var spool = _spool;
        _spool = null;
        var collections = spool?.Collections(Selection) ?? [];
        await Workers.ForEachAsync(collections, workers, BuildAsync, stop);
    }

    /// <inheritdoc/>
    public void Dispose() => _spool?.Dispose();

    private async ValueTask BuildAsync(BackedUpCollection collection, CancellationToken stop)
    {
        if (collection.ExpiresAtMs > 0 && collection.ExpiresAtMs <= time.UtcMs())
        {
            Interlocked.Increment(ref _expired);
        }
        else if (await cluster.BuildAsync(collection, collection.Key, collection.ExpiresAtMs, stop) is { } error)
        {
            // One collection must not keep the rest of a backup from being restored.
            warn($"the cluster refused {Printable.Field(collection.Key)}: {error.Message} ({error.Code})");
            Interlocked.Increment(ref _failed);
        }
        else
        {
            Interlocked.Increment(ref _stored);
        }
    }
}
