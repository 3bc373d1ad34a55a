using System.Runtime.InteropServices;
using Flotilla.Raft;

namespace Flotilla.Storage.Segments;

/// <summary>
/// The write-ahead log's in-memory index of one Raft group: its hard state, where its entries are on disk, and where each term starts.
/// <para>The index is sparse. One <see cref="Run"/> locates the consecutive entries within about <see cref="RunBytes"/> of a segment,
/// so the memory grows with the size of the log, not with the number of entries. An entry is <i>released</i> once the group no longer
/// needs it (log truncation).</para>
/// <para>Everything here is durable, and is protected by the lock of <see cref="GroupIndex"/>. <see cref="Pending"/> holds what is
/// appended but not durable yet.</para>
/// </summary>
internal sealed class GroupLog(GroupId id)
{
    /// <summary>Entries within this distance in a segment share one run. Readers then search the records of the run.</summary>
    internal const long RunBytes = 16 << 10;

    private readonly List<Run> _runs = [];
    private readonly List<(LogIndex First, Term Term)> _terms = [];
    private long _addedBytes; // The size of all records that were added. The BytesBefore of a run is an earlier value of this sum.

    /// <summary>The group.</summary>
    public GroupId Id { get; } = id;

    /// <summary>What is appended but not durable yet. Only for the appending thread.</summary>
    public PendingState Pending { get; } = new();

    /// <summary>The hard state.</summary>
    public HardState HardState { get; set; }

    /// <summary>The identity state.</summary>
    public IdentityState Identity { get; set; } = IdentityState.Empty;

    /// <summary>The last entry, or the last released index if that is higher.</summary>
    public LogIndex Last { get; private set; }

    /// <summary>Entries up to here are no longer needed.</summary>
    public LogIndex Released => Base.Index;

    /// <summary>The position after which the log starts. Its term is 0 if unknown, after a release beyond the last entry.</summary>
    public LogBase Base { get; private set; }

    /// <summary>
    /// What recovery found in the group's entries; null if the group was not recovered, or if its entries have changed since.
    /// </summary>
    public RecoveredEntries? Replayed { get; set; }

    /// <summary>The first run, in the oldest segment that the group needs; null if it needs none.</summary>
    public Run? FirstRun => _runs.Count > 0 ? _runs[0] : null;

    /// <summary>The positions of the group's register records: its writes in the modes <c>quorum</c> and <c>async</c>.</summary>
    public RegisterLog Registers { get; } = new();

    /// <summary>
    /// Counts replacements and releases of entries. A reader stops if it changes, so that it does not mix two states of the log.
    /// </summary>
    public int Changes { get; private set; }

    /// <summary>The first entry of each term, in order.</summary>
    public IReadOnlyList<(LogIndex First, Term Term)> Terms => _terms;

    /// <summary>The term of the last entry; 0 if unknown.</summary>
    public Term LastTerm => _terms.Count > 0 ? _terms[^1].Term : Term.Zero;

    /// <summary>The first readable entry; <c>Last.Next</c> if there is none.</summary>
    public LogIndex FirstReadable => _runs.Count > 0 ? LogIndex.Max(_runs[0].First, Released.Next) : Last.Next;

    /// <summary>The number of runs, for tests and measurements.</summary>
    public int RunCount => _runs.Count;

    /// <summary>Sets the last entry of a group whose entries were in recycled segments.</summary>
    public void BeginAt(LogIndex last, Term term)
    {
        Last = last;
        _terms.Clear();
        if (term != Term.Zero)
        {
            _terms.Add((last, term));
        }
    }

    /// <summary>
    /// Adds durable entries from a record of <paramref name="bytes"/>. They replace all entries from <paramref name="first"/> on.
    /// </summary>
    public void Publish(LogIndex first, int count, Term term, Segment segment, long offset, int bytes)
    {
        var last = first + (ulong)(count - 1);
        var replacesEntries = first <= Last;
        if (replacesEntries)
        {
            Truncate(first);
            Add(new Run(first, last, segment, offset, _addedBytes));
        }
        else if (CanExtendLastRun(first, segment, offset))
        {
            _runs[^1] = _runs[^1] with { Last = last };
        }
        else
        {
            Add(new Run(first, last, segment, offset, _addedBytes));
        }

        _addedBytes += bytes;
        if (_terms.Count == 0 || _terms[^1].Term != term)
        {
            _terms.Add((first, term));
        }

        Last = last;
    }

