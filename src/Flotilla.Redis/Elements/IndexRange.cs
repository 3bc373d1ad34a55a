namespace Flotilla.Redis.Elements;

/// <summary>A half-open range of indexes. The end is exclusive, and never below the start.</summary>
internal readonly record struct IndexRange(long From, long To)
{
    public long Count => To - From;

    /// <summary>What a client means by a first and a last index. Negative ones count from the end.</summary>
    public static IndexRange Of(long first, long last, long length)
    {
        var from = Math.Clamp(first < 0 ? first + length : first, 0, length);
        return new(from, Math.Clamp(last < 0 ? last + length : last, from - 1, length - 1) + 1);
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
