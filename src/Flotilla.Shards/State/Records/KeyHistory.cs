using Flotilla.Raft;
using Flotilla.Shards.State.Transactions;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.State.Records;

/// <summary>What a replica remembers of recent writes and removals, beyond the versions of its records. Not part of the state.</summary>
/// <param name="ownership">The slots of the shard.</param>
/// <param name="start">The last entry that was applied before the history begins.</param>
internal sealed class KeyHistory(Ownership ownership, LogIndex start)
{
    /// <summary>When keys were last removed, for reads over several shards.</summary>
    public RemovalMarks RemovalMarks { get; } = new(start);

    /// <summary>When keys last changed, for the order of pipelined reads.</summary>
    public RecentChanges RecentChanges { get; } = new(ownership, start);

    /// <summary>The keys that were removed lately, for <c>WATCH</c>.</summary>
    public MissingKeys MissingKeys { get; } = new(start);

    /// <summary>Records that a log entry removes the record with this key and version.</summary>
    public void NoteRemoval(ReadOnlySpan<byte> key, Version version, LogIndex entry)
    {
        RemovalMarks.Note(key, entry);
        RecentChanges.Note(key, entry);
        MissingKeys.Note(key, version, entry);
    }
}
