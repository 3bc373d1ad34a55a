using Flotilla.Data;
using Flotilla.Redis.Elements;

namespace Flotilla.Redis.SortedSets;

/// <summary>
/// <c>ZADD key [NX|XX] [GT|LT] [CH] [INCR] score member …</c>, and <c>ZINCRBY</c>, which is <c>ZADD</c> with <c>INCR</c>.
/// </summary>
internal static class ScoreWrites
{
    [Flags]
    private enum Options
    {
        None = 0,
        IfAbsent = 1,
        IfPresent = 2,
        IfGreater = 4,
        IfLess = 8,
        CountsChanges = 16,
        Increments = 32,
    }

    public static void Add(DataRun call) => Run(call, Options.None);

    public static void Increment(DataRun call) => Run(call, Options.Increments);

    private static void Run(DataRun call, Options options)
    {
        var firstScoreAt = 2;
        for (; firstScoreAt < call.Count; firstScoreAt++)
        {
            var beginsWithDigit = call[firstScoreAt].Span is [>= (byte)'0' and <= (byte)'9', ..];
            var option = beginsWithDigit ? Options.None : OptionOf(call.Option(firstScoreAt));
            if (option == Options.None)
            {
                break; // The first score.
            }

            options |= option;
        }

        if (RefusalOf(options, call.Count - firstScoreAt) is { } refusal)
        {
            _ = call.Fail(refusal);
            return;
        }

        if (!TryMembers(call, firstScoreAt, out var members) || !ScoredSet.TryOpen(call, 1, out var set))
        {
            return;
        }

        var keys = Members.Expect(call, set.Elements, firstScoreAt + 1, step: 2);
        if (options.HasFlag(Options.Increments))
        {
            Increment(call, set, options, keys[0], members[0].Score);
        }
        else
        {
            call.Reply.Number(Add(set, options, keys, members));
        }
    }

    /// <summary>Writes the scores. Returns the number of added members, and with <c>CH</c> also counts the changed ones.</summary>
    private static int Add(ScoredSet set, Options options, byte[][] keys, Scored[] members)
    {
        var storedScores = new double?[keys.Length];
        for (var i = 0; i < keys.Length; i++)
        {
            storedScores[i] = set.ScoreOf(keys[i]);
        }

        // The scores that this command has written. A member may be named twice, and its second write must see the first.
        Dictionary<ReadOnlyMemory<byte>, double>? written = null;
        if (keys.Length > 1)
        {
            written = new(SameBytes.Instance);

            // Prefetch the pages for each member's new score and for its old one.
            var withOldScores = members.Zip(storedScores, static (added, oldScore) => added with { Score = oldScore ?? added.Score });
            set.Expect(members.Concat(withOldScores));
        }

        var count = 0;
        for (var i = 0; i < keys.Length; i++)
        {
            var (member, score) = members[i];
            var old = written is not null && written.TryGetValue(member, out var latest) ? latest : storedScores[i];
            if (score != old && Allows(options, old, score))
            {
                set.Set(keys[i], old, score);
                written?[member] = score;
                count += old is null || options.HasFlag(Options.CountsChanges) ? 1 : 0;
            }
        }

        return count;
    }

    private static void Increment(DataRun call, ScoredSet set, Options options, byte[] key, double amount)
    {
        var old = set.ScoreOf(key);
        var score = (old + amount) ?? amount;
        if (!Allows(options, old, score))
        {
            call.Reply.Null();
        }
        else if (!double.IsNaN(score) || call.Fail("ERR resulting score is not a number (NaN)"))
        {
            if (score != old)
            {
                set.Set(key, old, score);
            }

            call.Reply.Score(score);
        }
    }

    private static bool Allows(Options options, double? old, double score)
    {
        if (old is not { } oldScore)
        {
            return !options.HasFlag(Options.IfPresent);
        }

        var violatesGreater = options.HasFlag(Options.IfGreater) && score <= oldScore;
        var violatesLess = options.HasFlag(Options.IfLess) && score >= oldScore;
        return !options.HasFlag(Options.IfAbsent) && !violatesGreater && !violatesLess;
    }

    private static Options OptionOf(string word) => word switch
    {
        "NX" => Options.IfAbsent,
        "XX" => Options.IfPresent,
        "GT" => Options.IfGreater,
        "LT" => Options.IfLess,
        "CH" => Options.CountsChanges,
        "INCR" => Options.Increments,
        _ => Options.None,
    };

    /// <summary>The error for options that conflict, or for a wrong number of scores and members; null if all is valid.</summary>
    private static string? RefusalOf(Options options, int arguments)
    {
        if (arguments == 0 || arguments % 2 != 0)
        {
            return DataErrors.Syntax;
        }

        if (options.HasFlag(Options.IfAbsent | Options.IfPresent))
        {
            return "ERR XX and NX options at the same time are not compatible";
        }

        var exclusiveOptions = options & (Options.IfAbsent | Options.IfGreater | Options.IfLess);
        if (int.PopCount((int)exclusiveOptions) > 1)
        {
            return "ERR GT, LT, and/or NX options at the same time are not compatible";
        }

        return options.HasFlag(Options.Increments) && arguments > 2 ? "ERR INCR option supports a single increment-element pair" : null;
    }

    private static bool TryMembers(DataRun call, int firstScoreAt, out Scored[] members)
    {
        members = new Scored[(call.Count - firstScoreAt) / 2];
        for (var at = firstScoreAt; at < call.Count; at += 2)
        {
            if (!Doubles.TryParse(call[at].Span, out var score))
            {
                return call.Fail(Doubles.Invalid);
            }

            members[(at - firstScoreAt) / 2] = new Scored(call[at + 1], score);
        }

        return true;
    }
}
