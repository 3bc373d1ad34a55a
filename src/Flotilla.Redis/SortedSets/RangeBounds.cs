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
        return kind switch
        {
            RangeKind.Rank => OpenByRank(call, at, low, high, backwards),
            RangeKind.Score => OpenByScore(call, at, low.Span, high.Span),
            _ => OpenByName(call, at, low.Span, high.Span),
        };
    }

    private static (ScoredSet Set, IndexRange Ranks)? OpenByRank(
        DataRun call, int keyAt, ReadOnlyMemory<byte> low, ReadOnlyMemory<byte> high, bool backwards)
    {
        if (!call.TryInteger(low, out var first) || !call.TryInteger(high, out var last) || !ScoredSet.TryOpen(call, keyAt, out var set))
        {
            return null;
        }

        // Rank n from the end is rank -1 - n from the start.
        return (set, backwards ? IndexRange.Of(-1 - first, -1 - last, set.Count) : IndexRange.Of(first, last, set.Count));
    }

    private static (ScoredSet Set, IndexRange Ranks)? OpenByScore(DataRun call, int keyAt, ReadOnlySpan<byte> low, ReadOnlySpan<byte> high)
    {
        if (!TryScore(call, low, out var min) || !TryScore(call, high, out var max) || !ScoredSet.TryOpen(call, keyAt, out var set))
        {
            return null;
        }

        var rankOfMin = set.CountBelow(min, orEqual: IsExclusive(low));
        var rankAfterMax = set.CountBelow(max, orEqual: !IsExclusive(high));
        return (set, Between(rankOfMin, rankAfterMax));
    }

    private static (ScoredSet Set, IndexRange Ranks)? OpenByName(DataRun call, int keyAt, ReadOnlySpan<byte> low, ReadOnlySpan<byte> high)
    {
        if (!TryName(call, low) || !TryName(call, high) || !ScoredSet.TryOpen(call, keyAt, out var set))
        {
            return null;
        }

        var rankOfLow = CountBelow(set, low, orEqual: IsExclusive(low));
        var rankAfterHigh = CountBelow(set, high, orEqual: !IsExclusive(high));
        return (set, Between(rankOfLow, rankAfterHigh));
    }

    private static IndexRange Between(long from, long to) => new(from, Math.Max(from, to));

    private static bool IsExclusive(ReadOnlySpan<byte> bound) => bound is [(byte)'(', ..];

    private static bool TryScore(DataRun call, ReadOnlySpan<byte> bound, out double score) =>
        Doubles.TryParseLoosely(IsExclusive(bound) ? bound[1..] : bound, out score, out _) || call.Fail("ERR min or max is not a float");

    private static bool TryName(DataRun call, ReadOnlySpan<byte> bound) =>
        bound is [(byte)'-' or (byte)'+'] or [(byte)'(' or (byte)'[', ..] || call.Fail("ERR min or max not valid string range item");

    /// <summary>
    /// Counts the members whose names sort before a <c>BYLEX</c> bound: <c>-</c>, <c>+</c>, <c>[name</c> or <c>(name</c>.
    /// </summary>
    private static long CountBelow(ScoredSet set, ReadOnlySpan<byte> bound, bool orEqual)
    {
        if (bound is [(byte)'-' or (byte)'+'] || set.Count == 0)
        {
            return bound[0] == '-' ? 0 : set.Count;
        }

        // Appending a zero byte gives the next possible name.
        byte[] name = orEqual ? [.. bound[1..], 0] : [.. bound[1..]];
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
            if (set.At(middle).Member.Span.SequenceCompareTo(name) < 0)
            {
                from = middle + 1;
            }
            else
            {
                to = middle;
            }
        }

        return from;
    }
}
