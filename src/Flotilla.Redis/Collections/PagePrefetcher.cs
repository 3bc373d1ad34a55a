namespace Flotilla.Redis.Collections;

/// <summary>The indexes that a command is going to read, in its direction. <c>To</c> is exclusive. The default value is empty.</summary>
internal readonly record struct ReadAhead(long From, long To, bool Backwards);

/// <summary>
/// Requests many pages of a <see cref="Collection"/> from the disk at once. It follows links as far as the pages are cached, and requests
/// each page that is not, until <c>maxBytes</c> are used up. These pages do not count towards the command's limits: the replicas have
/// different pages in their caches, but must all get the same result.
/// </summary>
internal sealed class PagePrefetcher(Collection collection, DataRun call, long maxBytes)
{
    /// <summary>The pages that were looked up, by their numbers. Null for a page that was requested from the disk.</summary>
    private readonly Dictionary<long, Page?> _visited = [];

    private long _remainingBytes = maxBytes;
    private bool _waitsForDisk;

    /// <summary>Requests the pages on the paths to these keys. Interrupts the command if one of the pages is on disk.</summary>
    public void RequireKeys(Page top, IReadOnlyCollection<byte[]> keys)
    {
        foreach (var key in keys)
        {
            var unusedRank = 0L;
            var page = top;
            while (page is { Height: > 0 })
            {
                page = CachedChild(page, page.Find(key, ref unusedRank));
            }
        }

        InterruptIfWaiting();
    }

    /// <summary>Requests the pages on the paths to these indexes. Interrupts the command if one of the pages is on disk.</summary>
    public void RequireIndexes(Page top, IReadOnlyCollection<long> indexes)
    {
        foreach (var index in indexes)
        {
            var indexInSubtree = index;
            var page = top;
            while (page is { Height: > 0 })
            {
                page = CachedChild(page, page.Find(ref indexInSubtree));
            }
        }

        InterruptIfWaiting();
    }

    /// <summary>Requests the pages of a range, in reading order. The range's indexes count from the first element below the page.</summary>
    public void RequestRange(Page page, ReadAhead range)
    {
        if (page.Height == 0)
        {
            return;
        }

        var childrenInRange = new List<(Cell Cell, long FirstIndex)>();
        var childStart = 0L;
        foreach (var cell in page.Cells())
        {
            var childEnd = childStart + page.LinkOf(cell).Count;
            if (childStart < range.To && childEnd > range.From)
            {
                childrenInRange.Add((cell, childStart));
            }

            childStart = childEnd;
        }

        if (range.Backwards)
        {
            childrenInRange.Reverse();
        }

        foreach (var (cell, firstIndex) in childrenInRange)
        {
            if (CachedChild(page, cell) is { } child)
            {
                RequestRange(child, new ReadAhead(range.From - firstIndex, range.To - firstIndex, range.Backwards));
            }
        }
    }

    /// <summary>The page that a link leads to. Null if it had to be requested from the disk, or if the byte budget is used up.</summary>
    private Page? CachedChild(Page parent, Cell cell)
    {
        var link = parent.LinkOf(cell);
        var page = collection.UsedPage(link.Number);
        if (page is not null || _visited.TryGetValue(link.Number, out page))
        {
            return page;
        }

        if (_remainingBytes <= 0)
        {
            return null;
        }

        // A link has the exact size of a leaf. For an inner page, the average size of an element serves as an estimate.
        var isLeaf = parent.Height == 1;
        var estimatedBytes = Math.Max(Page.FullBytes / 2, isLeaf ? link.Bytes : link.Bytes / link.Count);
        _remainingBytes -= estimatedBytes;
        call.WantedBytes += estimatedBytes;

        page = collection.Fetch(link.Number, parent.Height - 1);
        _visited[link.Number] = page;
        _waitsForDisk |= page is null;
        return page;
    }

    private void InterruptIfWaiting()
    {
        if (_waitsForDisk)
        {
            throw new CommandInterruptedException(error: null); // Without an error, the command runs again once the pages are cached.
        }
    }
}
