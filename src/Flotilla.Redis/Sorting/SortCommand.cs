using Flotilla.Redis.Collections;
using Flotilla.Redis.Elements;
using Flotilla.Redis.Sets;
using Flotilla.Redis.SortedSets;

namespace Flotilla.Redis.Sorting;

/// <summary>SORT and SORT_RO.</summary>
internal static class SortCommand
{
    private const int StepsOfItem = 4;

    public static void Run(DataRun call)
    {
        var options = new SortOptions([.. Enumerable.Range(0, call.Count).Select(at => call[at])]);
        var source = call.Open(call[1], RecordType.List) ?? call.Open(call[1], RecordType.Set) ?? call.Open(call[1], RecordType.SortedSet);
        if (options.Refusal is not null || source is null)
        {
            _ = call.Fail(options.Refusal ?? DataErrors.WrongType);
            return;
        }

        if (SortedItems(call, source, options) is not { } items)
        {
            return;
        }

        // Each GET pattern gives a column with one value for each item. The result lists these values row by row.
        // Without GET, the only column has the items themselves.
        var columns = options.Gets.Count == 0 ? [[.. items]] : options.Gets.ConvertAll(pattern => pattern.ValuesOf(call, items));
        var values = new List<ReadOnlyMemory<byte>?>();
        for (var row = 0; row < items.Count; row++)
        {
            foreach (var column in columns)
            {
                values.Add(column[row]);
            }
        }

        if (options.StoreAt > 0)
        {
            call.Create(options.StoreAt, RecordType.List).Append(values.Select(static value => new Element(default, value ?? default)));
            call.Reply.Number(values.Count);
        }
        else
        {
            call.Reply.Array(values.Count);
            values.ForEach(call.Reply.BytesOrNull);
        }
    }

    /// <summary>Returns the items in their final order, after <c>LIMIT</c>. Returns null after writing an error.</summary>
    private static List<ReadOnlyMemory<byte>>? SortedItems(DataRun call, Collection source, SortOptions options)
    {
        var all = new IndexRange(0, Members.CountOf(source));
        if (options.KeepsOrder && source.Type != RecordType.Set)
        {
            return Read(call, source, all.Part(options.Offset, options.Count, options.IsDescending), options.IsDescending);
        }

        var items = source.Type == RecordType.Set ? SetCommands.MembersOf(source) : Read(call, source, all, backwards: false);

        // A set has no order to keep. So with BY nosort it is sorted by text, as Redis does for STORE and for scripts.
        var by = options.KeepsOrder ? null : options.By;
        var isByText = options.KeepsOrder || options.IsByText;
        var sorted = Sort(call, items, by, isByText, options.IsDescending);
        var (from, to) = all.Part(options.Offset, options.Count, fromEnd: false);
        return sorted?.Take((int)from..(int)to).ToList();
    }

    private static List<ReadOnlyMemory<byte>> Read(DataRun call, Collection source, IndexRange range, bool backwards) =>
        source.Type == RecordType.List
            ? [.. source.Read(range.From, range.To, backwards).Select(static item => item.Value)]
            : new ScoredSet(call, source).Read(range, backwards).ConvertAll(static scored => scored.Member);

    /// <summary>
    /// Sorts items by their weights: the values that <c>BY</c> looks up, or else the items themselves. Each sort key is a
    /// <see cref="Scored"/>, which compares a number first and then a text. Returns null after writing an error.
    /// </summary>
    private static IEnumerable<ReadOnlyMemory<byte>>? Sort(
        DataRun call, List<ReadOnlyMemory<byte>> items, KeyPattern? by, bool isByText, bool isDescending)
    {
        call.Spend(items.Count * StepsOfItem);

        var weights = by?.ValuesOf(call, items) ?? [.. items];
        var sortKeys = new Scored[items.Count];
        for (var i = 0; i < sortKeys.Length; i++)
        {
            // A missing text comes before an empty one, and a missing number is 0.
            var weight = weights[i].GetValueOrDefault();
            if (isByText)
            {
                sortKeys[i] = new Scored(weight, weights[i] is null ? 0 : 1);
            }
            else if (Doubles.TryParseLoosely(weight.Span, out var number, out var isInRange) && isInRange)
            {
                sortKeys[i] = new Scored(items[i], number);
            }
            else
            {
                _ = call.Fail("ERR One or more scores can't be converted into double");
                return null;
            }
        }

        var indexes = Enumerable.Range(0, sortKeys.Length);
        indexes = isDescending
            ? indexes.OrderByDescending(i => sortKeys[i], Scored.Order)
            : indexes.OrderBy(i => sortKeys[i], Scored.Order);
        return indexes.Select(i => items[i]);
    }
}
