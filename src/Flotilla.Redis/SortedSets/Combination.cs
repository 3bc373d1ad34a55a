using Flotilla.Redis.Elements;
using Flotilla.Redis.Sets;

namespace Flotilla.Redis.SortedSets;

/// <summary>One call of ZUNION, ZINTER or ZDIFF, of their forms that store, or of ZINTERCARD.</summary>
internal sealed class Combination(DataRun call, SetOperation operation)
{
    private bool _withScores;
    private long _limit;

    private enum Result
    {
        Listed,
        Stored,
        Counted,
    }

    public void Get()
    {
        if (Open(Result.Listed) is { } algebra)
        {
            var members = MembersOf(algebra);
            call.Spend(members.Count * Members.StepsOfSorting);
            members.Sort(Scored.Order);
            SortedSetCommands.Write(call, members, _withScores);
        }
    }

    public void Store()
    {
        if (Open(Result.Stored) is { } algebra)
        {
            ScoredSet.Store(call, MembersOf(algebra));
        }
    }

    public void Count()
    {
        if (Open(Result.Counted) is { } algebra)
        {
            call.Reply.Number(algebra.CountCommon(_limit));
        }
    }

    /// <summary>
    /// The function for an <c>AGGREGATE</c> option. A weight of 0 turns an infinite score into NaN. Unlike <c>Math.Min</c> and
    /// <c>Math.Max</c>, these comparisons ignore a next score that is NaN.
    /// </summary>
    private static Func<double, double, double>? AggregateOf(string word) => word switch
    {
        "SUM" => SetAlgebra.Sum,
        "MIN" => static (score, next) => next < score ? next : score,
        "MAX" => static (score, next) => next > score ? next : score,
        _ => null,
    };

    private List<Scored> MembersOf(SetAlgebra algebra) =>
        algebra.Combine(operation).ConvertAll(static member => new Scored(Members.NameOf(member.Key), member.Score));

    /// <summary>Parses <c>[destination] numkeys key … [options]</c>, and opens the sets. Returns null after writing an error.</summary>
    private SetAlgebra? Open(Result result)
    {
        var numKeysAt = result == Result.Stored ? 2 : 1;
        var firstKeyAt = numKeysAt + 1;
        var hasKeys = call.TryInteger(call[numKeysAt], out var keyCount)
            && (keyCount > 0 || call.Fail($"ERR at least 1 input key is needed for '{DataCommand.Find(call[0].Span)!.Name}' command"))
            && (keyCount <= call.Count - firstKeyAt || call.Fail(DataErrors.Syntax));
        if (!hasKeys || !call.TryOpenSets(firstKeyAt, (int)keyCount, maybeSorted: true, out var sets))
        {
            return null;
        }

        var algebra = new SetAlgebra(call, sets);
        return TryOptions(algebra, result, firstKeyAt + sets.Length) ? algebra : null;
    }

    private bool TryOptions(SetAlgebra algebra, Result result, int at)
    {
        var acceptsWeights = operation != SetOperation.Difference && result != Result.Counted;
        var isValid = true;
        for (; isValid && at < call.Count; at++)
        {
            switch (call.Option(at))
            {
                case "WEIGHTS" when acceptsWeights && at + algebra.Weights.Length < call.Count:
                    for (var i = 0; isValid && i < algebra.Weights.Length; i++)
                    {
                        isValid = Doubles.TryParse(call[++at].Span, out algebra.Weights[i]) || call.Fail("ERR weight value is not a float");
                    }

                    break;
                case "AGGREGATE" when acceptsWeights && at + 1 < call.Count && AggregateOf(call.Option(at + 1)) is { } aggregate:
                    algebra.Aggregate = aggregate;
                    at++;
                    break;
                case "WITHSCORES" when result == Result.Listed:
                    _withScores = true;
                    break;
                case "LIMIT" when result == Result.Counted && at + 1 < call.Count:
                    isValid = call.TryAtLeast(++at, 0, out _limit, Arguments.NegativeLimit);
                    break;
                default:
                    return call.Fail(DataErrors.Syntax);
            }
        }

        return isValid;
    }
}
