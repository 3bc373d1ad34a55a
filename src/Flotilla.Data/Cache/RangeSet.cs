namespace Flotilla.Data.Cache;

/// <summary>A set of keys, as ranges that neither overlap nor touch.</summary>
internal sealed class RangeSet
{
    // Key: 0 and the end of a range, or 1 for no end. Value: its start.
    private readonly BTree _ranges = new();

    /// <summary>Its approximate size in memory.</summary>
    public long Bytes => RecordMemory.Of(_ranges.Bytes, _ranges.Count);

    /// <summary>The range with this key, or else the next one; null if there is none.</summary>
    public KeyRange? AtOrAfter(ReadOnlySpan<byte> key) => First([0, .. key, 0]);

    /// <summary>The range with this key; null if there is none.</summary>
    public KeyRange? Around(ReadOnlySpan<byte> key) => AtOrAfter(key) is { } range && key.SequenceCompareTo(range.From) >= 0 ? range : null;

    public void Add(KeyRange range) => Insert(TakeTouching(range));

    public void Remove(KeyRange range)
    {
        var union = TakeTouching(range);
        Insert(union with { To = range.From });
        if (range.To is not null)
        {
            Insert(union with { From = range.To });
        }
    }

    public void Clear() => _ranges.Clear();

    private static byte[] KeyOf(byte[]? end) => end is null ? [1] : [0, .. end];

    // Removes the ranges that overlap or touch one, and returns their union with it.
    private KeyRange TakeTouching(KeyRange range)
    {
        var union = range;
        while (First(KeyOf(range.From)) is { } next && (range.To is null || next.From.AsSpan().SequenceCompareTo(range.To) <= 0))
        {
            _ranges.Remove(KeyOf(next.To));
            union = new KeyRange(
                next.From.AsSpan().SequenceCompareTo(union.From) < 0 ? next.From : union.From,
                union.To is not null && next.Reaches(union.To) ? next.To : union.To);
        }

        return union;
    }

    private void Insert(KeyRange range)
    {
        if (!range.IsEmpty)
        {
            _ranges.Put(KeyOf(range.To), range.From, Version.None, 0);
        }
    }

    private KeyRange? First(ReadOnlySpan<byte> from)
    {
        var first = default(FirstRange);
        _ranges.Visit(from, ref first);
        return first.Range;
    }

    private struct FirstRange : IRecordVisitor
    {
        public KeyRange? Range { get; private set; }

        public bool Visit(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs)
        {
            Range = new KeyRange(value.ToArray(), key[0] == 0 ? key[1..].ToArray() : null);
            return false;
        }
    }
}
