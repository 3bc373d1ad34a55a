namespace Flotilla.Data.Cache;

/// <summary>
/// A set of keys, stored as ranges that neither overlap nor touch. The ranges are ordered by their exclusive ends, so one search finds the
/// range that contains a key.
/// </summary>
/// <param name="ranges">
/// An empty tree that stores the ranges. Each range is one record: its tree key is a tag followed by the range's end, and its value is
/// the range's start.
/// </param>
internal sealed class RangeSet(BTree ranges)
{
    // The first byte of a tree key. The range without an end has the higher tag, so that it sorts last.
    private const byte HasEndTag = 0;
    private const byte NoEndTag = 1;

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
        return Find([HasEndTag, .. key, 0]);
    }

    /// <summary>The range with this key; null if there is none.</summary>
    public KeyRange? Around(ReadOnlySpan<byte> key) => AtOrAfter(key) is { } range && key.SequenceCompareTo(range.From) >= 0 ? range : null;

    /// <summary>Shortens a range to cover at most about the given number of this set's ranges, so it is quick to add or remove.</summary>
    public KeyRange Clip(KeyRange range, int count)
    {
        if (ranges.Count <= count)
        {
            return range;
        }

        var lastCovered = Find(TreeKeyOf(range.From), skipped: count);
        return range.Before(lastCovered?.To);
    }

    /// <summary>The keys with a prefix from a start on, as a range whose bounds fit into a set.</summary>
    /// <remarks>Truncating a very long start is safe: no key is long enough to lie between the truncated start and the full one.</remarks>
    public static KeyRange RangeOf(ReadOnlySpan<byte> prefix, ReadOnlySpan<byte> from) =>
        KeyRange.Of(prefix, from[..Math.Min(from.Length, RecordCache.MaxKeyBytes + 1)]);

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

    private static byte[] TreeKeyOf(byte[]? end) => end is null ? [NoEndTag] : [HasEndTag, .. end];

    /// <summary>Removes all stored ranges that overlap or touch the given range, and returns the union of them and that range.</summary>
    private KeyRange TakeTouching(KeyRange range)
    {
        if (HasAll)
        {
            HasAll = false;
            return KeyRange.All;
        }

        var union = range;
        while (Find(TreeKeyOf(range.From)) is { } next)
        {
            var beginsAfterRange = range.To is not null && next.From.AsSpan().SequenceCompareTo(range.To) > 0;
            if (beginsAfterRange)
            {
                break;
            }

            ranges.Remove(TreeKeyOf(next.To));
            var lowerStart = next.From.AsSpan().SequenceCompareTo(union.From) < 0 ? next.From : union.From;
            var endsAfterUnion = union.To is not null && next.Reaches(union.To);
            var higherEnd = endsAfterUnion ? next.To : union.To;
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
            ranges.Put(TreeKeyOf(range.To), range.From, Version.None, 0);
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
            if (_toSkip > 0)
            {
                _toSkip--;
                return true;
            }

            var end = key[0] == HasEndTag ? key[1..].ToArray() : null;
            Range = new KeyRange(value.ToArray(), end);
            return false;
        }
    }
}
