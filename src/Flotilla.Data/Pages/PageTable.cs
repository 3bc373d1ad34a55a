namespace Flotilla.Data.Pages;

/// <summary>Where a block lies: the number of its slab, and its offset there.</summary>
internal readonly record struct Address(int Slab, int Offset)
{
    public static Address None => new(-1, 0);
}

/// <summary>
/// Maps each page number of an <see cref="Arena"/> to the page's address, so that a page can move without a change to the tree. The table
/// grows in chunks, so it is never copied. The chunks are pinned and hold no references, so the garbage collector neither moves nor scans
/// them.
/// </summary>
internal sealed class PageTable
{
    private const int ChunkEntries = 512;

    private readonly List<Address[]> _chunks = [];
    private int _highest;

    // The unused page numbers form a free list: the offset in each entry is the next unused number.
    private PageId _firstUnused;

    public ref Address this[PageId page] => ref _chunks[page.Number / ChunkEntries][page.Number % ChunkEntries];

    /// <summary>An unused number. The caller sets its address.</summary>
    public PageId Add()
    {
        if (_firstUnused != PageId.None)
        {
            var page = _firstUnused;
            _firstUnused = new PageId(this[page].Offset);
            return page;
        }

        _highest++;
        if (_highest / ChunkEntries == _chunks.Count)
        {
            _chunks.Add(GC.AllocateArray<Address>(ChunkEntries, pinned: true));
        }

        return new PageId(_highest);
    }

    public void Remove(PageId page)
    {
        this[page] = Address.None with { Offset = _firstUnused.Number };
        _firstUnused = page;
    }
}
