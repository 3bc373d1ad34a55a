using Flotilla.Redis.Elements;

namespace Flotilla.Redis.SortedSets;

/// <summary>What the ends of a range in a sorted set are.</summary>
internal enum RangeKind
{
    Rank,
    Score,
    Name,
}

/// <summary>Turns the ends of a range into ranks, without reading the members between them.</summary>
internal static class RangeBounds
{
    /// <summary>Reads <c>key start stop</c> from an index on. Null if an error is written.</summary>
    public static (ScoredSet Set, IndexRange Ranks)? Open(DataRun call, int at, RangeKind kind, bool backwards = false)
    {
        var (low, high) = backwards ? (call[at + 2], call[at + 1]) : (call[at + 1], call[at + 2]);
        return kind switch
        {
            // Rank n from the end is rank -1 - n from the start.
            RangeKind.Rank when call.TryInteger(low, out var first) && call.TryInteger(high, out var last)
                && ScoredSet.TryOpen(call, at, out var set) =>
                (set, backwards ? IndexRange.Of(-1 - first, -1 - last, set.Count) : IndexRange.Of(first, last, set.Count)),
            RangeKind.Score when TryScore(call, low.Span, out var min) && TryScore(call, high.Span, out var max)
                && ScoredSet.TryOpen(call, at, out var set) =>
                (set, Between(set.CountBelow(min, IsExclusive(low.Span)), set.CountBelow(max, !IsExclusive(high.Span)))),
            RangeKind.Name when TryName(call, low.Span) && TryName(call, high.Span) && ScoredSet.TryOpen(call, at, out var set) =>
                (set, Between(CountBelow(set, low.Span, IsExclusive(low.Span)), CountBelow(set, high.Span, !IsExclusive(high.Span)))),
            _ => null,
        };
    }

    private static IndexRange Between(long from, long to) => new(from, Math.Max(from, to));

    private static bool IsExclusive(ReadOnlySpan<byte> end) => end is [(byte)'(', ..];

    private static bool TryScore(DataRun call, ReadOnlySpan<byte> end, out double score) =>
        Doubles.TryParseLoosely(IsExclusive(end) ? end[1..] : end, out score, out _) || call.Fail("ERR min or max is not a float");

    private static bool TryName(DataRun call, ReadOnlySpan<byte> end) =>
        end is [(byte)'-' or (byte)'+'] or [(byte)'(' or (byte)'[', ..] || call.Fail("ERR min or max not valid string range item");

    private static long CountBelow(ScoredSet set, ReadOnlySpan<byte> end, bool orEqual)
    {
        if (end is [(byte)'-' or (byte)'+'] || set.Count == 0)
        {
            return end[0] == '-' ? 0 : set.Count;
        }

        byte[] name = orEqual ? [.. end[1..], 0] : [.. end[1..]];
        if (set.At(0).Score is var score && score == set.At(set.Count - 1).Score)
        {
            return set.RankOf(new Scored(name, score));
        }

        // Redis promises nothing for different scores, but answers well if the names rise with them.
        var (from, to) = set.All;
        while (from < to)
        {
            var middle = (from + to) / 2;
            (from, to) = set.At(middle).Member.Span.SequenceCompareTo(name) < 0 ? (middle + 1, to) : (from, middle);
        }

        return from;
    }
}
