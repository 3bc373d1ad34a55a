using Flotilla.Data.Cache;
using Flotilla.Raft;

namespace Flotilla.Storage.Records;

/// <summary>The state of a replica on disk, after one entry of its log.</summary>
/// <param name="Group">The replica's group.</param>
/// <param name="Store">The number with which all its keys begin.</param>
/// <param name="Index">The entry.</param>
/// <param name="Term">Its term.</param>
/// <param name="Count">The number of records.</param>
/// <param name="Bytes">The size of their keys and values.</param>
/// <param name="Parts">The number of parts of its head.</param>
public sealed record StoredState(GroupId Group, uint Store, LogIndex Index, Term Term, long Count, long Bytes, int Parts);

/// <summary>What brings a <see cref="StoredState"/> to a later entry.</summary>
/// <param name="Group">The replica's group.</param>
/// <param name="Store">Its store, or a new one that replaces it.</param>
/// <param name="Index">The entry.</param>
/// <param name="Term">Its term.</param>
/// <param name="Head">All of the state that is no record, in parts. Not interpreted here.</param>
/// <param name="Records">The records.</param>
public sealed record ReplicaCheckpoint(
    GroupId Group, uint Store, LogIndex Index, Term Term, IReadOnlyList<byte[]> Head, RecordCheckpoint Records)
{
    internal StoredState State => new(Group, Store, Index, Term, Records.Count, Records.Bytes, Head.Count);
}
