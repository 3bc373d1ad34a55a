using Flotilla.Data;
using Flotilla.Shards.Requests;
using Flotilla.Topology;

namespace Flotilla.Calls;

/// <summary>One shard's page of a listing, and the slots whose records are to be used from it.</summary>
/// <param name="Page">The page.</param>
/// <param name="Slots">Only the records of these slots; null for all.</param>
public readonly record struct PagePart(ScanPage Page, SlotSet? Slots);

/// <summary>Merges one page from each shard into one page of a listing over all shards.</summary>
public static class PageMerger
{
    /// <summary>
    /// Returns the first records in key order. If a shard has more records, the keys after the last one on its page are unknown, so the
    /// merged page ends at that key at the latest.
    /// </summary>
    /// <param name="pages">The pages of all shards, which start at the same key. Each slot belongs to one of them.</param>
    /// <param name="limit">The maximum number of records.</param>
    /// <param name="next">The key at which to continue (inclusive), or null if there are certainly no more records.</param>
    public static List<Record> Merge(IReadOnlyList<PagePart> pages, int limit, out ReadOnlyMemory<byte>? next)
    {
        var merged = new List<Record>(limit);
        var nextIndexes = new int[pages.Count];
        var lastCoveredKey = LastKeyCoveredByAll(pages);
        while (true)
        {
            // A k-way merge: find the page whose next record has the lowest key; -1 if all pages are used up.
            var lowestPage = -1;
            for (var i = 0; i < pages.Count; i++)
            {
                nextIndexes[i] = SkipOtherSlots(pages[i], nextIndexes[i]);
                var hasRecordLeft = nextIndexes[i] < pages[i].Page.Records.Count;
                if (hasRecordLeft && (lowestPage < 0 || KeyAt(i).SequenceCompareTo(KeyAt(lowestPage)) < 0))
                {
                    lowestPage = i;
                }
            }

            // Stop if no record is left, or if the next one lies beyond the keys that all pages cover.
            if (lowestPage < 0 || (lastCoveredKey is { } last && KeyAt(lowestPage).SequenceCompareTo(last.Span) > 0))
            {
                next = lastCoveredKey is { } stop ? Successor(stop) : default(ReadOnlyMemory<byte>?);
                return merged;
            }

            var record = pages[lowestPage].Page.Records[nextIndexes[lowestPage]];
            if (merged.Count == limit)
            {
                next = record.Key;
                return merged;
            }

            merged.Add(record);
            nextIndexes[lowestPage]++;
        }

        ReadOnlySpan<byte> KeyAt(int page) => pages[page].Page.Records[nextIndexes[page]].Key.Span;
    }

    // The last key that every page covers; null if all pages reach the end. A page that has more holds at least one record.
    private static ReadOnlyMemory<byte>? LastKeyCoveredByAll(IReadOnlyList<PagePart> pages)
    {
        ReadOnlyMemory<byte>? lastCoveredKey = null;
        foreach (var (page, _) in pages)
        {
            if (!page.More)
            {
                continue;
            }

            var lastKey = page.Records[^1].Key;
            if (lastCoveredKey is not { } lowest || lastKey.Span.SequenceCompareTo(lowest.Span) < 0)
            {
                lastCoveredKey = lastKey;
            }
        }

        return lastCoveredKey;
    }

    // Advances an index past the records whose slots are not to be used from this page.
    private static int SkipOtherSlots(in PagePart part, int index)
    {
        if (part.Slots is not { } slots)
        {
            return index;
        }

        var records = part.Page.Records;
        while (index < records.Count && !slots.Contains(Slot.Of(records[index].Key.Span)))
        {
            index++;
        }

        return index;
    }

    /// <summary>The smallest key that is greater than a given key: that key with a zero byte appended.</summary>
    private static ReadOnlyMemory<byte> Successor(ReadOnlyMemory<byte> key)
    {
        var successor = new byte[key.Length + 1];
        key.Span.CopyTo(successor);
        return successor;
    }
}
