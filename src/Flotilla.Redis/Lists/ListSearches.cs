using Flotilla.Redis.Collections;
using Flotilla.Redis.Elements;

namespace Flotilla.Redis.Lists;

/// <summary>Commands that search a list for an item. They read it from one end until they have found enough.</summary>
internal static class ListSearches
{
    private const string ZeroRank = "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... "
        + "or use negative to start from the end of the list";

    /// <summary><c>LINSERT key BEFORE|AFTER pivot item</c>.</summary>
    public static void Insert(DataRun call)
    {
        if (!call.TryEither(2, ("BEFORE", "AFTER"), out var isAfter) || !call.TryOpen(1, RecordType.List, out var list))
        {
            return;
        }

        if (Find(list, call[3], rank: 1, count: 1) is [var index])
        {
            list.Insert(isAfter ? index + 1 : index, call[4].Span);
            call.Reply.Number(list.Count);
        }
        else
        {
            call.Reply.Number(list.Existed ? -1 : 0);
        }
    }

    /// <summary><c>LREM key count item</c>.</summary>
    public static void Remove(DataRun call)
    {
        if (!call.TrySigned(2, out var count) || !call.TryOpen(1, RecordType.List, out var list))
        {
            return;
        }

        // Remove each run of adjacent matches as one range. Start with the last run, so that the indexes of earlier ones stay valid.
        var found = Find(list, call[3], rank: count < 0 ? -1 : 1, Math.Abs(count));
        found.Sort();
        var last = found.Count - 1;
        for (var first = last; first >= 0; first--)
        {
            var beginsRun = first == 0 || found[first - 1] != found[first] - 1;
            if (beginsRun)
            {
                list.RemoveRange(found[first], found[last] + 1);
                last = first - 1;
            }
        }

        call.Reply.Number(found.Count);
    }

    /// <summary>
    /// <c>LPOS key item [RANK rank] [COUNT count] [MAXLEN length]</c>. A negative <c>count</c> below means that <c>COUNT</c> was not given.
    /// </summary>
    public static void Position(DataRun call)
    {
        var rank = 1L;
        var count = -1L;
        var maxScanned = 0L;
        var isValid = true;
        for (var at = 3; isValid && at < call.Count; at += 2)
        {
            var optionWithValue = at + 1 < call.Count ? call.Option(at) : "";
            isValid = optionWithValue switch
            {
                "RANK" => call.TrySigned(at + 1, out rank) && (rank != 0 || call.Fail(ZeroRank)),
                "COUNT" => call.TryAtLeast(at + 1, 0, out count, "ERR COUNT can't be negative"),
                "MAXLEN" => call.TryAtLeast(at + 1, 0, out maxScanned, "ERR MAXLEN can't be negative"),
                _ => call.Fail(DataErrors.Syntax),
            };
        }

        if (!isValid || !call.TryOpen(1, RecordType.List, out var list))
        {
            return;
        }

        // With COUNT, the reply is an array. Without it, the reply is one index, or null.
        var hasCount = count >= 0;
        var found = Find(list, call[2], rank, hasCount ? count : 1, maxScanned);
        if (hasCount)
        {
            call.Reply.Array(found.Count);
        }
        else if (found.Count == 0)
        {
            call.Reply.Null();
        }

        found.ForEach(call.Reply.Number);
    }

    /// <summary>
    /// Returns the indexes of an item, from its <c>rank</c>-th match on. As in <c>LPOS</c>, a negative rank searches from the end, and a
    /// <c>count</c> or <c>maxScanned</c> of 0 means no limit.
    /// </summary>
    private static List<long> Find(Collection list, ReadOnlyMemory<byte> item, long rank, long count, long maxScanned = 0)
    {
        var backwards = rank < 0;
        var range = new IndexRange(0, list.Count).Part(skipped: 0, maxScanned == 0 ? list.Count : maxScanned, fromEnd: backwards);
        var found = new List<long>();
        var scanned = 0L;
        var matches = 0L;
        foreach (var (_, value) in list.Read(range.From, range.To, backwards))
        {
            scanned++;
            if (!value.Span.SequenceEqual(item.Span))
            {
                continue;
            }

            matches++;
            if (matches >= Math.Abs(rank))
            {
                found.Add(backwards ? list.Count - scanned : scanned - 1);
                if (found.Count == count)
                {
                    break;
                }
            }
        }

        return found;
    }
}
