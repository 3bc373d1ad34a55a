using System.Runtime.InteropServices;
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
    private const int SpareBytes = 128;

    private readonly List<byte[]> _pages = [[]];
    private readonly List<Place> _places = [];
    private readonly List<ReadOnlyMemory<byte>> _outside = [default]; // by the page number in a cell, which begins at 1
    private int _usedBytes; // of the last page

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

    /// <summary>Replaces a value that was kept empty, or has been overwritten before, by a copy of another.</summary>
    public void Overwrite(PageId kept, ReadOnlySpan<byte> value)
    {
        var array = MemoryMarshal.TryGetArray(_outside[kept.Number], out var old) ? old.Array! : [];

        // The value never fills its array, or Record.KeepValue would take it for immutable.
        if (value.Length >= array.Length)
        {
            Bytes += value.Length + SpareBytes - array.Length;
            array = new byte[value.Length + SpareBytes];
        }

        value.CopyTo(array);
        _outside[kept.Number] = array.AsMemory(0, value.Length);
    }

    /// <summary>Gives up a kept value. A later change must have replaced it, so that nobody reads it.</summary>
    public void Drop(PageId value)
    {
        Bytes -= _outside[value.Number].Length;
        _outside[value.Number] = default;
    }

    /// <summary>Adds a change, and returns its copy of the key.</summary>
    public ReadOnlyMemory<byte> Add(in Cell.Draft draft, bool isRemoval)
    {
        if (draft.Length > _pages[^1].Length - _usedBytes)
        {
            _pages.Add(GC.AllocateUninitializedArray<byte>(Math.Max(draft.Length, Math.Min(2 * _pages[^1].Length, PageBytes))));
            _usedBytes = 0;
        }

        var key = _pages[^1].AsMemory(_usedBytes, draft.Key.Length);
        draft.WriteTo(_pages[^1].AsSpan(_usedBytes));
        _places.Add(new Place(_pages.Count - 1, (ushort)_usedBytes, (ushort)draft.Key.Length, isRemoval));
        _usedBytes += draft.Length;
        Bytes += draft.Length;
        return key;
    }

    private readonly record struct Place(int Page, ushort Offset, ushort KeyBytes, bool IsRemoval);
}
