using Flotilla.Primitives;

namespace Flotilla.Redis.Collections;

/// <content>Changes elements, and splits and merges pages.</content>
internal sealed partial class Collection
{
    private bool _isChanged;

    /// <summary>Adds or changes the element of a key. True if it was added.</summary>
    public bool Set(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value)
    {
        var (_, cell) = Seek(key, out var rank);
        var isNew = cell.End == cell.Start;
        Change(cell.Start, cell.End, Cell.Encode(key, value), isNew ? 1 : 0, GrowthAt(rank));
        return isNew;
    }

    /// <summary>Adds the element of a key. False if there is one, which then stays as it is.</summary>
    public bool Add(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value)
    {
        var (_, cell) = Seek(key, out var rank);
        if (cell.End == cell.Start)
        {
            Change(cell.Start, cell.End, Cell.Encode(key, value), 1, GrowthAt(rank));
        }

        return cell.End == cell.Start;
    }

    /// <summary>Removes the element of a key. False if there is none.</summary>
    public bool Remove(ReadOnlySpan<byte> key)
    {
        var (_, cell) = Seek(key, out _);
        if (cell.End > cell.Start)
        {
            Change(cell.Start, cell.End, [], -1);
        }

        return cell.End > cell.Start;
    }

    /// <summary>Adds an element at an index up to <see cref="Count"/>. Only at the end may it have a key, above all others.</summary>
    public void Insert(long index, ReadOnlySpan<byte> value, ReadOnlySpan<byte> key = default)
    {
        var (_, cell) = Seek(index);
        Change(cell.Start, cell.Start, Cell.Encode(key, value), 1, GrowthAt(index));
    }

    /// <summary>Changes the value at an index below <see cref="Count"/>.</summary>
    public void SetAt(long index, ReadOnlySpan<byte> value)
    {
        var (leaf, cell) = Seek(index);
        Change(cell.Start, cell.End, Cell.Encode(leaf.KeyOf(cell), value), 0);
    }

    /// <summary>Adds many elements at the end, far quicker than one by one. Their keys rise above all others, or are empty.</summary>
    public void Append(IEnumerable<Element> elements)
    {
        var (cells, count) = (new EncodedWriter(), 0);
        foreach (var (key, value) in elements)
        {
            call.Spend(1);
            var cell = Cell.Encode(key.Span, value.Span);
            if (cells.Length + cell.Length > Page.FullBytes)
            {
                AppendCells();
            }

            cells.Append(cell);
            count++;
        }

        AppendCells();

        void AppendCells()
        {
            if (count > 0)
            {
                var (_, end) = Seek(Count);
                Change(end.End, end.End, cells.Written.Span, count, GrowthSide.AtEnd);
                cells.Clear();
                count = 0;
            }
        }
    }

    /// <summary>Removes the elements from one index up to, but without, another. Only the pages at both ends are read.</summary>
    public void RemoveRange(long from, long to)
    {
        from = Math.Max(0, from);
        for (var finalCount = Count - (Math.Clamp(to, 0, Count) - from); Count > finalCount && from < Count;)
        {
            var (page, cell) = Seek(from, dropped: Count - finalCount > 1 ? Count - finalCount : 0);
            if (page.Height > 0) // The search has stopped at a link whose whole subtree is in the range. That subtree becomes garbage.
            {
                var link = page.LinkOf(cell);
                (_garbage ??= new Garbage()).Add(page.Height - 1, link);
                page.Replace(cell.Start, cell.End, []);
                Repair(-link.Count, -link.Bytes, GrowthSide.Within);
                continue;
            }

            // The search has reached a leaf. Remove its elements up to the end of the range or of the leaf.
            var (end, count) = (cell.End, 1);
            for (; count < Count - finalCount && end < page.Bytes.Length; count++)
            {
                end = Cell.At(page.Bytes.Span, end).End;
            }

            Change(cell.Start, end, [], -count);
        }
    }

    private GrowthSide GrowthAt(long index) => index == Count ? GrowthSide.AtEnd : index == 0 ? GrowthSide.AtStart : GrowthSide.Within;

    // Replaces cells in the leaf of the last search.
    private void Change(int start, int end, ReadOnlySpan<byte> cells, int count, GrowthSide growth = GrowthSide.Within)
    {
        var leaf = _path[^1].Page;
        call.Spend(leaf.Bytes.Length / Page.FullBytes * StepsOfSearch);
        call.SpendWritten(cells.Length);
        leaf.Replace(start, end, cells);
        Repair(count, cells.Length - (end - start), growth);
    }

