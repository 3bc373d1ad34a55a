using Flotilla.Redis;
using Flotilla.Redis.Streams;

namespace Flotilla.Backup.Rebuild;

/// <summary>A collection to copy. It is read page by page, so it may be larger than memory.</summary>
internal interface ICollectionSource
{
    /// <summary>The collection's type.</summary>
    RecordType Type { get; }

    /// <summary>Each element as the arguments that add it. None if the collection is gone.</summary>
    IAsyncEnumerable<ReadOnlyMemory<byte>[]> ElementsAsync();

    /// <summary>The counters of a stream; null if it is gone.</summary>
    Task<StreamState?> StreamAsync();

    /// <summary>The groups of a stream, by name.</summary>
    IAsyncEnumerable<GroupState> GroupsAsync();

    /// <summary>The names of a group's consumers, in their order.</summary>
    IAsyncEnumerable<ReadOnlyMemory<byte>> ConsumersAsync(GroupState group);

    /// <summary>The pending entries of a group, by id.</summary>
    IAsyncEnumerable<PendingState> PendingAsync(GroupState group);
}
