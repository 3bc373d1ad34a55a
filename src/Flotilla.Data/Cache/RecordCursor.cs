namespace Flotilla.Data.Cache;

/// <summary>
/// Scans selected records of a store in key order, bypassing its cache, so that a scan of a whole shard evicts nothing. The records are
/// read from the disk in batches, called windows (<see cref="RecordWindow"/>), and are filtered on the reading thread. Each visit shows the
/// current records, including changes that are not on disk yet. The cursor needs no disposal. Use it only on the store's thread.
/// </summary>
/// <param name="store">A cache, or records in memory.</param>
/// <param name="selection">Which records to read.</param>
public sealed class RecordCursor(IRecordView store, RecordSelection selection)
{
    private readonly List<RecordWindow> _windows = []; // Each window begins where the previous one ends.
    private ScanTotals _skipped;

    /// <summary>The totals of the records that were scanned on disk but not selected, since the last call.</summary>
    public ScanTotals TakeSkipped()
    {
        var skipped = _skipped;
        _skipped = default;
        return skipped;
    }

    /// <summary>
    /// Visits the selected records, and possibly others, starting at a key. Returns the key at which to continue after a disk read; null if
    /// the visitor stopped or no records are left.
    /// </summary>
    public byte[]? VisitKnown<TVisitor>(byte[] from, ref TVisitor visitor)
        where TVisitor : struct, IRecordVisitor
    {
        if (store is not RecordCache { IsWhole: false } cache)
        {
            // All records are in memory, so no windows are needed.
            _windows.Clear();
            var summarizing = new Summarizing<TVisitor>(selection, visitor);
            store.Visit(from, ref summarizing);
            visitor = summarizing.Inner;
            return null;
        }

        _windows.RemoveAll(window => !window.Range.Reaches(from));
        for (var index = 0; ; index++)
        {
            if (WindowAt(index, from, cache) is not { } window)
            {
                return from;
            }

            var (count, bytes) = window.TakeSkipped();
            _skipped = _skipped.Plus(count, bytes);
            var visitorWantsMore = window.Visit(from, ref visitor);
            if (window.Range.To is not { } windowEnd || IsPastSelection(windowEnd))
            {
                return null;
            }

            if (!visitorWantsMore)
            {
                if (selection.MaxRecords is null)
                {
                    _ = WindowAt(index + 1, windowEnd, cache); // Requests the next window, to read ahead.
                }

                return null;
            }

            from = windowEnd;
        }
    }

    private bool IsPastSelection(byte[] key) => selection.End is { } end && key.AsSpan().SequenceCompareTo(end) >= 0;

    // Returns the window at an index, brought up to date, if it covers the key. Returns null while the window waits for the disk. A window
    // that is missing or unusable is requested anew, and all later ones are dropped.
    private RecordWindow? WindowAt(int index, byte[] from, RecordCache cache)
    {
        var window = index < _windows.Count ? _windows[index] : null;
        if (window is not null && from.AsSpan().SequenceCompareTo(window.Range.From) >= 0)
        {
            if (!window.HasArrived)
            {
                return null;
            }

            if (window.TryUpdate(cache.Unwritten) && window.Range.Reaches(from))
            {
                return window;
            }
        }

        _windows.RemoveRange(index, _windows.Count - index);
        var requested = new RecordWindow(from, selection, cache.MaxBytes);
        if (cache.Reads.TryRequest(requested))
        {
            _windows.Add(requested);
        }

        return null;
    }

    /// <summary>Passes records on, with a summary in place of each value if the selection wants no values.</summary>
    private struct Summarizing<TVisitor>(RecordSelection selection, TVisitor inner) : IRecordVisitor
        where TVisitor : struct, IRecordVisitor
    {
        public TVisitor Inner = inner;

        public bool Visit(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs) =>
            Inner.Visit(key, selection.HasValues ? value : selection.Summarize(value), version, expiresAtMs);
    }
}
