using Flotilla.Raft;

namespace Flotilla.Storage.Segments;

/// <summary>The entries of a group at the time of a call of <see cref="Wal.Keep"/>.</summary>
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

    internal long Changes { get; }

    /// <summary>The entries, if they were read for the next batch.</summary>
    internal List<Entry>? Entries { get; set; }

    /// <summary>The copy, if there were too many entries for a normal batch.</summary>
    internal CopiedEntries? Copy { get; set; }
}
