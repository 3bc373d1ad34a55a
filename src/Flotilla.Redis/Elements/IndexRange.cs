namespace Flotilla.Redis.Elements;

/// <summary>A half-open range of indexes. The end is exclusive, and never below the start.</summary>
internal readonly record struct IndexRange(long From, long To)
{
    public long Count => To - From;

    /// <summary>
    /// Converts Redis's inclusive <c>start</c> and <c>stop</c> indexes, as in <c>LRANGE</c>. Negative indexes count from the end. The
    /// result is clipped to a collection of the given length.
    /// </summary>
    public static IndexRange Of(long first, long last, long length)
    {
        var firstFromStart = first < 0 ? first + length : first;
        var lastFromStart = last < 0 ? last + length : last;
        var from = Math.Clamp(firstFromStart, 0, length);
        var to = Math.Clamp(lastFromStart, from - 1, length - 1) + 1;
        return new(from, to);
    }

    /// <summary>
    /// Skips some indexes at one end, and keeps at most the given count of the following ones. A negative count keeps all.
    /// </summary>
    public IndexRange Part(long skipped, long count, bool fromEnd)
    {
        skipped = Math.Min(skipped, Count);
        count = count < 0 ? Count - skipped : Math.Min(count, Count - skipped);
        return fromEnd ? new(To - skipped - count, To - skipped) : new(From + skipped, From + skipped + count);
    }
}
