namespace Flotilla.Data.Cache;

/// <summary>
/// The records of a cache at one moment, represented as the changes that its disk lacks. Write the changes atomically, in checkpoint order,
/// and then call <see cref="RecordCache.Committed"/>. A checkpoint may also be dropped, because the next one includes its changes. Only one
/// thread may use it at a time.
/// </summary>
public sealed class RecordCheckpoint : IRecordView
{
    private readonly List<ChangeList> _changeLists = [];
    private IStoredRecords? _disk;

    internal RecordCheckpoint(ChangeLog first, ChangeLog end, long count, long bytes)
    {
        // Keep only each log's list of changes. A ChangeLog links to the next one, so a long backup would keep all later logs in memory.
        for (var log = first; log != end; log = log.Next!)
        {
            _changeLists.Add(log.Changes);
        }

        (Count, Bytes) = (count, bytes);
    }

    /// <inheritdoc/>
    public long Count { get; }

    /// <inheritdoc/>
    public long Bytes { get; }

    /// <summary>The last change of each key, in key order. The first call sorts them, so avoid it on the event loop.</summary>
    public IReadOnlyList<Change> Changes => Sorted;

    private SortedChanges Sorted => field ??= new SortedChanges([.. _changeLists]);

    private IStoredRecords Disk => _disk ?? throw new InvalidOperationException("A checkpoint has all records only over its disk.");

    /// <summary>
    /// Attaches the disk, so that the checkpoint can be read as a full snapshot. Such reads may block. Returns this checkpoint.
    /// </summary>
    /// <param name="disk">The records on disk at some moment after this checkpoint was taken and before a later one is written.</param>
    public RecordCheckpoint Over(IStoredRecords disk)
    {
        _disk = disk;
        return this;
    }

    /// <inheritdoc/>
    public bool TryGet(ReadOnlySpan<byte> key, out Record record)
    {
        var index = Sorted.IndexOf(key);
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
        var merger = new Merger<TVisitor>(Changes, Sorted.IndexOf(from), visitor);
        Disk.Visit(from, end: null, ref merger);
        merger.Finish();
        visitor = merger.Inner;
    }

    /// <inheritdoc/>
    public void VisitPrefix<TVisitor>(ReadOnlySpan<byte> prefix, ReadOnlySpan<byte> from, ref TVisitor visitor)
        where TVisitor : struct, IRecordVisitor => KeyRange.Of(prefix, from).Visit(this, ref visitor);

    internal bool Includes(ChangeLog log) => _changeLists.Contains(log.Changes);

    /// <summary>
    /// Merges the sorted changes into a scan of the disk. A change replaces or removes the disk's record of the same key.
    /// </summary>
    private struct Merger<TVisitor>(IReadOnlyList<Change> changes, int first, TVisitor inner) : IRecordVisitor
        where TVisitor : struct, IRecordVisitor
    {
        public TVisitor Inner = inner;
        private int _next = first;
        private bool _visitorContinues = true;

        public bool Visit(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs)
        {
            // First pass on the changes up to and including this key.
            var isReplaced = false;
            while (_visitorContinues && _next < changes.Count)
            {
                var order = changes[_next].Key.SequenceCompareTo(key);
                if (order > 0)
                {
                    break;
                }

                isReplaced = order == 0;
                VisitNextChange();
            }

            if (_visitorContinues && !isReplaced)
            {
                _visitorContinues = Inner.Visit(key, value, version, expiresAtMs);
            }

            return _visitorContinues;
        }

        public void Finish()
        {
            while (_visitorContinues && _next < changes.Count)
            {
                VisitNextChange();
            }
        }

        private void VisitNextChange()
        {
            var change = changes[_next];
            _next++;
            if (change is { IsRemoval: false, Record: var record })
            {
                _visitorContinues = Inner.Visit(record.Key.Span, record.Value.Span, record.Version, record.ExpiresAtMs);
            }
        }
    }
}
