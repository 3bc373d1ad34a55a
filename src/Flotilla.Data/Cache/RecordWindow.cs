namespace Flotilla.Data.Cache;

/// <summary>
/// One batch of a <see cref="RecordCursor"/>'s scan: the selected records of a key range, read from the disk and kept outside the cache.
/// The cache's change logs are merged into the batch, because the disk lacks the latest writes.
/// </summary>
/// <remarks>
/// <list type="number">
/// <item>A window has the records of the disk, overlaid by all changes that the disk may have lacked, up to the last update.</item>
/// <item>A window is updated before each use. It becomes unusable if a checkpoint has freed changes that it has not seen.</item>
/// <item>A window's size is bounded. If there are too many changes, its range is shortened.</item>
/// </list>
/// </remarks>
/// <param name="from">The first key of the window.</param>
/// <param name="selection">Which records the window holds.</param>
/// <param name="cacheBytes">The limit of the cache. A small cache implies little memory, so it gets small windows.</param>
internal sealed class RecordWindow(byte[] from, RecordSelection selection, long cacheBytes)
{
    private const int MaxChanges = 2048;

    private List<Record> _records = [];
    private ScanTotals _skipped;

    // How far the changes are applied: the number of a change log, and how many writes it had then. Null while the window has no valid
    // records: either the disk has not answered (see HasArrived), or it answered so late that the changes to merge were already freed.
    private (long Log, long Writes)? _seen;

    /// <summary>The keys that the window covers. Until the disk read completes, the range extends to the end of the selection.</summary>
    public KeyRange Range { get; private set; } = new(from, selection.End);

    public RecordSelection Selection => selection;

    /// <summary>The most memory of the records from the disk.</summary>
    public long MaxBytes => Math.Clamp(cacheBytes / 8, 1, 512 << 10);

    public bool HasArrived { get; private set; }

    /// <summary>Takes the disk's answer.</summary>
    public void Fill(RecordRead read)
    {
        HasArrived = true;
        if (read.Unwritten.Value is { } changes)
        {
            Range = read.Answer.Range;
            _records = read.Answer.Records;
            _skipped = read.Skipped;
            _seen = (changes.Number, 0);
            _ = TryUpdate(changes);
        }
    }

    /// <summary>Applies the changes since the last update. Returns false if some of them precede the oldest log in memory.</summary>
    public bool TryUpdate(ChangeLog oldest)
    {
        if (_seen is not { } seen || oldest.Number > seen.Log)
        {
            return false;
        }

        for (var log = oldest; log is not null; log = log.Next)
        {
            _seen = (log.Number, log.Writes);
            var hasNewWrites = log.Number > seen.Log || (log.Number == seen.Log && log.Writes > seen.Writes);
            if (hasNewWrites)
            {
                MergeChanges(log.LastChangesIn(Range, MaxChanges + 1)); // One change beyond the limit shows where the window must end.
            }
        }

        return true;
    }

    /// <summary>The totals of the records that were scanned on disk but not selected; zero after the first call.</summary>
    public ScanTotals TakeSkipped()
    {
        var skipped = _skipped;
        _skipped = default;
        return skipped;
    }

    /// <summary>Forgets the records before a key, and visits the others. False if the visitor has stopped.</summary>
    public bool Visit<TVisitor>(byte[] first, ref TVisitor visitor)
        where TVisitor : struct, IRecordVisitor
    {
        Range = Range with { From = first };
        var countBeforeFirst = _records.TakeWhile(record => record.Key.Span.SequenceCompareTo(first) < 0).Count();
        _records.RemoveRange(0, countBeforeFirst);
        foreach (var record in _records)
        {
            if (!visitor.Visit(record.Key.Span, record.Value.Span, record.Version, record.ExpiresAtMs))
            {
                return false;
            }
        }

        return true;
    }

    // Merges sorted changes into the sorted records. Shortens the window if it has got only a part of the changes, or has grown too much.
    private void MergeChanges(List<Change> changes)
    {
        if (changes.Count == 0)
        {
            return;
        }

        var merged = new List<Record>(_records.Count);
        var next = 0;
        foreach (var change in changes.Where(change => selection.Has(change.Key)))
        {
            // Copy the records before the changed key, and skip the record that the change replaces.
            while (next < _records.Count)
            {
                var order = _records[next].Key.Span.SequenceCompareTo(change.Key);
                if (order > 0)
                {
                    break;
                }

                if (order < 0)
                {
                    merged.Add(_records[next]);
                }

                next++;
            }

            if (change is { IsRemoval: false, Record: var record })
            {
                merged.Add(selection.HasValues ? record : record with { Value = selection.Summarize(record.Value.Span) });
            }
        }

        merged.AddRange(_records.Skip(next));
        _records = merged;
        if (changes.Count > MaxChanges)
        {
            EndBefore(changes[^1].Key);
        }

        if (_records.Count > MaxChanges)
        {
            EndBefore(_records[MaxChanges].Key.Span);
        }
    }

    private void EndBefore(ReadOnlySpan<byte> key)
    {
        Range = Range.Before(key.ToArray());
        _records.RemoveAll(record => !Range.Reaches(record.Key.Span));
    }
}
