using Flotilla.Primitives;

namespace Flotilla.Redis.Collections;

/// <content>Changes elements, and splits and merges pages.</content>
internal sealed partial class Collection
{
    private const int LeastLinksToSplit = 4;

    private bool _isChanged;

    /// <summary>Where a collection grows. At an end, a split leaves the old elements together, so the pages of a queue are full.</summary>
    private enum Growth
    {
        Within,
        AtStart,
        AtEnd,
    }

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
                Change(end.End, end.End, cells.Written.Span, count, Growth.AtEnd);
                cells.Clear();
                count = 0;
            }
        }
    }

    /// <summary>Removes the elements from one index up to, but without, another. Only the pages at both ends are read.</summary>
    public void RemoveRange(long from, long to)
    {
        from = Math.Max(0, from);
        for (var kept = Count - (Math.Clamp(to, 0, Count) - from); Count > kept && from < Count;)
        {
            var (page, cell) = Seek(from, dropped: Count - kept > 1 ? Count - kept : 0);
            if (page.Height > 0)
            {
                var link = page.LinkOf(cell);
                (_garbage ??= new Garbage()).Add(page.Height - 1, link);
                page.Replace(cell.Start, cell.End, []);
                Repair(-link.Count, -link.Bytes, Growth.Within);
                continue;
            }

            var (end, count) = (cell.End, 1);
            for (; count < Count - kept && end < page.Bytes.Length; count++)
            {
                end = Cell.At(page.Bytes.Span, end).End;
            }

            Change(cell.Start, end, [], -count);
        }
    }

    // The two cells between which a page must be split; null if it needs no split. A long element gets a leaf of its own.
    private static (Cell Left, Cell Right)? FindSplitPoint(Page page, Growth growth)
    {
        var length = page.Bytes.Length;
        if (length <= Page.FullBytes || (page.Cells() is var cells && cells.Count < (page.Height == 0 ? 2 : LeastLinksToSplit)))
        {
            return null;
        }

        var at = page.Height > 0 ? cells.Count / 2 : growth switch
        {
            Growth.AtStart => cells.TakeWhile(cell => length - cell.Start > Page.FullBytes).Count(),
            Growth.AtEnd => cells.FindIndex(static cell => cell.End > Page.FullBytes),
            _ => cells.FindIndex(cell => cell.End > length / 2),
        };
        at = Math.Clamp(at, 1, cells.Count - 1);
        return (cells[at - 1], cells[at]);
    }

    private Growth GrowthAt(long index) => index == Count ? Growth.AtEnd : index == 0 ? Growth.AtStart : Growth.Within;

    // Replaces cells in the leaf of the last search.
    private void Change(int start, int end, ReadOnlySpan<byte> cells, int count, Growth growth = Growth.Within)
    {
        var leaf = _path[^1].Page;
        call.Spend(leaf.Bytes.Length / Page.FullBytes * StepsOfSearch);
        call.SpendWritten(cells.Length);
        leaf.Replace(start, end, cells);
        Repair(count, cells.Length - (end - start), growth);
    }

    // Rebalances after the last search's lowest page has changed: walks up, updates the counts in the links, and splits or merges pages.
    private void Repair(long count, long bytes, Growth growth)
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
            else if (FindSplitPoint(page, growth) is not null)
            {
                parent.Replace(cell.Start, cell.End, Split(page, parent.KeyOf(cell), growth));
            }
            else if (hasShrunk && page.Bytes.Length < Page.FullBytes / 4)
            {
                var cells = parent.Cells();
                var at = cells.IndexOf(cell);
                _ = (at > 0 && TryMerge(parent, cells[at - 1], cell)) || (at + 1 < cells.Count && TryMerge(parent, cell, cells[at + 1]));
            }

            hasShrunk = parent.Bytes.Length < before;
        }

        RepairTop(growth);
    }

    private void RepairTop(Growth growth)
    {
        if (_top.Bytes.IsEmpty)
        {
            _top = new Page(0, 0, default);
        }
        else if (_top.Height == 0 ? _top.Bytes.Length > Page.FullBytes : FindSplitPoint(_top, growth) is not null)
        {
            _top = new Page(0, _top.Height + 1, Split(NewPage(_top.Height, _top.Bytes), [], growth));
        }

        while (_top.Height > 0 && Cell.At(_top.Bytes.Span, 0) is var only && only.End == _top.Bytes.Length
            && (_top.Height > 1 || Bytes <= Page.FullBytes))
        {
            var child = Child(_top, only);
            _top = new Page(0, child.Height, child.Bytes);
            child.Clear();
        }
    }

    // Splits a page as often as needed, and returns the parent's cells for the new pages. Leaves get the shortest separator key.
    private byte[] Split(Page page, ReadOnlySpan<byte> key, Growth growth)
    {
        if (FindSplitPoint(page, growth) is not var (last, first))
        {
            return Cell.Encode(key, page.ToLink());
        }

        var between = page.KeyOf(first);
        between = page.Height > 0 || between.IsEmpty ? between : between[..(between.CommonPrefixLength(page.KeyOf(last)) + 1)];
        var right = NewPage(page.Height, page.Bytes[first.Start..]);
        page.Replace(first.Start, page.Bytes.Length, []);
        return [.. Split(page, key, growth), .. Split(right, between, growth)];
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
