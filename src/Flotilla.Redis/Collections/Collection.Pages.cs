namespace Flotilla.Redis.Collections;

/// <content>Reads pages from their records, and writes them back.</content>
internal sealed partial class Collection
{
    private const int LeastReadAheadBytes = 32 << 10;

    private long _nextPage = stored.NextPage;
    private Garbage? _garbage;
    private Dictionary<long, Page>? _pages;

    /// <summary>The pages that this command has read or created, except for the top page.</summary>
    private Dictionary<long, Page> Pages => _pages ??= new(3 * stored.Height);

    /// <summary>Prefetches the pages of these keys, so the command is not rerun for each page on disk. This changes no result.</summary>
    public void Expect(IReadOnlyCollection<byte[]> keys) => Expect(keys.Count, peeks =>
    {
        foreach (var key in keys)
        {
            var rank = 0L;
            for (var page = _top; page is { Height: > 0 };)
            {
                page = peeks.Child(page, page.Find(key, ref rank));
            }
        }
    });

    /// <summary>Prefetches the pages of the elements at the indexes that the command will access.</summary>
    public void Expect(IReadOnlyCollection<long> indexes) => Expect(indexes.Count, peeks =>
    {
        foreach (var index in indexes)
        {
            var within = index;
            for (var page = _top; page is { Height: > 0 };)
            {
                page = peeks.Child(page, page.Find(ref within));
            }
        }
    });

    /// <summary>Writes what has changed.</summary>
    public void Save()
    {
        if (!_isChanged)
        {
            return;
        }

        var records = call.Writable;
        var id = stored.Id.IsEmpty && _nextPage > 0 ? records.NewId(name) : stored.Id;
        if (_pages is not null)
        {
            SavePages(id.Span);
        }

        if (_garbage is not null)
        {
            records.PutHidden(Root.KeyOf(HiddenKind.Garbage, id.Span, _nextPage++), _garbage.Encode(), records.NowMs + 1, oldBytes: 0);
        }

        var root = new Root(Type, Head, id, _nextPage, Count, Bytes, _top.Height, _top.Bytes);
        records.PutRoot(name, Count == 0 && Head.IsEmpty ? default : Checked(root.Encode()), expiresAtMs);
    }

    private static ReadOnlyMemory<byte> Checked(ReadOnlyMemory<byte> value) => value.Length <= DataRun.LongestValueBytes
        ? value // Release 1.9.0 looks for "; nothing was written" in the error below: keep it (PinnedPhraseTests).
        : throw new CommandInterruptedException("ERR an element with its name must be shorter than 4 MiB; nothing was written");

    private void SavePages(ReadOnlySpan<byte> id)
    {
        foreach (var (number, page) in Pages)
        {
            if (page.IsChanged)
            {
                call.Writable.PutHidden(page.Key ?? Root.KeyOf(HiddenKind.Page, id, number), Checked(page.Bytes), 0, page.StoredBytes);
            }
        }
    }

    private void Expect(int count, Action<Peeks> search)
    {
        if (count is > 1 and <= DataRun.MaxSteps / StepsOfSearch && _top.Height > 0 && !call.Records.IsInMemory)
        {
            var peeks = new Peeks(this, call, DataRun.MaxBytes);
            search(peeks);
            if (peeks.HasMissed)
            {
                throw new CommandInterruptedException(error: null);
            }
        }
    }

    private Page NewPage(int height, ReadOnlyMemory<byte> cells)
    {
        var page = new Page(_nextPage++, height, default, call.PageMemory);
        page.Replace(0, 0, cells.Span);
        return Pages[page.Number] = page;
    }

    // A command that reads a range requests as much again as it has read. So it is repeated only a few times.
    private Page Child(Page parent, Cell cell, (long From, long To, bool Backwards) ahead = default)
    {
        var number = parent.LinkOf(cell).Number;
        if (!Pages.TryGetValue(number, out var page))
        {
            if ((page = Fetch(number, parent.Height - 1)) is null)
            {
                new Peeks(this, call, Math.Clamp(call.ReadBytes, LeastReadAheadBytes, DataRun.MaxBytes / 4)).Range(_top, ahead);
                throw new CommandInterruptedException(error: null);
            }

            call.SpendRead(page.Bytes.Length);
            Pages[number] = page;
        }

        if (page.Bytes.Length > 2 * Page.FullBytes && page.Height > 0)
        {
            call.Spend(page.Bytes.Length / Page.FullBytes * StepsOfSearch); // Its long keys are compared and copied.
        }

        return page;
    }

    private Page? Fetch(long number, int height)
    {
        var key = Root.KeyOf(HiddenKind.Page, stored.Id.Span, number);
        return call.Records.TryFetchPage(key, out var bytes) ? new(number, height, bytes, call.PageMemory) { Key = key } : null;
    }

    // Prefetches pages, up to a limit in bytes. They do not count as read, since only some replicas do this.
    private sealed class Peeks(Collection collection, DataRun call, long bytes)
    {
        private readonly Dictionary<long, Page?> _pages = [];
        private long _leftBytes = bytes;

        public bool HasMissed { get; private set; }

        public Page? Child(Page parent, Cell cell)
        {
            var link = parent.LinkOf(cell);
            if (!collection.Pages.TryGetValue(link.Number, out var page) && !_pages.TryGetValue(link.Number, out page) && _leftBytes > 0)
            {
                var pageBytes = Math.Max(Page.FullBytes / 2, parent.Height == 1 ? link.Bytes : link.Bytes / link.Count);
                (_leftBytes, call.WantedBytes) = (_leftBytes - pageBytes, call.WantedBytes + pageBytes);
                page = _pages[link.Number] = collection.Fetch(link.Number, parent.Height - 1);
                HasMissed |= page is null;
            }

            return page;
        }

        public void Range(Page page, (long From, long To, bool Backwards) range)
        {
            var (within, start) = (new List<(Cell Cell, long Start)>(), 0L);
            foreach (var cell in page.Height > 0 ? page.Cells() : [])
            {
                var end = start + page.LinkOf(cell).Count;
                if (start < range.To && end > range.From)
                {
                    within.Insert(range.Backwards ? 0 : within.Count, (cell, start));
                }

                start = end;
            }

            foreach (var (cell, first) in within)
            {
                if (Child(page, cell) is { } child)
                {
                    Range(child, (range.From - first, range.To - first, range.Backwards));
                }
            }
        }
    }
}
