using Flotilla.Primitives;

namespace Flotilla.Redis.Collections;

/// <content>
/// Changes the elements of the B+tree. Each change begins with <c>Seek</c>, which records its path through the tree, and finds a cell: the
/// bytes of one element in a leaf, or the gap where an element belongs. The change then replaces these bytes, and repairs the path.
/// </content>
internal sealed partial class Collection
{
    private bool _isChanged;

    /// <summary>Adds or changes the element of a key. True if it was added.</summary>
    public bool Set(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value)
    {
        var (_, cell) = Seek(key, out var rank);
        ChangeLeaf(cell.Start, cell.End, EncodeCell(key, value), addedCount: cell.IsGap ? 1 : 0, GrowthAt(rank));
        return cell.IsGap;
    }

    /// <summary>Adds the element of a key. False if there is one, which then stays as it is.</summary>
    public bool Add(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value)
    {
        var (_, cell) = Seek(key, out var rank);
        if (cell.IsGap)
        {
            ChangeLeaf(cell.Start, cell.End, EncodeCell(key, value), addedCount: 1, GrowthAt(rank));
        }

        return cell.IsGap;
    }

    /// <summary>Removes the element of a key. False if there is none.</summary>
    public bool Remove(ReadOnlySpan<byte> key)
    {
        var (_, cell) = Seek(key, out _);
        if (!cell.IsGap)
        {
            ChangeLeaf(cell.Start, cell.End, [], addedCount: -1);
        }

        return !cell.IsGap;
    }

    /// <summary>Inserts at an index up to <see cref="Count"/>. A key is allowed only at the end, and must be the greatest.</summary>
    public void Insert(long index, ReadOnlySpan<byte> value, ReadOnlySpan<byte> key = default)
    {
        var (_, cell) = Seek(index);
        ChangeLeaf(cell.Start, cell.Start, EncodeCell(key, value), addedCount: 1, GrowthAt(index));
    }

    /// <summary>Changes the value at an index below <see cref="Count"/>.</summary>
    public void SetAt(long index, ReadOnlySpan<byte> value)
    {
        var (leaf, cell) = Seek(index);
        ChangeLeaf(cell.Start, cell.End, EncodeCell(leaf.KeyOf(cell), value), addedCount: 0);
    }

    /// <summary>Appends elements a page at a time. Their keys must be empty, or ascending and greater than all existing keys.</summary>
    public void Append(IEnumerable<Element> elements)
    {
        var cells = new EncodedWriter();
        var count = 0;
        foreach (var (key, value) in elements)
        {
            call.Spend(1);
            var cell = Cell.Encode(key.Span, value.Span);
            if (cells.Length + cell.Length > Page.FullBytes)
            {
                FlushCells();
            }

            cells.Append(cell);
            count++;
        }

        FlushCells();

        void FlushCells()
        {
            if (count > 0)
            {
                var (_, gapAtEnd) = Seek(Count);
                ChangeLeaf(gapAtEnd.End, gapAtEnd.End, cells.Written.Span, count, GrowthSide.AtEnd);
                cells.Clear();
                count = 0;
            }
        }
    }

    /// <summary>Removes the elements from one index up to, but without, another. Only the pages at both ends are read.</summary>
    public void RemoveRange(long from, long to)
    {
        from = Math.Max(0, from);
        var finalCount = Count - (Math.Clamp(to, 0, Count) - from);

        // Each round removes a subtree, or a part of a leaf. The following elements then move up to the index `from`.
        while (Count > finalCount && from < Count)
        {
            // A single element is always removed from its leaf, and never as a subtree.
            var remaining = Count - finalCount;
            var (page, cell) = Seek(from, countToRemove: remaining > 1 ? remaining : 0);
            if (page.Height > 0)
            {
                DropSubtree(page, cell);
            }
            else
            {
                RemoveFromLeaf(page, cell, remaining);
            }
        }
    }

    /// <summary>Unlinks a subtree without reading it. Its pages become garbage, and are removed later.</summary>
    private void DropSubtree(Page parent, Cell linkCell)
    {
        var link = parent.LinkOf(linkCell);
        _garbage ??= new Garbage();
        _garbage.Add(parent.Height - 1, link);
        parent.Replace(linkCell.Start, linkCell.End, []);
        Repair(-link.Count, -link.Bytes, GrowthSide.Within);
    }

    /// <summary>Removes consecutive elements, until the count or the end of the leaf is reached.</summary>
    private void RemoveFromLeaf(Page leaf, Cell first, long maxCount)
    {
        var end = first.End;
        var count = 1;
        while (count < maxCount && end < leaf.Bytes.Length)
        {
            end = Cell.At(leaf.Bytes.Span, end).End;
            count++;
        }

        ChangeLeaf(first.Start, end, [], addedCount: -count);
    }

    private Span<byte> EncodeCell(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value)
    {
        var cell = call.Allocate(Cell.SizeOf(key, value)).Span;
        Cell.Write(cell, key, value);
        return cell;
    }

    private GrowthSide GrowthAt(long index)
    {
        if (index == Count)
        {
            return GrowthSide.AtEnd;
        }

        return index == 0 ? GrowthSide.AtStart : GrowthSide.Within;
    }

    /// <summary>Replaces the bytes between two offsets in the leaf of the last search with encoded cells.</summary>
    private void ChangeLeaf(int start, int end, ReadOnlySpan<byte> cells, int addedCount, GrowthSide growth = GrowthSide.Within)
    {
        var leaf = _path[^1].Page;
        call.Spend(leaf.Bytes.Length / Page.FullBytes * StepsOfSearch); // The leaf may be copied, so a long one costs extra.
        call.SpendWritten(cells.Length);
        call.NoteEdit(leaf.Number, start, cells);
        leaf.Edit(start, end, cells);
        Repair(addedCount, addedBytes: cells.Length - (end - start), growth);
    }

    /// <summary>Updates the totals and rebalances the tree, after the lowest page of the last search has changed.</summary>
    private void Repair(long addedCount, long addedBytes, GrowthSide growth)
    {
        Count += addedCount;
        Bytes += addedBytes;
        _isChanged = true;

        var rebalancer = new Rebalancer(this);
        rebalancer.RepairPath(_path, addedCount, addedBytes, growth);
        _top = rebalancer.RepairTop(_top, growth);
    }
}
