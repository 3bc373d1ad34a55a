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
        var indexes = new int[pages.Count];
        var lastCoveredKey = EndOf(pages);
        while (true)
        {
            // A k-way merge: find the page whose next record has the lowest key; -1 if all pages are used up.
            var lowestPage = -1;
            for (var i = 0; i < pages.Count; i++)
            {
                indexes[i] = SkipOthers(pages[i], indexes[i]);
                if (indexes[i] < pages[i].Page.Records.Count && (lowestPage < 0 || KeyAt(i).SequenceCompareTo(KeyAt(lowestPage)) < 0))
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

            var record = pages[lowestPage].Page.Records[indexes[lowestPage]];
            if (merged.Count == limit)
            {
                next = record.Key;
                return merged;
            }

            merged.Add(record);
            indexes[lowestPage]++;
        }

        ReadOnlySpan<byte> KeyAt(int page) => pages[page].Page.Records[indexes[page]].Key.Span;
    }

    // The last key that every page covers; null if all pages reach the end. A page that has more holds at least one record.
    private static ReadOnlyMemory<byte>? EndOf(IReadOnlyList<PagePart> pages)
    {
        ReadOnlyMemory<byte>? lastCoveredKey = null;
        foreach (var (page, _) in pages)
        {
            if (page.More && (lastCoveredKey is not { } least || page.Records[^1].Key.Span.SequenceCompareTo(least.Span) < 0))
            {
                lastCoveredKey = page.Records[^1].Key;
            }
        }

        return lastCoveredKey;
    }

    // Advances an index past the records whose slots are not to be used from this page.
    private static int SkipOthers(in PagePart part, int index)
    {
        while (part.Slots is { } slots && index < part.Page.Records.Count && !slots.Contains(Slot.Of(part.Page.Records[index].Key.Span)))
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
