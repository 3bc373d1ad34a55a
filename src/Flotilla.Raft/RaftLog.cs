namespace Flotilla.Raft;

/// <summary>
/// A group's log in memory: the term of every index (as runs, a few bytes per term), and the newest entries. Older entries leave
/// memory once they are applied and durable. If a follower still needs them, they are read back with <see cref="Effect.Fetch"/>.
/// So the memory is bounded in bytes, however long the log is (hazard 62).
/// </summary>
/// <remarks>
/// Invariants:
/// <list type="number">
/// <item>The log holds the entries in (<see cref="Base"/>, <see cref="LastIndex"/>]. A snapshot holds the earlier ones.</item>
/// <item>Runs are ordered, and their terms increase. The first run may start at or below the base.</item>
/// <item>The entries in memory are consecutive and end at <see cref="LastIndex"/>.</item>
/// </list>
/// Not thread-safe.
/// </remarks>
public sealed class RaftLog
{
    /// <summary>
    /// The distance between two size marks. A <i>size mark</i> records how many bytes were appended up to an index, so that the size of a
    /// part of the log can be estimated without its entries.
    /// </summary>
    private const long MarkBytes = 1 << 20;

    private readonly List<(LogIndex First, Term Term)> _runs; // A run is a sequence of entries of one term.
    private readonly List<(LogIndex Index, long Bytes)> _marks = []; // The size marks, oldest first.
    private readonly List<Entry> _window = []; // The entries in memory, from _head on. Earlier places are evicted and unused.
    private int _head;
    private readonly long _recoveredCost; // The size of the uncommitted entries that were on the disk at the start.
    private long _windowBytes;
    private long _markedBytes;

    internal RaftLog(RaftRecovery recovered)
    {
        _runs = [.. recovered.TermStarts];
        LastIndex = recovered.LastIndex;
        RecoveredLast = LastIndex;
        _recoveredCost = recovered.BytesAboveCommit;
        Base = recovered.Base;
        if (Base.Index > LogIndex.Zero && Base.Term == Term.Zero)
        {
            // The disk did not record the term of the base. It is that of the run that contains the base, or else that of the snapshot.
            if (_runs.Count > 0 && _runs[0].First <= Base.Index)
            {
                Base = Base with { Term = _runs[0].Term };
            }
            else if (recovered.Snapshot is { } snapshot && snapshot.Index == Base.Index)
            {
                Base = Base with { Term = snapshot.Term };
            }
        }
    }

    /// <summary>The position after which the log starts; 0/0 until entries were compacted.</summary>
    public LogBase Base { get; private set; }

    /// <summary>The last entry's index, or 0.</summary>
    public LogIndex LastIndex { get; private set; }

    /// <summary>The bytes of all entries that this process has appended.</summary>
    internal long AppendedBytes { get; private set; }

    /// <summary>The last entry's term, or that of <see cref="Base"/>.</summary>
    public Term LastTerm => _runs.Count == 0 ? Base.Term : _runs[^1].Term;

    /// <summary>The first entry still in memory; <c>LastIndex.Next</c> if none is.</summary>
    public LogIndex FirstInMemory => new(LastIndex.Value + 1 - (ulong)(_window.Count - _head));

    /// <summary>
    /// The last recovered entry that is still in the log; 0 if there is none. The sizes of entries up to here are not known one
    /// by one.
    /// </summary>
    internal LogIndex RecoveredLast { get; private set; }

    /// <summary>
    /// The term of the entry at <paramref name="index"/> (0 for index 0); null after the end of the log and below
    /// <see cref="Base"/>.
    /// </summary>
    public Term? TermAt(LogIndex index)
    {
        if (index > LastIndex || index < Base.Index)
        {
            return null;
        }

        return index == Base.Index ? Base.Term : _runs[RunOf(index)].Term;
    }

    /// <summary>
    /// Adds entries that are in memory to <paramref name="into"/>, from <paramref name="from"/> through
    /// <paramref name="through"/>. Reads at least one entry, and stops at <paramref name="maxBytes"/> of cost. Returns false if
    /// <paramref name="from"/> is not in memory.
    /// </summary>
    public bool TryRead(LogIndex from, LogIndex through, int maxBytes, List<Entry> into)
    {
        if (from < FirstInMemory || from > LastIndex || from > through)
        {
            return false;
        }

        var first = _head + (int)(from - FirstInMemory);
        var last = _head + (int)(LogIndex.Min(through, LastIndex) - FirstInMemory);
        var bytes = 0L;
        for (var at = first; at <= last; at++)
        {
            bytes += _window[at].Cost;
            if (at > first && bytes > maxBytes)
            {
                break;
            }

            into.Add(_window[at]);
        }

        return true;
    }

    /// <summary>
    /// The first index in this log of the run of equal terms that contains <paramref name="index"/>, which must be above the
    /// base.
    /// </summary>
    internal LogIndex FirstOfTermAt(LogIndex index) => LogIndex.Max(_runs[RunOf(index)].First, Base.Index.Next);

    /// <summary>The last index at or below <paramref name="limit"/> whose term is at most <paramref name="term"/>, or 0.</summary>
    internal LogIndex LastAtOrBelow(Term term, LogIndex limit)
    {
        for (var run = _runs.Count - 1; run >= 0; run--)
        {
            if (_runs[run].Term <= term && _runs[run].First <= limit)
            {
                return LogIndex.Min(LastIndexOfRun(run), limit);
            }
        }

        return LogIndex.Zero;
    }

