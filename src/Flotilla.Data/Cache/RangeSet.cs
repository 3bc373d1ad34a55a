namespace Flotilla.Data.Cache;

/// <summary>
/// A set of keys, stored as ranges that neither overlap nor touch. The ranges are ordered by their exclusive ends, so one search finds the
/// range that contains a key.
/// </summary>
/// <param name="ranges">
/// An empty tree that stores the ranges. A range's key is the byte 0 followed by its end, or the byte 1 if it has no end. The value is its
/// start.
/// </param>
internal sealed class RangeSet(BTree ranges)
{
    /// <summary>Whether the set contains every key. In that case its tree is empty and takes no memory.</summary>
    public bool HasAll { get; private set; }

    public bool IsEmpty => !HasAll && ranges.Count == 0;

    /// <summary>The range with this key, or else the next one; null if there is none.</summary>
    public KeyRange? AtOrAfter(ReadOnlySpan<byte> key)
    {
        if (ranges.Count == 0)
        {
            return HasAll ? KeyRange.All : null;
        }

        // The first range that ends after the key. Appending a zero byte gives the next possible key.
        return Find([0, .. key, 0]);
    }

    /// <summary>The range with this key; null if there is none.</summary>
    public KeyRange? Around(ReadOnlySpan<byte> key) => AtOrAfter(key) is { } range && key.SequenceCompareTo(range.From) >= 0 ? range : null;

    /// <summary>Shortens a range to cover at most about the given number of this set's ranges, so it is quick to add or remove.</summary>
    public KeyRange Clip(KeyRange range, int count) =>
        ranges.Count <= count ? range : range.Before(Find(KeyOf(range.From), skipped: count)?.To);

    public void Add(KeyRange range) => Insert(TakeTouching(range));

    public void Remove(KeyRange range)
    {
        // Take out all ranges that touch the removed one, and put back what lies before it and behind it.
        var union = TakeTouching(range);
        Insert(union with { To = range.From });
        if (range.To is not null)
        {
            Insert(union with { From = range.To });
        }
    }

    public void Clear()
    {
        HasAll = false;
        if (ranges.Count > 0)
        {
            ranges.Clear();
        }
    }

    private static byte[] KeyOf(byte[]? end) => end is null ? [1] : [0, .. end];

    /// <summary>Removes all stored ranges that overlap or touch the given range, and returns the union of them and that range.</summary>
    private KeyRange TakeTouching(KeyRange range)
    {
        if (HasAll)
        {
            HasAll = false;
            return KeyRange.All;
        }

        var union = range;
        while (Find(KeyOf(range.From)) is { } next && (range.To is null || next.From.AsSpan().SequenceCompareTo(range.To) <= 0))
        {
            ranges.Remove(KeyOf(next.To));
            var lowerStart = next.From.AsSpan().SequenceCompareTo(union.From) < 0 ? next.From : union.From;
            var higherEnd = union.To is not null && next.Reaches(union.To) ? next.To : union.To;
            union = new KeyRange(lowerStart, higherEnd);
        }

        return union;
    }

    private void Insert(KeyRange range)
    {
        if (range is { From: [], To: null })
        {
            HasAll = true;
        }
        else if (!range.IsEmpty)
        {
            ranges.Put(KeyOf(range.To), range.From, Version.None, 0);
        }
    }

    /// <summary>The first stored range at or after a tree key, after skipping the given number of ranges; null if there is none.</summary>
    private KeyRange? Find(ReadOnlySpan<byte> from, int skipped = 0)
    {
        var first = new FirstRange(skipped);
        ranges.Visit(from, ref first);
        return first.Range;
    }

    private struct FirstRange(int skipped) : IRecordVisitor
    {
        private int _toSkip = skipped;

        public KeyRange? Range { get; private set; }

        public bool Visit(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs)
        {
            if (_toSkip-- > 0)
            {
                return true;
            }

            Range = new KeyRange(value.ToArray(), key[0] == 0 ? key[1..].ToArray() : null);
            return false;
        }
    }
}
