namespace Flotilla.Redis.Collections;

/// <content>Reads pages from their records, and writes them back.</content>
internal sealed partial class Collection
{
    private const int LeastReadAheadBytes = 32 << 10;

    private ReadOnlyMemory<byte> _id;
    private long _nextPage;
    private Garbage? _garbage;

    /// <summary>The page with a number, if this command has read or created it; otherwise null.</summary>
    public Page? UsedPage(long number) => _pagePool.Find(number);

    /// <summary>Requests the pages of these keys together, so that the command is not rerun for each page that is on disk.</summary>
    public void Expect(IReadOnlyCollection<byte[]> keys)
    {
        if (IsWorthPrefetching(keys.Count))
        {
            new PagePrefetcher(this, call, DataRun.MaxBytes).RequireKeys(_top, keys);
        }
    }

    /// <summary>Requests the pages of these indexes together, so that the command is not rerun for each page that is on disk.</summary>
    public void Expect(IReadOnlyCollection<long> indexes)
    {
        if (IsWorthPrefetching(indexes.Count))
        {
            new PagePrefetcher(this, call, DataRun.MaxBytes).RequireIndexes(_top, indexes);
        }
    }

    /// <summary>The collection's <see cref="Root.Id"/>, which is created if the collection has none yet.</summary>
    public ReadOnlyMemory<byte> RequireId()
    {
        if (_id.IsEmpty)
        {
            _id = call.Writable.NewId(Name);
        }

        return _id;
    }

    /// <summary>Writes the changed pages, the list of removed subtrees, and the collection's own record.</summary>
    public void Save()
    {
        if (!_isChanged)
        {
            return;
        }

        var records = call.Writable;
        var id = _nextPage > 0 ? RequireId() : _id; // The ID is part of the keys of pages, so the first page creates it.
        _pagePool.SaveChanged(id.Span);
        if (_garbage is not null)
        {
            // The record expires at once, and its expiry removes the pages that it lists.
            var garbageKey = Root.KeyOf(HiddenKind.Garbage, id.Span, _nextPage++);
            records.PutHidden(garbageKey, _garbage.Encode(), expiresAtMs: records.NowMs + 1, oldBytes: 0);
        }

        var root = new Root(Type, Head, id, _nextPage, Count, Bytes, _top.Height, _top.Bytes);
        var isRemoved = Count == 0 && Head.IsEmpty;
        records.PutRoot(Name, isRemoved ? default : RequireFitsRecord(root.Encode(call)), _expiresAtMs);
    }

    /// <summary>Creates a page with the next unused number.</summary>
    public Page NewPage(int height, ReadOnlyMemory<byte> cells)
    {
        var page = _pagePool.Take(_nextPage++, height, bytes: default, key: default);
        page.Replace(0, 0, cells.Span);
        _pagePool.Register(page);
        return page;
    }

    /// <summary>Follows a link. If the child is on disk, this interrupts the command, which runs again once the page is cached.</summary>
    public Page Child(Page parent, Cell cell, ReadAhead readAhead = default)
    {
        var number = parent.LinkOf(cell).Number;
        var page = UsedPage(number);
        if (page is null)
        {
            page = Fetch(number, parent.Height - 1);
            if (page is null)
            {
                // Request as many bytes as the command has read so far. Each run then gets twice as far, so a long range needs few runs.
                var readAheadBytes = Math.Clamp(call.ReadBytes, LeastReadAheadBytes, DataRun.MaxBytes / 4);
                new PagePrefetcher(this, call, readAheadBytes).RequestRange(_top, readAhead);
                throw new CommandInterruptedException(error: null);
            }

            call.SpendRead(page.Bytes.Length);
            _pagePool.Register(page);
        }

        // An inner page is this long only if its keys are long. Comparing and copying such keys is extra work.
        if (page.Bytes.Length > 2 * Page.FullBytes && page.Height > 0)
        {
            call.Spend(page.Bytes.Length / Page.FullBytes * StepsOfSearch);
        }

        return page;
    }

    /// <summary>Reads a stored page from the cache. If the page is only on disk, this requests it and returns null.</summary>
    public Page? Fetch(long number, int height) => _pagePool.Fetch(_id, number, height);

    /// <summary>Returns the value of a root or page, or fails the command if it is too long for a record.</summary>
    public static ReadOnlyMemory<byte> RequireFitsRecord(ReadOnlyMemory<byte> value) => value.Length <= DataRun.LongestValueBytes
        ? value // LimitRefusals looks for "; nothing was written" in the error below: keep it (PinnedPhraseTests).
        : throw new CommandInterruptedException("ERR an element with its name must be shorter than 4 MiB; nothing was written");

    private bool IsWorthPrefetching(int searches)
    {
        var mayHavePagesOnDisk = _top.Height > 0 && !call.Records.IsInMemory;
        return mayHavePagesOnDisk && searches is > 1 and <= DataRun.MaxSteps / StepsOfSearch;
    }
}
