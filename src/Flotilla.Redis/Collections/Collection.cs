namespace Flotilla.Redis.Collections;

/// <summary>
/// The elements of a list, set, sorted set, stream or large hash, during one command: a B+tree whose links count the elements below them
/// (docs/internals/collections.md). So a key, its rank and an index are all found in logarithmic time. The tree's root is called the top
/// page. It is stored in the collection's own record (<see cref="Root"/>), and each other page is a separate record.
/// </summary>
/// <remarks>
/// <list type="number">
/// <item>Either the elements are ordered by distinct keys, or all keys are empty and elements are inserted by index.</item>
/// <item>Exactly one link (child pointer) leads to a page, from its parent or from <see cref="Garbage"/>. No page number is reused.</item>
/// <item>Nothing is committed before the command ends. So any method may interrupt it, for a page on disk or at a limit.</item>
/// <item>A command edits a page either in place, with an undo log (<see cref="PageEdits"/>), or in a copy of its own. The bytes of an
/// <see cref="Element"/> that it has read never change.</item>
/// <item>The tree's shape and a command's cost never depend on what is cached, because all replicas must have identical pages.</item>
/// </list>
/// </remarks>
internal sealed partial class Collection(DataRun call)
{
    /// <summary>What one search costs, in the steps that limit a command's work (<see cref="DataRun.Spend"/>).</summary>
    public const int StepsOfSearch = 8;

    /// <summary>The pages that the last search visited, from the top page down, each with the cell that was found in it.</summary>
    private readonly List<(Page Page, Cell Cell)> _path = [];

    private readonly PagePool _pagePool = new(call);
    private Page _top = null!;
    private long _expiresAtMs;

    /// <summary>The collection's key, as the client names it.</summary>
    public ReadOnlyMemory<byte> Name { get; private set; }

    public RecordType Type { get; private set; }

    /// <summary>Whether the collection's record existed before the command.</summary>
    public bool Existed { get; private set; }

    /// <summary>The number of elements.</summary>
    public long Count { get; private set; }

    /// <summary>The total size of the elements in bytes.</summary>
    public long Bytes { get; private set; }

    /// <summary>The type's metadata, such as a stream's last ID. A collection with neither metadata nor elements is removed.</summary>
    public ReadOnlyMemory<byte> Head
    {
        get;
        set
        {
            field = value;
            _isChanged = true;
        }
    }

    /// <summary>The element at an index below <see cref="Count"/>.</summary>
    public Element this[long index] => ElementAt(index, readAhead: default);

    /// <summary>Makes this object stand for a collection until <see cref="Close"/>.</summary>
    public void Open(ReadOnlyMemory<byte> name, in Root stored, long expiresAtMs, bool existed)
    {
        Name = name;
        Type = stored.Type;
        Existed = existed;
        Count = stored.Count;
        Bytes = stored.Bytes;
        Head = stored.Head;
        _id = stored.Id;
        _nextPage = stored.NextPage;
        _top = _pagePool.Take(number: 0, stored.Height, stored.Top, key: default);
        _expiresAtMs = expiresAtMs;
        _isChanged = false;
    }

    /// <summary>Discards all pages and changes of the command, so that the next command can reuse this object.</summary>
    public void Close()
    {
        Name = default;
        Head = default;
        _id = default;
        _top = null!;
        _garbage = null;
        _path.Clear();
        _pagePool.ReleaseAll();
    }

    /// <summary>The first or last element. If it is on disk, its neighbours come with it, since the next pops take them.</summary>
    public Element Outermost(bool atEnd) => ElementAt(atEnd ? Count - 1 : 0, new ReadAhead(0, Count, Backwards: atEnd));

    /// <summary>Finds the value of a key.</summary>
    public bool TryGet(ReadOnlySpan<byte> key, out ReadOnlyMemory<byte> value)
    {
        var (leaf, cell) = Seek(key, out _);
        value = leaf.ElementOf(cell).Value;
        return !cell.IsGap;
    }

    /// <summary>As <see cref="TryGet"/>, but the value is valid only until the next change. That change then needs no copy.</summary>
    public bool TryPeek(ReadOnlySpan<byte> key, out ReadOnlySpan<byte> value)
    {
        var (leaf, cell) = Seek(key, out _);
        value = leaf.ValueOf(cell);
        return !cell.IsGap;
    }

    /// <summary>The number of elements with lower keys.</summary>
    public long RankOf(ReadOnlySpan<byte> key)
    {
        _ = Seek(key, out var rank);
        return rank;
    }

    /// <summary>The elements from one index up to, but without, another. Do not change the collection meanwhile.</summary>
    public IEnumerable<Element> Read(long from, long to, bool backwards = false)
    {
        from = Math.Max(0, from);
        to = Math.Min(Count, to);
        var direction = backwards ? -1 : 1;

        // Each round reads from one leaf. The range shrinks by every element that is returned.
        while (from < to)
        {
            var (leaf, firstCell) = Seek(backwards ? to - 1 : from, readAhead: new ReadAhead(from, to, backwards));
            var cells = to - from == 1 ? [firstCell] : leaf.Cells(); // For a single element, the leaf need not be decoded.
            for (var at = cells.IndexOf(firstCell); at >= 0 && at < cells.Count && from < to; at += direction)
            {
                call.Spend(1);
                if (backwards)
                {
                    to--;
                }
                else
                {
                    from++;
                }

                yield return leaf.ElementOf(cells[at]);
            }
        }
    }

    private Element ElementAt(long index, ReadAhead readAhead)
    {
        var (leaf, cell) = Seek(index, readAhead: readAhead);
        return leaf.ElementOf(cell);
    }

    /// <summary>Finds a key's leaf and cell. For a missing key, the cell is the gap where the key would be inserted.</summary>
    private (Page Page, Cell Cell) Seek(ReadOnlySpan<byte> key, out long rank)
    {
        rank = 0;
        var page = BeginSearch();
        while (true)
        {
            var cell = page.Find(key, ref rank);
            _path.Add((page, cell));
            if (page.Height == 0)
            {
                return (page, cell);
            }

            page = Child(page, cell);
        }
    }

    /// <summary>
    /// Finds the leaf and cell of an index. A caller that will remove elements from this index on passes their number. The search then
    /// stops early at the link to an unread subtree that will be removed completely, so that this subtree need not be read.
    /// </summary>
    private (Page Page, Cell Cell) Seek(long index, long countToRemove = 0, ReadAhead readAhead = default)
    {
        var indexInSubtree = index;
        var page = BeginSearch();
        while (true)
        {
            var cell = page.Find(ref indexInSubtree);
            _path.Add((page, cell));
            if (page.Height == 0)
            {
                return (page, cell);
            }

            var link = page.LinkOf(cell);
            var removesWholeSubtree = indexInSubtree == 0 && link.Count <= countToRemove;
            if (removesWholeSubtree && UsedPage(link.Number) is null)
            {
                return (page, cell);
            }

            page = Child(page, cell, readAhead);
        }
    }

    private Page BeginSearch()
    {
        call.Spend(StepsOfSearch);
        _path.Clear();
        return _top;
    }
}
