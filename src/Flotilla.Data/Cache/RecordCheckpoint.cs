using Flotilla.Data.Tree;

namespace Flotilla.Data.Cache;

/// <summary>
/// The records of a cache at one moment, as the changes that its disk lacks. Write these all or none, in the order of the checkpoints,
/// and report <see cref="RecordCache.Committed"/>. A checkpoint may also be dropped, since the next one has its changes too. One thread at
/// a time.
/// </summary>
public sealed class RecordCheckpoint : IRecordView
{
    private const int MaxSortsByHeads = 4;

    private readonly List<IReadOnlyList<Change>> _logs = [];
    private List<Change>? _sorted;
    private IStoredRecords? _disk;

    internal RecordCheckpoint(ChangeLog first, ChangeLog end, long count, long bytes)
    {
        // No reference to a log, or a long backup would keep all later ones in memory.
        for (var log = first; log != end; log = log.Next!)
        {
            _logs.Add(log.Changes);
        }

        (Count, Bytes) = (count, bytes);
    }

    /// <inheritdoc/>
    public long Count { get; }

    /// <inheritdoc/>
    public long Bytes { get; }

    /// <summary>The last change of each key, in key order. The first call sorts them, so it is not for the loop.</summary>
    public IReadOnlyList<Change> Changes => _sorted ??= Sort([.. _logs.SelectMany(static log => log)]);

    private IStoredRecords Disk => _disk ?? throw new InvalidOperationException("A checkpoint has all records only over its disk.");

    /// <summary>Makes the records readable, for a thread that may block. Returns this checkpoint.</summary>
    /// <param name="disk">The records on disk, from this checkpoint's beginning until a later one is written.</param>
    public RecordCheckpoint Over(IStoredRecords disk)
    {
        _disk = disk;
        return this;
    }

    /// <inheritdoc/>
    public bool TryGet(ReadOnlySpan<byte> key, out Record record)
    {
        var index = IndexOf(key);
        if (index == Changes.Count || !Changes[index].Key.SequenceEqual(key))
        {
            return Disk.TryGet(key, out record);
        }

        record = Changes[index].IsRemoval ? default : Changes[index].Record;
        return !Changes[index].IsRemoval;
    }

    /// <inheritdoc/>
    public void Visit<TVisitor>(ReadOnlySpan<byte> from, ref TVisitor visitor)
        where TVisitor : struct, IRecordVisitor
    {
        var merger = new Merger<TVisitor>(Changes, IndexOf(from), visitor);
        Disk.Visit(from, end: null, ref merger);
        merger.Finish();
        visitor = merger.Inner;
    }

    /// <inheritdoc/>
    public void VisitPrefix<TVisitor>(ReadOnlySpan<byte> prefix, ReadOnlySpan<byte> from, ref TVisitor visitor)
        where TVisitor : struct, IRecordVisitor => KeyRange.Of(prefix, from).Visit(this, ref visitor);

    internal bool Includes(ChangeLog log) => _logs.Contains(log.Changes);

    private static List<Change> Sort(Change[] all)
    {
        var order = Enumerable.Range(0, all.Length).Where(at => !all[at].IsDropped).ToArray();
        var sorted = new List<Change>(order.Length);
        if (order.Length > 0)
        {
            SortByHeads(all, order, new ulong[order.Length], sorted, MaxSortsByHeads);
        }

        return sorted;
    }

    // Sorts by the heads after the shared prefix, which needs no key. Changes with equal heads share a longer prefix, as the keys of one
    // database or the pages of one collection do, so they are sorted in the same way.
    private static void SortByHeads(Change[] all, Span<int> order, Span<ulong> heads, List<Change> sorted, int sortsLeft)
    {
        var shared = all[order[0]].Key;
        var (newest, longest) = (order[0], shared.Length);
        foreach (var at in order[1..])
        {
            shared = shared[..shared.CommonPrefixLength(all[at].Key)];
            (newest, longest) = (Math.Max(newest, at), Math.Max(longest, all[at].Key.Length));
        }

        if (shared.Length == longest)
        {
            sorted.Add(all[newest]);
            return;
        }

        if (sortsLeft == 0)
        {
            SortByKeys(all, order, sorted);
            return;
        }

        for (var i = 0; i < order.Length; i++)
        {
            heads[i] = KeyOrder.Head(all[order[i]].Key, shared.Length);
        }

        heads.Sort(order);
        for (int from = 0, equal; from < order.Length; from += equal)
        {
            equal = heads[from..].IndexOfAnyExcept(heads[from]) is > 0 and var other ? other : order.Length - from;
            SortByHeads(all, order.Slice(from, equal), heads.Slice(from, equal), sorted, sortsLeft - 1);
        }
    }

    private static void SortByKeys(Change[] all, Span<int> order, List<Change> sorted)
    {
        order.Sort((a, b) => all[a].Key.SequenceCompareTo(all[b].Key) is not 0 and var byKey ? byKey : b - a);
        for (var i = 0; i < order.Length; i++)
        {
            if (i == 0 || !all[order[i]].Key.SequenceEqual(sorted[^1].Key))
            {
                sorted.Add(all[order[i]]);
            }
        }
    }

    // The first change that is not below a key.
    private int IndexOf(ReadOnlySpan<byte> key)
    {
        var (low, high) = (0, Changes.Count);
        while (low < high)
        {
            var middle = (low + high) / 2;
            (low, high) = Changes[middle].Key.SequenceCompareTo(key) < 0 ? (middle + 1, high) : (low, middle);
        }

        return low;
    }

    private struct Merger<TVisitor>(IReadOnlyList<Change> changes, int first, TVisitor inner) : IRecordVisitor
        where TVisitor : struct, IRecordVisitor
    {
        public TVisitor Inner = inner;
        private int _next = first;
        private bool _goesOn = true;

        public bool Visit(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs)
        {
            var isReplaced = false;
            while (_goesOn && _next < changes.Count && changes[_next].Key.SequenceCompareTo(key) is <= 0 and var order)
            {
                isReplaced = order == 0;
                VisitNextChange();
            }

            _goesOn = _goesOn && (isReplaced || Inner.Visit(key, value, version, expiresAtMs));
            return _goesOn;
        }

        public void Finish()
        {
            while (_goesOn && _next < changes.Count)
            {
                VisitNextChange();
            }
        }

        private void VisitNextChange()
        {
            if (changes[_next++] is { IsRemoval: false, Record: var record })
            {
                _goesOn = Inner.Visit(record.Key.Span, record.Value.Span, record.Version, record.ExpiresAtMs);
            }
        }
    }
}
