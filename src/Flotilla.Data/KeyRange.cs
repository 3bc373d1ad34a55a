namespace Flotilla.Data;

/// <summary>The keys from one key up to another.</summary>
/// <param name="From">The lowest key in the range.</param>
/// <param name="To">The lowest key above the range; null if it has no end.</param>
internal readonly record struct KeyRange(byte[] From, byte[]? To)
{
    public static KeyRange All => new([], null);

    public bool IsEmpty => !Reaches(From);

    /// <summary>The range that contains only this key. It ends at the next possible key, which has a zero byte appended.</summary>
    public static KeyRange Of(ReadOnlySpan<byte> key) => new(key.ToArray(), [.. key, 0]);

    /// <summary>The keys that start with a prefix, from a key on.</summary>
    public static KeyRange Of(ReadOnlySpan<byte> prefix, ReadOnlySpan<byte> from) =>
        new((from.SequenceCompareTo(prefix) < 0 ? prefix : from).ToArray(), Prefixes.Behind(prefix));

    /// <summary>Whether a key lies before the end.</summary>
    public bool Reaches(ReadOnlySpan<byte> key) => To is null || key.SequenceCompareTo(To) < 0;

    /// <summary>The part of this range before a key; the whole range if the key is null.</summary>
    public KeyRange Before(byte[]? key) => key is not null && Reaches(key) ? this with { To = key } : this;

    /// <summary>Visits the records of a view in this range. Returns false if the visitor has stopped.</summary>
    public bool Visit<TVisitor>(IRecordView view, ref TVisitor visitor)
        where TVisitor : struct, IRecordVisitor
    {
        var bounded = new Bounded<TVisitor>(this, visitor);
        view.Visit(From, ref bounded);
        visitor = bounded.Inner;
        return !bounded.HasStopped;
    }

    private struct Bounded<TVisitor>(KeyRange range, TVisitor inner) : IRecordVisitor
        where TVisitor : struct, IRecordVisitor
    {
        public TVisitor Inner = inner;

        public bool HasStopped { get; private set; }

        public bool Visit(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs)
        {
            if (!range.Reaches(key))
            {
                return false;
            }

            HasStopped = !Inner.Visit(key, value, version, expiresAtMs);
            return !HasStopped;
        }
    }
}
