using System.Runtime.InteropServices;
using Flotilla.Data;
using Flotilla.Redis.Collections;
using Flotilla.Redis.Elements;
using Flotilla.Redis.SortedSets;

namespace Flotilla.Redis.Sets;

/// <summary>How sets are combined.</summary>
internal enum SetOperation
{
    Union,
    Intersection,
    Difference,
}

/// <summary>A member of a combination, by its key (<see cref="Members"/>).</summary>
internal readonly record struct Combined(ReadOnlyMemory<byte> Key, double Score);

/// <summary>
/// Computes the union, intersection or difference of sets and sorted sets. Members of a plain set count as having the score 1. A parameter
/// <c>int set</c> is an index into <c>sets</c>. <c>call.Spend</c> charges work to the command's limit.
/// </summary>
internal sealed class SetAlgebra(DataRun call, Collection[] sets)
{
    /// <summary>The factor for the scores of each set.</summary>
    public double[] Weights { get; } = Array.ConvertAll(sets, static _ => 1.0);

    /// <summary>Makes one score of the score so far and the next.</summary>
    public Func<double, double, double> Aggregate { get; set; } = Sum;

    /// <summary>
    /// The indexes of the sets, smallest set first. The smallest set bounds the work of an intersection. Redis adds scores in this order
    /// too, which decides how sums are rounded.
    /// </summary>
    private int[] BySize => field ??= [.. Enumerable.Range(0, sets.Length).OrderBy(set => Members.CountOf(sets[set]))];

    public static double Sum(double a, double b) => ZeroIfNaN(a + b);

    public List<Combined> Combine(SetOperation operation) => operation switch
    {
        SetOperation.Union => Unite(),
        SetOperation.Intersection => Intersect(0, long.MaxValue),
        _ => Subtract(),
    };

    /// <summary>The size of the intersection, up to a limit unless that is 0. Checks growing batches, and stops at the limit.</summary>
    public long CountCommon(long limit)
    {
        var smallestLength = Members.CountOf(sets[BySize[0]]);
        limit = limit == 0 ? smallestLength : Math.Min(limit, smallestLength);

        // Each batch is an index range of the smallest set, and is as long as all earlier batches together.
        var count = 0L;
        var from = 0L;
        var to = limit;
        while (from < smallestLength && count < limit)
        {
            count += Intersect(from, to).Count;
            from = to;
            to *= 2;
        }

        return Math.Min(count, limit);
    }

    private static double ZeroIfNaN(double score) => double.IsNaN(score) ? 0 : score;

    private List<Combined> Unite()
    {
        var union = new List<Combined>();
        var indexInUnion = new Dictionary<ReadOnlyMemory<byte>, int>(SameBytes.Instance);
        foreach (var member in BySize.SelectMany(set => Read(set)))
        {
            call.Spend(1);
            ref var index = ref CollectionsMarshal.GetValueRefOrAddDefault(indexInUnion, member.Key, out var isKnown);
            if (isKnown)
            {
                union[index] = member with { Score = Aggregate(union[index].Score, member.Score) };
            }
            else
            {
                index = union.Count;
                union.Add(member);
            }
        }

        return union;
    }

    /// <summary>Intersects the members in an index range of the smallest set with all other sets.</summary>
    private List<Combined> Intersect(long from, long to)
    {
        var members = Read(BySize[0], from, to);
        foreach (var set in BySize.AsSpan(1))
        {
            members = Filter(members, set, keepsCommon: true);
        }

        return members;
    }

    /// <summary>The members of the first set that are in no other set.</summary>
    private List<Combined> Subtract()
    {
        var members = Read(0);
        for (var set = 1; set < sets.Length; set++)
        {
            members = Filter(members, set, keepsCommon: false);
        }

        return members;
    }

    private List<Combined> Read(int set, long from = 0, long to = long.MaxValue)
    {
        var members = new List<Combined>();
        foreach (var (key, value) in sets[set].Read(from, Math.Min(to, Members.CountOf(sets[set]))))
        {
            call.Spend(key.Length / Members.BytesOfStep);
            members.Add(new Combined(key, ZeroIfNaN(ScoreOf(set, value))));
        }

        return members;
    }

    /// <summary>
    /// Keeps the members that a set contains (<c>keepsCommon</c>), or those that it lacks. Both inputs are sorted by key, so this is a
    /// merge join.
    /// </summary>
    private List<Combined> Filter(List<Combined> members, int set, bool keepsCommon)
    {
        if (members.Count == 0)
        {
            return members;
        }

        call.Spend(members.Sum(static member => 1L + (member.Key.Length / Members.BytesOfStep)));
        var kept = new List<Combined>();
        var others = Candidates(members, sets[set]);
        var at = 0;
        foreach (var member in members)
        {
            while (at < others.Count && others[at].Key.Span.SequenceCompareTo(member.Key.Span) < 0)
            {
                at++;
            }

            var isCommon = at < others.Count && others[at].Key.Span.SequenceEqual(member.Key.Span);
            if (isCommon == keepsCommon)
            {
                kept.Add(keepsCommon ? member with { Score = Aggregate(member.Score, ScoreOf(set, others[at].Value)) } : member);
            }
        }

        return kept;
    }

    // Returns elements of a set, including all of these members that it has. Reads their range or searches each, whichever is cheaper.
    private List<Element> Candidates(List<Combined> members, Collection set)
    {
        var from = set.RankOf(members[0].Key.Span);
        var to = set.RankOf(members[^1].Key.Span) + 1;
        if (to - from <= (long)members.Count * Collection.StepsOfSearch)
        {
            return [.. set.Read(from, to)];
        }

        Members.RequireSearches(call, members.Count);
        set.Expect(members.ConvertAll(static member => member.Key.ToArray()));
        var found = new List<Element>();
        foreach (var (key, _) in members)
        {
            if (set.TryGet(key.Span, out var value))
            {
                found.Add(new Element(key, value));
            }
        }

        return found;
    }

    private double ScoreOf(int set, ReadOnlyMemory<byte> value) => Weights[set] * (value.IsEmpty ? 1 : ScoredSet.ScoreIn(value.Span));
}
