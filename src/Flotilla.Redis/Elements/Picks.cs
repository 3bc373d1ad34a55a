using Flotilla.Primitives;
using Flotilla.Redis.Collections;
using Flotilla.Topology;

namespace Flotilla.Redis.Elements;

/// <summary>Random members. Each has the same chance.</summary>
internal static class Picks
{
    /// <summary>Reads <c>key [count [option]]</c>. The count is 1 if there is none.</summary>
    public static bool TryCount(DataRun call, string option, out long count)
    {
        count = 1;
        return call.Count == 2 || (call.TrySigned(2, out count) && (call.Count == 3
            || (((call.Count == 4 && call.Option(3) == option) || call.Fail(DataErrors.Syntax))
                && (Math.Abs(count) <= long.MaxValue / 2 || call.Fail("ERR value is out of range")))));
    }

    /// <summary>Picks at most the given count of distinct members. A negative count picks exactly that many, which may repeat.</summary>
    public static List<Element> Of(DataRun call, Collection collection, long count)
    {
        var length = Members.CountOf(collection);
        if (count >= length || length == 0)
        {
            return [.. collection.Read(0, length)];
        }

        var indexes = Indexes(call, length, count);
        collection.Expect(indexes);
        return indexes.ConvertAll(index => collection[index]);
    }

    /// <summary>The indexes for a count below the length: the start of a Fisher-Yates shuffle, which notes only what it moves.</summary>
    public static List<long> Indexes(DataRun call, long length, long count)
    {
        Members.RequireSearches(call, Math.Abs(count));
        var (indexes, moved, random) = (new List<long>(), new Dictionary<long, long>(), RandomOf(call, length));
        while (indexes.Count < Math.Abs(count))
        {
            var index = random.Below(length);
            indexes.Add(moved.GetValueOrDefault(index, index));
            if (count > 1)
            {
                length--;
                moved[index] = moved.GetValueOrDefault(length, length);
            }
        }

        return indexes;
    }

    /// <summary>Writes what precedes the members. A command without a count answers one member, or null.</summary>
    public static void BeginReply(DataRun call, int picked)
    {
        if (call.Count > 2)
        {
            call.Reply.Rows(picked, arePairs: call.Count == 4);
        }
        else if (picked == 0)
        {
            call.Reply.Null();
        }
    }

    // In a log, the seed depends only on the collection, the log time, and the command's position in its batch.
    private static SplitMix64 RandomOf(DataRun call, long length)
    {
        var hash = new StableHash(call.Records.NextChance());
        hash.Add((ulong)call.Records.NowMs);
        hash.Add((ulong)length);
        hash.Add(call[1].Span);
        return new SplitMix64(hash.Value);
    }
}
