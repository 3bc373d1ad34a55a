using Flotilla.Backup.Rebuild;
using Flotilla.Redis;
using Flotilla.Redis.Streams;

namespace Flotilla.Backup.Restoring;

/// <summary>A list, set, sorted set, hash or stream in a backup, as the source from which a restore rebuilds it.</summary>
internal sealed class BackedUpCollection(byte[] key, long expiresAtMs, StoredCollection stored) : ICollectionSource
{
    private readonly StoredStream _stream = new(stored);

    /// <summary>The key that the collection gets in the cluster.</summary>
    public byte[] Key => key;

    /// <summary>When the collection expires, in milliseconds since the Unix epoch; 0 for never.</summary>
    public long ExpiresAtMs => expiresAtMs;

    /// <summary>The total size of the collection's elements.</summary>
    public long Bytes => stored.Root.Bytes;

    /// <summary>Whether the collection is a hash in which some fields have a TTL.</summary>
    public bool HasExpiringFields => stored.Root.ExpiringFields > 0;

    /// <inheritdoc/>
    public RecordType Type => stored.Root.Type;

    /// <inheritdoc/>
    public IAsyncEnumerable<ReadOnlyMemory<byte>[]> ElementsAsync() => stored.Elements().ToAsyncEnumerable();

    /// <inheritdoc/>
    public Task<StreamState?> StreamAsync() => Task.FromResult<StreamState?>(_stream.State());

    /// <inheritdoc/>
    public IAsyncEnumerable<GroupState> GroupsAsync() => _stream.Groups().ToAsyncEnumerable();

    /// <inheritdoc/>
    public IAsyncEnumerable<ReadOnlyMemory<byte>> ConsumersAsync(GroupState group) => _stream.Consumers(group.Name).ToAsyncEnumerable();

    /// <inheritdoc/>
    public IAsyncEnumerable<PendingState> PendingAsync(GroupState group) => _stream.Pending(group.Name).ToAsyncEnumerable();
}
