using Flotilla.Redis;
using Flotilla.Redis.Collections;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Records;

namespace Flotilla.Shards.Apply;

/// <summary>
/// Frees the pages of a large collection (such as a hash or a list) after the collection was deleted or overwritten.
/// <para>A large collection is a tree of pages, and each page is a hidden record. Deleting all pages at once could stall the shard. So a
/// delete only writes a <see cref="Garbage"/> record, which lists the top pages and expires at once. Each time that record expires, an
/// instance of this class removes a limited number of pages, and writes the record again with the pages that remain.</para>
/// </summary>
internal sealed class GarbageRemoval
{
    /// <summary>Removing a page counts as one more expired record per this many bytes. Part of the format.</summary>
    private const int BytesPerRemoval = 4096;

    /// <summary>The pages that are still to be removed. Each stands for itself and for all pages below it in the tree.</summary>
    private readonly Garbage _remaining = new();

    /// <summary>The cost of the pages that <see cref="Collect"/> has removed, as an equivalent number of expired records.</summary>
    public int Removed { get; private set; }

    /// <summary>Removes some of the pages that a garbage record lists. The work is done as the result is enumerated.</summary>
    /// <param name="key">The key of the garbage record. The caller has taken it out of the expiry index.</param>
    /// <param name="maxCost">No further page is removed once <see cref="Removed"/> has reached this.</param>
    /// <param name="store">The shard's records.</param>
    /// <param name="expiry">The expiry index, to which the garbage record returns if pages remain.</param>
    /// <param name="logTimeMs">The shard's present time.</param>
    /// <returns>A pause whenever a record must first be read from the disk.</returns>
    public IEnumerable<Pause> Collect(byte[] key, int maxCost, ChecksummedStore store, ExpiryIndex expiry, long logTimeMs)
    {
        foreach (var pause in store.ForEach([key], static key => key, _ => LoadRemainingPages(key, store)))
        {
            yield return pause;
        }

        while (_remaining.Pages.Count > 0 && Removed < maxCost)
        {
            var pages = TakeNextPages(key, maxCost);
            foreach (var pause in store.ForEach(pages, static page => page.Key, page => RemovePage(page.Key, page.Height, store, expiry)))
            {
                yield return pause;
            }
        }

        // The cache may have evicted the garbage record during a pause.
        while (!store.Fetch(key))
        {
            yield return Pause.ForRecords;
        }

        if (_remaining.Pages.Count > 0 && store.TryGet(key, out var record))
        {
            // The record expires again as soon as the log time advances, and the removal then continues.
            var nextExpiryMs = logTimeMs + 1;
            store.Put(key, _remaining.Encode(), record.Version, nextExpiryMs);
            expiry.Change(key, 0, nextExpiryMs);
        }
        else
        {
            store.Remove(key);
        }
    }

    private void LoadRemainingPages(byte[] key, ChecksummedStore store)
    {
        if (store.TryGet(key, out var record))
        {
            _remaining.AddEncoded(record.Value.Span);
        }
    }

    // Takes pages from the end of the list, and adds their cost to Removed. A leaf has height 0. An inner page is the last one taken,
    // so that its children come next. This depth-first order keeps the garbage record small.
    private List<(byte[] Key, int Height)> TakeNextPages(byte[] garbageKey, int maxCost)
    {
        var taken = new List<(byte[] Key, int Height)>();
        while (_remaining.Pages.Count > 0 && Removed < maxCost)
        {
            var (height, link) = _remaining.Pages[^1];
            _remaining.Pages.RemoveAt(_remaining.Pages.Count - 1);
            var kind = height == Garbage.TimerHeight ? HiddenKind.Timer : HiddenKind.Page;
            taken.Add((Root.KeyOf(kind, CollectionIdOf(garbageKey), link.Number), height));
            Removed++;
            if (height > 0)
            {
                break;
            }

            Removed += (int)(link.Bytes / BytesPerRemoval);
        }

        return taken;
    }

    // The key of a garbage record ends with the id of its collection, followed by a 64-bit number.
    private static ReadOnlySpan<byte> CollectionIdOf(byte[] garbageKey) => HiddenKeys.TagAndNameOf(garbageKey)[..^sizeof(long)];

    // The children of an inner page take its place in the list of remaining pages.
    private void RemovePage(byte[] key, int height, ChecksummedStore store, ExpiryIndex expiry)
    {
        if (height > 0 && store.TryGet(key, out var record))
        {
            if (height == Garbage.TimerHeight)
            {
                expiry.Change(key, record.ExpiresAtMs, 0);
            }
            else
            {
                _remaining.AddChildren(new Page(0, height, record.Value));
            }
        }

        store.Remove(key);
    }
}
