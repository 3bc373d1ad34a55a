namespace Flotilla.Raft.Snapshots;

/// <summary>
/// Identifies a snapshot stream (a snapshot that is sent without a file) at the follower that receives it. Ids are ordered, so the follower
/// can tell a new stream from late chunks of an old one.
/// </summary>
/// <param name="Term">The term of the leader that sends it.</param>
/// <param name="Number">Its <see cref="SnapshotMeta.Id"/>, which rises within the term.</param>
public readonly record struct StreamId(Term Term, ulong Number)
{
    internal bool IsAfter(StreamId other) => Term == other.Term ? Number > other.Number : Term > other.Term;
}
