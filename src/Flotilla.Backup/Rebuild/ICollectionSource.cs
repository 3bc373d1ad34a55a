using Flotilla.Redis;
using Flotilla.Redis.Streams;

namespace Flotilla.Backup.Rebuild;

/// <summary>A collection to copy. It is read page by page, so it may be larger than memory.</summary>
internal interface ICollectionSource
{
    /// <summary>The collection's type.</summary>
    RecordType Type { get; }

    /// <summary>
    /// Reads each element as the arguments of the command that adds it. There are none if the collection no longer exists. A hash's
    /// field with a TTL has a third part: its expiry time, in milliseconds since the Unix epoch.
    /// </summary>
    IAsyncEnumerable<ReadOnlyMemory<byte>[]> ElementsAsync();

    /// <summary>The counters of a stream; null if the stream no longer exists.</summary>
    Task<StreamState?> StreamAsync();

    /// <summary>The consumer groups of a stream, ordered by name.</summary>
    IAsyncEnumerable<GroupState> GroupsAsync();

    /// <summary>The names of a group's consumers, in sorted order.</summary>
    IAsyncEnumerable<ReadOnlyMemory<byte>> ConsumersAsync(GroupState group);

    /// <summary>The pending entries of a group, ordered by ID.</summary>
    IAsyncEnumerable<PendingState> PendingAsync(GroupState group);
}