    /// <summary>Appends one entry; its index must be <c>LastIndex.Next</c> and its term not below the last one's.</summary>
    internal void Append(in Entry entry)
    {
        Invariant.Require(entry.Index == LastIndex.Next, "an entry is appended right after the last one");
        Invariant.Require(entry.Term >= LastTerm, "terms in a log never fall");
        if (_runs.Count == 0 || _runs[^1].Term != entry.Term)
        {
            _runs.Add((entry.Index, entry.Term));
        }

        _window.Add(entry);
        _windowBytes += entry.Cost;
        LastIndex = entry.Index;
        AppendedBytes += entry.Cost;
        if (AppendedBytes - _markedBytes >= MarkBytes)
        {
            _markedBytes = AppendedBytes;
            _marks.Add((LastIndex, AppendedBytes));
        }
    }

    /// <summary>
    /// The highest known index after which at least <paramref name="bytes"/> of entries were appended. Such indexes are about 1
    /// MiB apart. Returns the base if the log is shorter or partly recovered (<see cref="RecoveredLast"/>), and the last index
    /// for 0 bytes.
    /// </summary>
    internal LogIndex BeforeLast(long bytes)
    {
        if (bytes <= 0)
        {
            return LastIndex;
        }

        var before = Base.Index;
        foreach (var (index, appended) in _marks)
        {
            if (AppendedBytes - appended < bytes)
            {
                break;
            }

            before = index;
        }

        return before;
    }

    /// <summary>The bytes that this process has appended after an entry. The result may be about 1 MiB too low.</summary>
    internal long BytesAfter(LogIndex index)
    {
        foreach (var mark in _marks)
        {
            if (mark.Index >= index)
            {
                return AppendedBytes - mark.Bytes;
            }
        }

        return 0;
    }

    /// <summary>Removes the entries up to <paramref name="through"/>, which a snapshot holds.</summary>
    internal void CompactThrough(LogIndex through)
    {
        Invariant.Require(through >= Base.Index && through <= LastIndex, "a log is compacted within itself");
        Base = new LogBase(through, TermAt(through)!.Value);
        Evict(through, 0);

        // Drop each run whose last entry is compacted.
        while (_runs.Count > 0 && LastIndexOfRun(0) <= through)
        {
            _runs.RemoveAt(0);
        }

        _marks.RemoveAll(mark => mark.Index <= through);
    }

    /// <summary>Removes all entries. The log continues after <paramref name="base"/>, the last entry of a snapshot.</summary>
    internal void ResetTo(LogBase @base)
    {
        Base = @base;
        LastIndex = @base.Index;
        RecoveredLast = LogIndex.Zero;
        _runs.Clear();
        _marks.Clear();
        _window.Clear();
        _head = 0;
        _windowBytes = 0;
    }

    /// <summary>Removes all entries from <paramref name="from"/> on.</summary>
    internal void TruncateFrom(LogIndex from)
    {
        while (_window.Count > _head && _window[^1].Index >= from)
        {
            _windowBytes -= _window[^1].Cost;
            _window.RemoveAt(_window.Count - 1);
        }

        while (_runs.Count > 0 && _runs[^1].First >= from)
        {
            _runs.RemoveAt(_runs.Count - 1);
        }

        if (from <= LastIndex)
        {
            LastIndex = from.Previous;
            RecoveredLast = LogIndex.Min(RecoveredLast, LastIndex);
            _marks.RemoveAll(mark => mark.Index >= from);
        }
    }

    /// <summary>
    /// Removes the oldest entries from memory until at most <paramref name="keepBytes"/> remain, but none above
    /// <paramref name="through"/>.
    /// </summary>
    internal void Evict(LogIndex through, long keepBytes)
    {
        while (_windowBytes > keepBytes && _head < _window.Count && _window[_head].Index <= through)
        {
            _windowBytes -= _window[_head].Cost;
            _window[_head++] = default;
        }

        // The list is compacted when half of it is unused, so each entry moves at most once on average.
        if (_head > 64 && _head * 2 > _window.Count)
        {
            _window.RemoveRange(0, _head);
            _head = 0;
        }
    }

    /// <summary>
    /// The cost of the entries above <paramref name="index"/> in bytes, or more. For recovered entries that were not known to be
    /// committed, only the sum is known. It counts until all of them are at or below the index.
    /// </summary>
    internal long CostAbove(LogIndex index)
    {
        var cost = index < RecoveredLast ? _recoveredCost : 0;
        for (var at = _window.Count - 1; at >= _head && _window[at].Index > index; at--)
        {
            cost += _window[at].Cost;
        }

        return cost;
    }

    private LogIndex LastIndexOfRun(int run) => run + 1 < _runs.Count ? _runs[run + 1].First.Previous : LastIndex;

    /// <summary>Finds the run that contains an index, by binary search.</summary>
    private int RunOf(LogIndex index)
    {
        int low = 0, high = _runs.Count - 1;
        while (low <= high)
        {
            var middle = (low + high) / 2;
            if (_runs[middle].First <= index)
            {
                low = middle + 1;
            }
            else
            {
                high = middle - 1;
            }
        }

        return high;
    }
}
