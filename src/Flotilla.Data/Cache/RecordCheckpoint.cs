using Flotilla.Data.Tree;

namespace Flotilla.Data.Cache;

/// <summary>
/// The records of a cache at one moment, as the changes that its disk lacks. Write these all or none, in the order of the checkpoints,
/// and report <see cref="RecordCache.Committed"/>. A checkpoint may also be dropped, since the next one has its changes too. One thread at
/// a time.
/// </summary>
public sealed class RecordCheckpoint : IRecordView
{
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

    // Sorts by the heads after the shared prefix, which needs no key. Only changes with equal heads are compared.
    private static List<Change> Sort(Change[] all)
    {
        var shared = all.Length == 0 ? [] : all[0].Key;
        foreach (var change in all)
        {
            shared = shared[..shared.CommonPrefixLength(change.Key)];
        }

        var skip = shared.Length;
        var heads = Array.ConvertAll(all, change => KeyOrder.Head(change.Key, skip));
        var order = Enumerable.Range(0, all.Length).ToArray();
        Array.Sort(heads, order);

        Comparison<int> newestFirst = (a, b) => all[a].Key.SequenceCompareTo(all[b].Key) is not 0 and var byKey ? byKey : b - a;
        var sorted = new List<Change>(all.Length);
        for (int from = 0, equal; from < all.Length; from += equal)
        {
            equal = heads.AsSpan(from).IndexOfAnyExcept(heads[from]) is > 0 and var other ? other : all.Length - from;
            var run = order.AsSpan(from, equal);
            if (NewestOfOneKey(all, run) is { } newest)
            {
                sorted.Add(all[newest]);
                continue;
            }

            run.Sort(newestFirst);
            for (var i = 0; i < run.Length; i++)
            {
                if (i == 0 || !all[run[i]].Key.SequenceEqual(sorted[^1].Key))
                {
                    sorted.Add(all[run[i]]);
                }
            }
        }

        return sorted;
    }

    // Null if the changes have several keys. Those of a key that is written often need no sorting.
    private static int? NewestOfOneKey(Change[] all, ReadOnlySpan<int> run)
    {
        var newest = run[0];
        foreach (var other in run[1..])
        {
            if (!all[other].Key.SequenceEqual(all[run[0]].Key))
            {
                return null;
            }

            newest = Math.Max(newest, other);
        }

        return newest;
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
