using Flotilla.Primitives;
using Flotilla.Redis.Collections;
using Flotilla.Topology;

namespace Flotilla.Redis.Elements;

/// <summary>Picks uniformly random members for <c>SRANDMEMBER</c>, <c>SPOP</c>, <c>ZRANDMEMBER</c> and <c>HRANDFIELD</c>.</summary>
internal static class Picks
{
    /// <summary>Reads <c>key [count [option]]</c>. The count is 1 if there is none.</summary>
    public static bool TryCount(DataRun call, string option, out long count)
    {
        count = 1;
        if (call.Count == 2)
        {
            return true;
        }

        if (!call.TrySigned(2, out count))
        {
            return false;
        }

        if (call.Count == 3)
        {
            return true;
        }

        if (call.Count != 4 || call.Option(3) != option)
        {
            return call.Fail(DataErrors.Syntax);
        }

        // With the option, the reply has two items for each member.
        return Math.Abs(count) <= long.MaxValue / 2 || call.Fail("ERR value is out of range");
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

    /// <summary>
    /// Picks random indexes below <c>length</c>. A negative count allows repeats. A positive count, which must be below the length, gives
    /// distinct indexes by a partial Fisher-Yates shuffle. Instead of an array of all indexes, the shuffle keeps a dictionary of the places
    /// whose index it has replaced.
    /// </summary>
    public static List<long> Indexes(DataRun call, long length, long count)
    {
        Members.RequireSearches(call, Math.Abs(count));
        var indexes = new List<long>();
        var indexByPlace = new Dictionary<long, long>();
        var random = RandomOf(call, length);
        while (indexes.Count < Math.Abs(count))
        {
            var place = random.Below(length);
            indexes.Add(indexByPlace.GetValueOrDefault(place, defaultValue: place));
            if (count > 1)
            {
                // The picks must be distinct: the last index takes the place of the picked one, and the range shrinks.
                length--;
                indexByPlace[place] = indexByPlace.GetValueOrDefault(length, defaultValue: length);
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

    /// <summary>
    /// All replicas must pick the same members for a write. So its seed depends only on the collection, the log time, the seed of the
    /// command's batch, and its position in that batch.
    /// </summary>
    private static SplitMix64 RandomOf(DataRun call, long length)
    {
        var hash = new StableHash(call.Records.NextChance());
        hash.Add((ulong)call.Records.NowMs);
        hash.Add((ulong)length);
        hash.Add(call[1].Span);
        return new SplitMix64(hash.Value);
    }
}
