using Flotilla.Backup.Rebuild;
using Flotilla.Redis;
using Flotilla.Redis.Streams;

namespace Flotilla.Backup.Restoring;

/// <summary>A collection in a backup.</summary>
internal sealed class BackedUpCollection(byte[] key, long expiresAtMs, StoredCollection stored) : ICollectionSource
{
    private readonly StoredStream _stream = new(stored);

    /// <summary>The key that it gets in the cluster.</summary>
    public byte[] Key => key;

    /// <summary>When it expires, in milliseconds since the Unix epoch; 0 for never.</summary>
    public long ExpiresAtMs => expiresAtMs;

    /// <summary>The size of its elements.</summary>
    public long Bytes => stored.Root.Bytes;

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
