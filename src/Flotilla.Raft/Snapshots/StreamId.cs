namespace Flotilla.Raft.Snapshots;

/// <summary>Names a stream at its follower.</summary>
/// <param name="Term">The term of the leader that sends it.</param>
/// <param name="Number">Its <see cref="SnapshotMeta.Id"/>, which rises within the term.</param>
public readonly record struct StreamId(Term Term, ulong Number)
{
    internal bool IsAfter(StreamId other) => Term == other.Term ? Number > other.Number : Term > other.Term;
}
