using Flotilla.Redis.Elements;

namespace Flotilla.Redis.SortedSets;

/// <summary>Commands that find and remove single members of a sorted set.</summary>
internal static class SortedSetCommands
{
    /// <summary>The work that formatting one score charges to the command's limit.</summary>
    private const int StepsOfScore = 2;

    public static void Count(DataRun call)
    {
        if (ScoredSet.TryOpen(call, 1, out var set))
        {
            call.Reply.Number(set.Count);
        }
    }

    public static void Score(DataRun call)
    {
        if (ScoredSet.TryOpen(call, 1, out var set))
        {
            call.Reply.Score(set.ScoreOf(Members.KeyOf(call[2])));
        }
    }

    public static void Scores(DataRun call)
    {
        if (ScoredSet.TryOpen(call, 1, out var set))
        {
            call.Reply.Array(call.Count - 2);
            Array.ForEach(Members.Expect(call, set.Elements, 2), key => call.Reply.Score(set.ScoreOf(key)));
        }
    }

    /// <summary><c>ZRANK key member [WITHSCORE]</c>, and <c>ZREVRANK</c>. A <c>Fail</c> method writes an error and returns false.</summary>
    public static void Rank(DataRun call, bool backwards)
    {
        var withScore = call.Count == 4;
        var isValid = call.Count switch
        {
            > 4 => call.FailForCount(),
            4 => call.Option(3) == "WITHSCORE" || call.Fail(DataErrors.Syntax),
            _ => true,
        };
        if (!isValid || !ScoredSet.TryOpen(call, 1, out var set))
        {
            return;
        }

        switch (set.ScoreOf(Members.KeyOf(call[2])))
        {
            case null when withScore:
                call.Reply.NullArray();
                break;
            case null:
                call.Reply.Null();
                break;
            case { } score when withScore:
                call.Reply.Array(2);
                call.Reply.Number(RankOf(score));
                call.Reply.Score(score);
                break;
            case { } score:
                call.Reply.Number(RankOf(score));
                break;
        }

        long RankOf(double score)
        {
            var rank = set.RankOf(new Scored(call[2], score));
            return backwards ? set.Count - 1 - rank : rank;
        }
    }

    public static void Remove(DataRun call)
    {
        if (ScoredSet.TryOpen(call, 1, out var set))
        {
            call.Reply.Number(set.Remove(Members.Expect(call, set.Elements, 2)));
        }
    }

    /// <summary><c>ZPOPMIN key [count]</c> and <c>ZPOPMAX</c>. Without a count, the reply is one flat pair.</summary>
    public static void Pop(DataRun call, bool atEnd)
    {
        if (!Pops.TryCount(call, out var count) || !ScoredSet.TryOpen(call, 1, out var set))
        {
            return;
        }

        var taken = Take(set, atEnd, count);
        if (call.Count == 2 && taken is [var only])
        {
            WritePair(call, only);
        }
        else
        {
            Write(call, taken, withScores: true);
        }
    }

    /// <summary>BZPOPMIN and BZPOPMAX.</summary>
    public static void PopFromAny(DataRun call, bool atEnd)
    {
        if (Pops.OfOne(call, RecordType.SortedSet) is { } source)
        {
            var (member, score) = Take(new ScoredSet(call, source), atEnd, 1)[0];
            call.Reply.Array(3);
            call.Reply.Bytes(source.Name.Span);
            call.Reply.Bytes(member.Span);
            call.Reply.Score(score);
        }
    }

    /// <summary>ZMPOP and BZMPOP.</summary>
    public static void PopMany(DataRun call, bool hasTimeout)
    {
        if (Pops.OfMany(call, RecordType.SortedSet, ("MIN", "MAX"), hasTimeout) is var (source, atEnd, count))
        {
            var taken = Take(new ScoredSet(call, source), atEnd, count);
            call.Reply.Array(2);
            call.Reply.Bytes(source.Name.Span);
            call.Reply.Array(taken.Count);
            taken.ForEach(scored => WritePair(call, scored));
        }
    }

    /// <summary><c>ZRANDMEMBER key [count [WITHSCORES]]</c>.</summary>
    public static void Pick(DataRun call)
    {
        if (Picks.TryCount(call, "WITHSCORES", out var count) && ScoredSet.TryOpen(call, 1, out var set))
        {
            var picked = Picks.Of(call, set.Elements, count);
            Picks.BeginReply(call, picked.Count);
            picked.ForEach(element => WriteRow(call, ScoredSet.MemberOf(element), withScore: call.Count == 4));
        }
    }

    public static void Scan(DataRun call)
    {
        var scan = new MemberScan(call);
        if (scan.TryCursor() && ScoredSet.TryOpen(call, 1, out var set) && scan.TryOptions(set.Count > 0))
        {
            var page = MemberScan.IsSmall(set.Elements) ? set.Read(set.All) : scan.Page(set.Elements).Select(ScoredSet.MemberOf);
            foreach (var (member, score) in page)
            {
                call.Spend(StepsOfScore);
                scan.Offer(member, Doubles.TextOf(score));
            }

            scan.Reply();
        }
    }

    public static void Write(DataRun call, List<Scored> members, bool withScores)
    {
        call.Spend(withScores ? members.Count * StepsOfScore : 0);
        call.Reply.Rows(members.Count, withScores);
        members.ForEach(scored => WriteRow(call, scored, withScores));
    }

    private static void WriteRow(DataRun call, Scored scored, bool withScore)
    {
        call.Reply.Row(scored.Member, withScore);
        if (withScore)
        {
            call.Reply.Score(scored.Score);
        }
    }

    private static void WritePair(DataRun call, Scored scored)
    {
        call.Spend(StepsOfScore);
        call.Reply.Array(2);
        call.Reply.Bytes(scored.Member.Span);
        call.Reply.Score(scored.Score);
    }

    private static List<Scored> Take(ScoredSet set, bool atEnd, long count)
    {
        var ranks = set.All.Part(0, count, atEnd);
        var taken = set.Read(ranks, atEnd);
        set.Remove(ranks);
        return taken;
    }
}
