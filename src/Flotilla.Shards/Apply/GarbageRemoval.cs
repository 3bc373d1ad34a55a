using Flotilla.Redis;
using Flotilla.Redis.Collections;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Records;

namespace Flotilla.Shards.Apply;

/// <summary>Deletes a limited number of a dropped collection's pages, as listed in an expired <see cref="Garbage"/> record.</summary>
internal sealed class GarbageRemoval
{
    /// <summary>Removing a page counts as one more expired record per this many bytes. Part of the format.</summary>
    private const int BytesPerRemoval = 4096;

    private readonly Garbage _garbage = new();

    /// <summary>The cost of the pages that <see cref="Collect"/> has removed, as an equivalent number of expired records.</summary>
    public int Removed { get; private set; }

    /// <summary>Removes the pages listed in a record from the expiry index. If pages remain, the record expires again soon.</summary>
    public IEnumerable<Pause> Collect(byte[] key, int most, ChecksummedStore store, ExpiryIndex expiry, long logTimeMs)
    {
        foreach (var pause in store.ForEach([key], static key => key, _ => Read(key, store)))
        {
            yield return pause;
        }

        while (_garbage.Pages.Count > 0 && Removed < most)
        {
            foreach (var pause in store.ForEach(Take(key, most), static page => page.Key, page => Remove(page.Key, page.Height, store)))
            {
                yield return pause;
            }
        }

        while (!store.Fetch(key))
        {
            yield return Pause.ForRecords;
        }

        if (_garbage.Pages.Count > 0 && store.TryGet(key, out var record))
        {
            store.Put(key, _garbage.Encode(), record.Version, logTimeMs + 1);
            expiry.Change(key, 0, logTimeMs + 1);
        }
        else
        {
            store.Remove(key);
        }
    }

    private void Read(byte[] key, ChecksummedStore store)
    {
        if (store.TryGet(key, out var record))
        {
            _garbage.AddEncoded(record.Value.Span);
        }
    }

    // Takes pages from the end of the list, up to the first inner page. Depth-first order keeps the garbage record small.
    private List<(byte[] Key, int Height)> Take(byte[] key, int most)
    {
        var taken = new List<(byte[] Key, int Height)>();
        while (_garbage.Pages is [.., var (height, link)] && Removed < most && taken is not [.., { Height: > 0 }])
        {
            _garbage.Pages.RemoveAt(_garbage.Pages.Count - 1);
            taken.Add((Root.KeyOf(HiddenKind.Page, HiddenKeys.TagAndNameOf(key)[..^sizeof(long)], link.Number), height));
            Removed += 1 + (height == 0 ? (int)(link.Bytes / BytesPerRemoval) : 0);
        }

        return taken;
    }

    private void Remove(byte[] key, int height, ChecksummedStore store)
    {
        if (height > 0 && store.TryGet(key, out var record))
        {
            _garbage.AddChildren(new Page(0, height, record.Value));
        }

        store.Remove(key);
    }
}
