using Flotilla.Data.Pages;
using Flotilla.Data.Tree;

namespace Flotilla.Data.Cache;

/// <summary>
/// An append-only list of puts and removals that wait for a checkpoint. Changes outlive many garbage collections, so they are packed into
/// large byte arrays (pages) in the encoding of <see cref="Cell"/>, instead of being objects. Long values are kept by reference. Once
/// nothing more is added, any thread may read the list.
/// </summary>
internal sealed class ChangeList
{
    private const int PageBytes = 64 << 10;
    private const int BytesBesideBuffer = 128; // The header of its array, and its entries in RewrittenRecords.

    private readonly List<byte[]> _pages = [[]]; // The first page is empty, so that a list without changes allocates nothing for them.
    private readonly List<Location> _locations = []; // Where the cell of each change lies, in the order of the changes.

    /// <summary>
    /// The values that are kept by reference. A cell refers to such a value by its index here, which it stores in its field for a
    /// <see cref="PageId"/>. Index 0 is unused, because <see cref="PageId.None"/> means that the value is in the cell itself.
    /// </summary>
    private readonly List<ReadOnlyMemory<byte>> _keptValues = [default];

    private int _openPage; // the page that takes the next cells
    private int _usedBytes; // bytes used in the open page

    public int Count => _locations.Count;

    /// <summary>The memory of all cells and values.</summary>
    public long Bytes { get; private set; }

    public Change this[int index]
    {
        get
        {
            var location = _locations[index];
            var bytes = _pages[location.Page].AsMemory(location.Offset);
            var cell = new Cell(bytes.Span, location.KeyBytes);
            var value = cell.IsOutside ? _keptValues[cell.Page.Number] : bytes[cell.ValueStart..cell.Length];
            return new Change(new Record(bytes[..location.KeyBytes], value, cell.Version, cell.ExpiresAtMs), location.IsRemoval);
        }
    }

    public ReadOnlySpan<byte> KeyAt(int index)
    {
        var location = _locations[index];
        return _pages[location.Page].AsSpan(location.Offset, location.KeyBytes);
    }

    /// <summary>Keeps an immutable value. Returns the number by which a cell names it.</summary>
    public PageId Keep(ReadOnlyMemory<byte> value)
    {
        _keptValues.Add(value);
        Bytes += value.Length;
        return new PageId(_keptValues.Count - 1);
    }

    /// <summary>Releases a kept value. A later change must have replaced the value, so that nobody reads it.</summary>
    public void Drop(PageId value)
    {
        Bytes -= _keptValues[value.Number].Length;
        _keptValues[value.Number] = default;
    }

    /// <summary>Adds a change, and returns its copy of the key.</summary>
    public ReadOnlyMemory<byte> Add(in Cell.Draft draft, bool isRemoval)
    {
        if (draft.Length > _pages[_openPage].Length - _usedBytes)
        {
            var doubledBytes = Math.Min(2 * _pages[_openPage].Length, PageBytes);
            _pages.Add(GC.AllocateUninitializedArray<byte>(Math.Max(draft.Length, doubledBytes)));
            _openPage = _pages.Count - 1;
            _usedBytes = 0;
        }

        var key = _pages[_openPage].AsMemory(_usedBytes, draft.Key.Length);
        draft.WriteTo(_pages[_openPage].AsSpan(_usedBytes));
        _locations.Add(new Location(_openPage, (ushort)_usedBytes, (ushort)draft.Key.Length, isRemoval));
        _usedBytes += draft.Length;
        Bytes += draft.Length;
        return key;
    }

    /// <summary>Adds a put in a page of its own, with spare capacity. A later put of the same key may overwrite that page.</summary>
    public byte[] AddInBuffer(in Cell.Draft draft, int spareBytes)
    {
        var page = GC.AllocateUninitializedArray<byte>(draft.Length + spareBytes);
        draft.WriteTo(page);
        _locations.Add(new Location(_pages.Count, Offset: 0, (ushort)draft.Key.Length, IsRemoval: false));
        _pages.Add(page);
        Bytes += page.Length + BytesBesideBuffer;
        return page;
    }

    private readonly record struct Location(int Page, ushort Offset, ushort KeyBytes, bool IsRemoval);
}
