namespace Flotilla.Redis.SortedSets;

/// <summary>Commands for a range of a sorted set.</summary>
internal static class RangeCommands
{
    private const string LimitByRank = "ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX";
    private const string ScoresByName = "ERR syntax error, WITHSCORES not supported in combination with BYLEX";

    public static void Count(DataRun call, RangeKind kind)
    {
        if (RangeBounds.Open(call, 1, kind) is var (_, ranks))
        {
            call.Reply.Number(ranks.Count);
        }
    }

    public static void Remove(DataRun call, RangeKind kind)
    {
        if (RangeBounds.Open(call, 1, kind) is var (set, ranks))
        {
            set.Remove(ranks);
            call.Reply.Number(ranks.Count);
        }
    }

    /// <summary>ZRANGE, and its earlier forms whose names say the kind and the direction.</summary>
    public static void Get(DataRun call, RangeKind? kind = null, bool? backwards = null)
    {
        if (ReadQuery(call, 1, kind, backwards) is { } query && Find(call, 1, query) is { } members)
        {
            SortedSetCommands.Write(call, members, query.WithScores);
        }
    }

    public static void Store(DataRun call)
    {
        if (ReadQuery(call, 2, kind: null, backwards: null) is { } query && Find(call, 2, query) is { } members)
        {
            ScoredSet.Store(call, members);
        }
    }

    /// <summary>Reads the members in the query's range. Returns null after writing an error.</summary>
    private static List<Scored>? Find(DataRun call, int keyAt, Query query)
    {
        var refusal = query switch
        {
            { Kind: RangeKind.Rank, Count: not -1 } => LimitByRank,
            { Kind: RangeKind.Name, WithScores: true } => ScoresByName,
            _ => null,
        };
        if (refusal is not null)
        {
            _ = call.Fail(refusal);
            return null;
        }

        if (RangeBounds.Open(call, keyAt, query.Kind, query.Backwards) is not var (set, ranks))
        {
            return null;
        }

        // As in Redis, a range by rank ignores the offset, and a negative offset gives an empty result.
        var skipped = query.Kind == RangeKind.Rank ? 0 : query.Offset;
        return skipped < 0 ? [] : set.Read(ranks.Part(skipped, query.Count, query.Backwards), query.Backwards);
    }

    /// <summary>
    /// Parses the options after <c>key start stop</c>. <c>kind</c> and <c>backwards</c> are null unless the command's name fixes them.
    /// Returns null after writing an error.
    /// </summary>
    private static Query? ReadQuery(DataRun call, int keyAt, RangeKind? kind, bool? backwards)
    {
        var withScores = false;
        var offset = 0L;
        var count = -1L; // As in LIMIT, a negative count means all members.
        var isValid = true;
        for (var at = keyAt + 3; isValid && at < call.Count; at++)
        {
            switch (call.Option(at))
            {
                case "WITHSCORES" when keyAt == 1: // ZRANGESTORE, whose source is argument 2, has no such option.
                    withScores = true;
                    break;
                case "LIMIT" when at + 2 < call.Count:
                    isValid = call.TryInteger(call[++at], out offset) && call.TryInteger(call[++at], out count);
                    break;
                case "REV" when backwards is null:
                    backwards = true;
                    break;
                case "BYSCORE" when kind is null:
                    kind = RangeKind.Score;
                    break;
                case "BYLEX" when kind is null:
                    kind = RangeKind.Name;
                    break;
                default:
                    isValid = call.Fail(DataErrors.Syntax);
                    break;
            }
        }

        return isValid ? new Query(kind ?? RangeKind.Rank, backwards ?? false, withScores, offset, count) : null;
    }

    /// <summary>The parsed options. <c>Offset</c> and <c>Count</c> come from <c>LIMIT</c>; without it they are 0 and -1.</summary>
    private readonly record struct Query(RangeKind Kind, bool Backwards, bool WithScores, long Offset, long Count);
}
