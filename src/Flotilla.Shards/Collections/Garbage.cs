namespace Flotilla.Shards.Collections;

/// <summary>
/// Pages that no collection has any more, with all below them. Deleting a million elements only writes such a record. It expires at once,
/// and each time it does, some pages go. So it needs no mechanism of its own to be replicated, moved, paced and resumed.
/// </summary>
/// <remarks><code>garbage = (height:u8  link) …</code></remarks>
internal sealed class Garbage
{
    /// <summary>A page counts as one more expired record for so many bytes. Part of the format.</summary>
    private const int BytesPerRemoval = 4096;

    private const int ItemBytes = 1 + Link.Size;

    private readonly List<(int Height, Link Link)> _pages = [];

    /// <summary>How many expired records the pages count as that <see cref="Collect"/> has removed.</summary>
    public int Removed { get; private set; }

    /// <summary>The record for the pages of a value that is deleted or overwritten; null if it has none.</summary>
    public static (byte[] Key, byte[] Value)? Of(ReadOnlyMemory<byte> value)
    {
        if (Root.Read(value) is not { Height: > 0 } root)
        {
            return null;
        }

        var garbage = new Garbage();
        garbage.AddChildren(new Page(0, root.Height, root.Top));
        return (Root.KeyOf(HiddenKind.Garbage, root.Id.Span, root.NextPage), garbage.Encode());
    }

    public void Add(int height, Link link) => _pages.Add((height, link));

    public byte[] Encode()
    {
        var value = new byte[_pages.Count * ItemBytes];
        foreach (var (i, (height, link)) in _pages.Index())
        {
            value[i * ItemBytes] = (byte)height;
            link.Write(value.AsSpan((i * ItemBytes) + 1));
        }

        return value;
    }

    /// <summary>Removes pages of a record that was taken from the expiry index. If some are left, it expires again soon.</summary>
    public IEnumerable<Pause> Collect(byte[] key, int most, ChecksummedStore store, ExpiryIndex expiry, long logTimeMs)
    {
        foreach (var pause in store.ForEach([key], static key => key, _ => Read(key, store)))
        {
            yield return pause;
        }

        while (_pages.Count > 0 && Removed < most)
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

        if (_pages.Count > 0 && store.TryGet(key, out var record))
        {
            store.Put(key, Encode(), record.Version, logTimeMs + 1);
            expiry.Change(key, 0, logTimeMs + 1);
        }
        else
        {
            store.Remove(key);
        }
    }

    private void Read(byte[] key, ChecksummedStore store)
    {
        for (var rest = store.TryGet(key, out var record) ? record.Value.Span : []; !rest.IsEmpty; rest = rest[ItemBytes..])
        {
            Add(rest[0], Link.Read(rest[1..]));
        }
    }

    // The last leaves, up to an inner page. Going down first keeps the record short.
    private List<(byte[] Key, int Height)> Take(byte[] key, int most)
    {
        var taken = new List<(byte[] Key, int Height)>();
        while (_pages is [.., var (height, link)] && Removed < most && taken is not [.., { Height: > 0 }])
        {
            _pages.RemoveAt(_pages.Count - 1);
            taken.Add((Root.KeyOf(HiddenKind.Page, HiddenKeys.TagAndNameOf(key)[..^sizeof(long)], link.Number), height));
            Removed += 1 + (height == 0 ? (int)(link.Bytes / BytesPerRemoval) : 0);
        }

        return taken;
    }

    private void Remove(byte[] key, int height, ChecksummedStore store)
    {
        if (height > 0 && store.TryGet(key, out var record))
        {
            AddChildren(new Page(0, height, record.Value));
        }

        store.Remove(key);
    }

    private void AddChildren(Page page) => page.Cells().ForEach(cell => Add(page.Height - 1, page.LinkOf(cell)));
}