    // Rebalances after the last search's lowest page has changed: walks up, updates the counts in the links, and splits or merges pages.
    private void Repair(long count, long bytes, GrowthSide growth)
    {
        (Count, Bytes, _isChanged) = (Count + count, Bytes + bytes, true);
        var hasShrunk = bytes < 0;
        for (var level = _path.Count - 1; level > 0; level--)
        {
            var (page, (parent, cell)) = (_path[level].Page, _path[level - 1]);
            var before = parent.Bytes.Length;
            parent.Add(cell, count, bytes);
            if (page.Bytes.IsEmpty)
            {
                parent.Replace(cell.Start, cell.End, []);
            }
            else if (PageSplit.Find(page, growth) is not null)
            {
                parent.Replace(cell.Start, cell.End, Split(page, parent.KeyOf(cell), growth));
            }
            else if (hasShrunk && page.Bytes.Length < Page.FullBytes / 4)
            {
                var cells = parent.Cells();
                var at = cells.IndexOf(cell);
                var isMergedWithLeft = at > 0 && TryMerge(parent, cells[at - 1], cell);
                if (!isMergedWithLeft && at + 1 < cells.Count)
                {
                    _ = TryMerge(parent, cell, cells[at + 1]);
                }
            }

            hasShrunk = parent.Bytes.Length < before;
        }

        RepairTop(growth);
    }

    // Adds a level to the tree if the top page is too long, and removes levels while the top page has a single child.
    private void RepairTop(GrowthSide growth)
    {
        if (_top.Bytes.IsEmpty)
        {
            _top = new Page(0, 0, default);
        }
        else if (_top.Height == 0 ? _top.Bytes.Length > Page.FullBytes : PageSplit.Find(_top, growth) is not null)
        {
            _top = new Page(0, _top.Height + 1, Split(NewPage(_top.Height, _top.Bytes), [], growth));
        }

        // A single leaf becomes the top page only if it is short, because the top page is rewritten by every change.
        while (_top.Height > 0 && Cell.At(_top.Bytes.Span, 0) is var only && only.End == _top.Bytes.Length
            && (_top.Height > 1 || Bytes <= Page.FullBytes))
        {
            var child = Child(_top, only);
            _top = new Page(0, child.Height, child.Bytes);
            child.Clear();
        }
    }

    // Splits a page as often as needed, and returns the parent's cells for the new pages. Leaves get the shortest separator key.
    private byte[] Split(Page page, ReadOnlySpan<byte> key, GrowthSide growth)
    {
        if (PageSplit.Find(page, growth) is not var (last, first))
        {
            return Cell.Encode(key, page.ToLink());
        }

        var separator = page.KeyOf(first);
        if (page.Height == 0 && !separator.IsEmpty)
        {
            separator = separator[..(separator.CommonPrefixLength(page.KeyOf(last)) + 1)];
        }

        var right = NewPage(page.Height, page.Bytes[first.Start..]);
        page.Replace(first.Start, page.Bytes.Length, []);
        return [.. Split(page, key, growth), .. Split(right, separator, growth)];
    }

    // The merged page keeps some free space, so that the next element does not split it again.
    private bool TryMerge(Page parent, Cell first, Cell second)
    {
        const int mostBytes = Page.FullBytes * 3 / 4;
        if (parent.Height == 1 && parent.LinkOf(first).Bytes + parent.LinkOf(second).Bytes > mostBytes)
        {
            return false;
        }

        var (left, right) = (Child(parent, first), Child(parent, second));

        // The first link of an inner page has no valid key. In the middle of the merged page it needs one, and takes the parent's.
        var head = Cell.At(right.Bytes.Span, 0);
        ReadOnlySpan<byte> moved = right.Height == 0 ? right.Bytes.Span
            : [.. Cell.Encode(parent.KeyOf(second), right.LinkOf(head)), .. right.Bytes.Span[head.End..]];
        if (left.Bytes.Length + moved.Length > mostBytes)
        {
            return false;
        }

        left.Replace(left.Bytes.Length, left.Bytes.Length, moved);
        right.Clear();
        parent.Replace(first.Start, second.End, Cell.Encode(parent.KeyOf(first), left.ToLink()));
        return true;
    }
}
