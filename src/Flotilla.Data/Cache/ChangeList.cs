using Flotilla.Data.Pages;
using Flotilla.Data.Tree;

namespace Flotilla.Data.Cache;

/// <summary>
/// Changes in their order, packed as cells. They outlive many garbage collections, so a short one has no object and no reference of its
/// own. Once nothing more is added, any thread may read them.
/// </summary>
internal sealed class ChangeList
{
    private const int PageBytes = 64 << 10;
    private const int LeastSpareBytes = 128;

    private readonly List<byte[]> _pages = [[]];
    private readonly List<Place> _places = [];
    private readonly List<ReadOnlyMemory<byte>> _outside = [default]; // indexed by the page number in a cell, which starts at 1
    private int _open; // the page that takes the next cells
    private int _usedBytes; // bytes used in the open page

    public int Count => _places.Count;

    /// <summary>The bytes of all cells and values.</summary>
    public long Bytes { get; private set; }

    public Change this[int index]
    {
        get
        {
            var place = _places[index];
            var bytes = _pages[place.Page].AsMemory(place.Offset);
            var cell = new Cell(bytes.Span, place.KeyBytes);
            var value = cell.IsOutside ? _outside[cell.Page.Number] : bytes[cell.ValueStart..cell.Length];
            return new Change(new Record(bytes[..place.KeyBytes], value, cell.Version, cell.ExpiresAtMs), place.IsRemoval);
        }
    }

    public ReadOnlySpan<byte> KeyAt(int index)
    {
        var place = _places[index];
        return _pages[place.Page].AsSpan(place.Offset, place.KeyBytes);
    }

    /// <summary>Keeps an immutable value. Returns the number by which a cell names it.</summary>
    public PageId Keep(ReadOnlyMemory<byte> value)
    {
        _outside.Add(value);
        Bytes += value.Length;
        return new PageId(_outside.Count - 1);
    }

    /// <summary>Releases a kept value. A later change must have replaced the value, so that nobody reads it.</summary>
    public void Drop(PageId value)
    {
        Bytes -= _outside[value.Number].Length;
        _outside[value.Number] = default;
    }

    /// <summary>Adds a change, and returns its copy of the key.</summary>
    public ReadOnlyMemory<byte> Add(in Cell.Draft draft, bool isRemoval)
    {
        if (draft.Length > _pages[_open].Length - _usedBytes)
        {
            _pages.Add(GC.AllocateUninitializedArray<byte>(Math.Max(draft.Length, Math.Min(2 * _pages[_open].Length, PageBytes))));
            _open = _pages.Count - 1;
            _usedBytes = 0;
        }

        var key = _pages[_open].AsMemory(_usedBytes, draft.Key.Length);
        draft.WriteTo(_pages[_open].AsSpan(_usedBytes));
        _places.Add(new Place(_open, (ushort)_usedBytes, (ushort)draft.Key.Length, isRemoval));
        _usedBytes += draft.Length;
        Bytes += draft.Length;
        return key;
    }

    /// <summary>Adds a put in a page of its own, with spare capacity. A later put of the same key may overwrite that page.</summary>
    public byte[] AddReplaceable(in Cell.Draft draft)
    {
        var page = GC.AllocateUninitializedArray<byte>(draft.Length + Math.Max(LeastSpareBytes, draft.Length / 4));
        draft.WriteTo(page);
        _places.Add(new Place(_pages.Count, Offset: 0, (ushort)draft.Key.Length, IsRemoval: false));
        _pages.Add(page);
        Bytes += page.Length;
        return page;
    }

    private readonly record struct Place(int Page, ushort Offset, ushort KeyBytes, bool IsRemoval);
}
