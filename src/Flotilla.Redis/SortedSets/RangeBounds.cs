using Flotilla.Redis.Elements;

namespace Flotilla.Redis.SortedSets;

/// <summary>What the ends of a range in a sorted set are.</summary>
internal enum RangeKind
{
    Rank,
    Score,
    Name,
}

/// <summary>
/// Converts the bounds of a sorted set's range, given as ranks, scores or names (<c>BYLEX</c>), to a range of ranks. A rank is a member's
/// index in the order of scores. The members between the bounds are not read.
/// </summary>
internal static class RangeBounds
{
    /// <summary>Reads <c>key start stop</c> from an index on. Null if an error is written.</summary>
    public static (ScoredSet Set, IndexRange Ranks)? Open(DataRun call, int at, RangeKind kind, bool backwards = false)
    {
        var (low, high) = backwards ? (call[at + 2], call[at + 1]) : (call[at + 1], call[at + 2]);
        switch (kind)
        {
            case RangeKind.Rank when call.TryInteger(low, out var first) && call.TryInteger(high, out var last)
                && ScoredSet.TryOpen(call, at, out var set):
                // Rank n from the end is rank -1 - n from the start.
                return (set, backwards ? IndexRange.Of(-1 - first, -1 - last, set.Count) : IndexRange.Of(first, last, set.Count));

            case RangeKind.Score when TryScore(call, low.Span, out var min) && TryScore(call, high.Span, out var max)
                && ScoredSet.TryOpen(call, at, out var set):
                var rankOfMin = set.CountBelow(min, orEqual: IsExclusive(low.Span));
                var rankAfterMax = set.CountBelow(max, orEqual: !IsExclusive(high.Span));
                return (set, Between(rankOfMin, rankAfterMax));

            case RangeKind.Name when TryName(call, low.Span) && TryName(call, high.Span) && ScoredSet.TryOpen(call, at, out var set):
                var rankOfLow = CountBelow(set, low.Span, orEqual: IsExclusive(low.Span));
                var rankAfterHigh = CountBelow(set, high.Span, orEqual: !IsExclusive(high.Span));
                return (set, Between(rankOfLow, rankAfterHigh));

            default:
                return null; // A condition above has written its error.
        }
    }

    private static IndexRange Between(long from, long to) => new(from, Math.Max(from, to));

    private static bool IsExclusive(ReadOnlySpan<byte> end) => end is [(byte)'(', ..];

    private static bool TryScore(DataRun call, ReadOnlySpan<byte> end, out double score) =>
        Doubles.TryParseLoosely(IsExclusive(end) ? end[1..] : end, out score, out _) || call.Fail("ERR min or max is not a float");

    private static bool TryName(DataRun call, ReadOnlySpan<byte> end) =>
        end is [(byte)'-' or (byte)'+'] or [(byte)'(' or (byte)'[', ..] || call.Fail("ERR min or max not valid string range item");

    /// <summary>
    /// Counts the members whose names sort before a <c>BYLEX</c> bound: <c>-</c>, <c>+</c>, <c>[name</c> or <c>(name</c>.
    /// </summary>
    private static long CountBelow(ScoredSet set, ReadOnlySpan<byte> end, bool orEqual)
    {
        if (end is [(byte)'-' or (byte)'+'] || set.Count == 0)
        {
            return end[0] == '-' ? 0 : set.Count;
        }

        // Appending a zero byte gives the next possible name.
        byte[] name = orEqual ? [.. end[1..], 0] : [.. end[1..]];
        var score = set.At(0).Score;
        if (score == set.At(set.Count - 1).Score)
        {
            return set.RankOf(new Scored(name, score));
        }

        // Redis leaves BYLEX undefined for differing scores, but works if the names ascend with the scores. So does this binary search.
        var (from, to) = set.All;
        while (from < to)
        {
            var middle = (from + to) / 2;
            (from, to) = set.At(middle).Member.Span.SequenceCompareTo(name) < 0 ? (middle + 1, to) : (from, middle);
        }

        return from;
    }
}