    /// <summary>The term of a durable entry; 0 if unknown.</summary>
    public Term TermAt(LogIndex index)
    {
        if (index > Last)
        {
            return Term.Zero;
        }

        var term = Term.Zero;
        for (var i = 0; i < _terms.Count && _terms[i].First <= index; i++)
        {
            term = _terms[i].Term;
        }

        return term;
    }

    /// <summary>
    /// Entries up to <paramref name="through"/> are no longer needed. If this is beyond the last entry, the log continues after
    /// it. The term is passed along, because a replay that starts later cannot know it.
    /// </summary>
    public void Release(LogBase through)
    {
        if (through.Index <= Released)
        {
            return;
        }

        Base = through;
        DropRuns(through.Index);
        if (through.Index > Last)
        {
            BeginAt(through.Index, through.Term);
            return;
        }

        // Drop the terms that end before the new base.
        while (_terms.Count > 1 && _terms[1].First <= through.Index)
        {
            _terms.RemoveAt(0);
        }

        // If the known terms lack the base's term, or contradict it, the term that was passed in takes precedence.
        if (through.Term != Term.Zero && TermAt(through.Index) != through.Term)
        {
            if (_terms.Count > 0 && _terms[0].First <= through.Index)
            {
                _terms.RemoveAt(0);
            }

            _terms.Insert(0, (through.Index, through.Term));
        }
    }

    /// <summary>Removes all entries. The log then starts after <paramref name="to"/>.</summary>
    public void Reset(LogBase to)
    {
        DropRuns(Last);
        Base = to;
        BeginAt(to.Index, to.Term);
    }

    /// <summary>Throws unless a reset and entries continue what has been appended.</summary>
    public void CheckFits(LogBase? resetTo, IReadOnlyList<Entry> entries)
    {
        var last = Pending.Last;
        var released = Pending.Released;
        if (resetTo is { } to)
        {
            if (to.Index < released)
            {
                throw new ArgumentException($"Group {Id} can't be reset to {to}: it is released up to {released}.", nameof(resetTo));
            }

            last = to.Index;
            released = to.Index;
        }

        if (entries.Count == 0)
        {
            return;
        }

        var first = entries[0].Index;
        if (first > last.Next || first <= released)
        {
            throw new ArgumentException(
                $"Entries from {first} on don't fit group {Id}, whose log ends at {last} and is released up to {released}.",
                nameof(entries));
        }

        for (var i = 1; i < entries.Count; i++)
        {
            if (entries[i].Index != first + (ulong)i)
            {
                throw new ArgumentException($"Entry {entries[i].Index} of group {Id} follows {entries[i - 1].Index}.", nameof(entries));
            }
        }
    }

    /// <summary>Removes everything, so that the group needs no segment any more.</summary>
    public void Forget()
    {
        Reset(default);
        Registers.Forget();
    }

    /// <summary>The approximate size of the records with entries after <paramref name="after"/>, accurate to one run.</summary>
    public long BytesAfter(LogIndex after)
    {
        after = LogIndex.Max(after, Released);
        var runIndex = FirstRunReaching(after.Next);
        return runIndex == _runs.Count ? 0 : _addedBytes - BytesUpTo(runIndex, after);
    }

    /// <summary>The last entry in the segments up to <paramref name="sequence"/>; 0 if there is none.</summary>
    public LogIndex LastUpTo(ulong sequence)
    {
        // Binary search: "low" ends as the number of runs in these segments.
        var runs = CollectionsMarshal.AsSpan(_runs);
        int low = 0, high = runs.Length - 1;
        while (low <= high)
        {
            var middle = (low + high) >>> 1;
            if (runs[middle].Segment.Sequence <= sequence)
            {
                low = middle + 1;
            }
            else
            {
                high = middle - 1;
            }
        }

        return low > 0 ? runs[low - 1].Last : LogIndex.Zero;
    }

