using System.Buffers;
using Flotilla.Data.Cache;
using Flotilla.Raft;
using Flotilla.Shards.Image;

namespace Flotilla.Storage.Records;

/// <summary>
/// Describes the last checkpoint of a replica in RocksDB: where its keys are, and up to which log entry they are current.
/// </summary>
/// <param name="Group">The replica's group.</param>
/// <param name="Owner">The data directory that wrote it.</param>
/// <param name="Store">The number with which all its keys begin.</param>
/// <param name="Index">The last log entry that the checkpoint includes.</param>
/// <param name="Term">The term of that entry.</param>
/// <param name="Sizes">The sizes of its records and indexes.</param>
public sealed record StoredState(GroupId Group, Incarnation Owner, uint Store, LogIndex Index, Term Term, IReadOnlyList<SpaceSize> Sizes);

/// <summary>
/// A checkpoint that is ready to be written: the changes that bring a replica's store (its key range in RocksDB) up to a later log
/// entry, and the <i>head</i>, which is the replica's state other than its records.
/// </summary>
/// <param name="Group">The replica's group.</param>
/// <param name="Index">The last log entry that the checkpoint includes.</param>
/// <param name="Term">The term of that entry.</param>
/// <param name="Changes">The changes of the group's store, or of a new one.</param>
/// <param name="Head">The head, as opaque values. Null while a snapshot is still being imported into a new store.</param>
public sealed record ReplicaCheckpoint(
    GroupId Group, LogIndex Index, Term Term, StoreCheckpoint Changes, IEnumerable<ReadOnlyMemory<byte>>? Head)
{
    /// <summary>Further parts of the head. Those that the store's last checkpoint had are not written again.</summary>
    public IReadOnlyList<HeadSection> Sections { get; init; } = [];

    internal uint Store => Changes.Store.Number;

    internal SpaceSize[] Sizes =>
        [.. Changes.Spaces.Select(static space => new SpaceSize(space.Cache.Space, space.Checkpoint.Count, space.Checkpoint.Bytes))];

    /// <summary>Creates the checkpoint of a replica's state. The head is encoded in the buffer while it is written.</summary>
    public static ReplicaCheckpoint Of(GroupId group, StateCheckpoint state, ArrayBufferWriter<byte> buffer)
    {
        ArgumentNullException.ThrowIfNull(state);
        return new(group, state.Index, state.Term, state.Changes, state.Head.Encode(buffer))
        {
            Sections = state.Head.Sections(buffer),
        };
    }
}
