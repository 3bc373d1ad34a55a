using Flotilla.Raft;

namespace Flotilla.Storage.Segments;

/// <summary>
/// The log entries that a group still needs, on their way to the end of the write-ahead log, so that their old segments can be
/// recycled. <see cref="Wal.Keep"/> selects them, <see cref="Wal.Read"/> reads or copies them, and <see cref="Wal.Rewrite"/> appends
/// them.
/// </summary>
public sealed class KeptEntries
{
    internal KeptEntries(GroupLog log, LogIndex first, LogIndex last, long changes)
    {
        Log = log;
        First = first;
        Last = last;
        Changes = changes;
    }

    /// <summary>The group whose entries they are.</summary>
    public GroupId Group => Log.Id;

    /// <summary>The first entry.</summary>
    public LogIndex First { get; }

    /// <summary>The last entry.</summary>
    public LogIndex Last { get; }

    internal GroupLog Log { get; }

    /// <summary>The group's change counter when the entries were selected. If it differs later, the rewrite is cancelled.</summary>
    internal long Changes { get; }

    /// <summary>The entries, if they were read for the next batch.</summary>
    internal List<Entry>? Entries { get; set; }

    /// <summary>The copy, if there were too many entries for a normal batch.</summary>
    internal CopiedEntries? Copy { get; set; }
}