    /// <summary>Finds the run that contains an entry.</summary>
    public bool TryFind(LogIndex index, out Run run)
    {
        run = default;
        if (index <= Released)
        {
            return false;
        }

        var runIndex = FirstRunReaching(index);
        if (runIndex == _runs.Count || _runs[runIndex].First > index)
        {
            return false;
        }

        run = _runs[runIndex];
        return true;
    }

    private bool CanExtendLastRun(LogIndex first, Segment segment, long offset)
    {
        if (_runs.Count == 0)
        {
            return false;
        }

        var run = _runs[^1];
        return run.Segment == segment && run.Last.Next == first && offset - run.Offset < RunBytes;
    }

    // Binary search for the first run that ends at or after the index. Returns the number of runs if there is none.
    private int FirstRunReaching(LogIndex index)
    {
        var runs = CollectionsMarshal.AsSpan(_runs);
        int low = 0, high = runs.Length - 1;
        while (low <= high)
        {
            var middle = (low + high) >>> 1;
            if (runs[middle].Last < index)
            {
                low = middle + 1;
            }
            else
            {
                high = middle - 1;
            }
        }

        return low;
    }

    // Estimates the bytes of the group's records up to an entry in the given run, assuming that all its entries have the same size.
    private long BytesUpTo(int runIndex, LogIndex through)
    {
        var run = _runs[runIndex];
        if (through < run.First)
        {
            return run.BytesBefore;
        }

        var bytesBeforeNextRun = runIndex + 1 < _runs.Count ? _runs[runIndex + 1].BytesBefore : _addedBytes;
        var runBytes = bytesBeforeNextRun - run.BytesBefore;
        var includedEntries = through - run.First + 1;
        var allEntries = run.Last - run.First + 1;
        var fraction = (double)includedEntries / allEntries;
        return run.BytesBefore + (long)(runBytes * fraction);
    }

    private void DropRuns(LogIndex through)
    {
        Changes++;
        var dropped = 0;
        while (dropped < _runs.Count && _runs[dropped].Last <= through)
        {
            _runs[dropped].Segment.LiveRuns--;
            dropped++;
        }

        _runs.RemoveRange(0, dropped);
    }

    private void Add(in Run run)
    {
        _runs.Add(run);
        run.Segment.LiveRuns++;
    }

    // Removes the entries from "first" on. The caller must begin a new run afterwards: in the segment, the last remaining run is
    // followed by the records of the removed entries, which a reader of an extended run would find.
    private void Truncate(LogIndex first)
    {
        Changes++;

        // If all remaining entries are released, every run is removed, so that no run keeps its segment from being recycled.
        var areRemainingReleased = first.Previous <= Released;
        while (_runs.Count > 0 && (_runs[^1].First >= first || areRemainingReleased))
        {
            _runs[^1].Segment.LiveRuns--;
            _addedBytes = _runs[^1].BytesBefore;
            _runs.RemoveAt(_runs.Count - 1);
        }

        if (_runs.Count > 0 && _runs[^1].Last >= first)
        {
            _addedBytes = BytesUpTo(_runs.Count - 1, first.Previous);
            _runs[^1] = _runs[^1] with { Last = first.Previous };
        }

        while (_terms.Count > 0 && _terms[^1].First >= first)
        {
            _terms.RemoveAt(_terms.Count - 1);
        }
    }
}

/// <summary>The state of one group that is appended but not durable yet.</summary>
internal sealed class PendingState
{
    /// <summary>The group has a new hard state or identity state, which the next batch must write.</summary>
    public bool IsDirty { get; set; }

    /// <summary>The new hard state, or null.</summary>
    public HardState? HardState { get; set; }

    /// <summary>The new identity state, or null.</summary>
    public IdentityState? Identity { get; set; }

    /// <summary>Counts the changes of the entries.</summary>
    public long Changes { get; set; }

    /// <summary>The last entry, including those that are not durable yet.</summary>
    public LogIndex Last { get; set; }

    /// <summary>The last released entry, including releases that are not durable yet.</summary>
    public LogIndex Released { get; set; }

    /// <summary>The number of the last register record, including those that are not durable yet.</summary>
    public ulong LastRegisters { get; set; }

    /// <summary>The last released register record, including releases that are not durable yet.</summary>
    public ulong ReleasedRegisters { get; set; }
}
