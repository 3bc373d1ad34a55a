namespace Flotilla.Redis.Collections;

/// <summary>
/// Keeps the pages of a <see cref="Collection"/>'s B+tree at a useful size after a change. It splits long pages, merges short ones with a
/// neighbour, and adds or removes levels at the top (the tree's root). A link is a parent's pointer to a child, with the totals of the
/// child's subtree. The <c>growth</c> parameters say where elements were added, which decides where a page is split.
/// </summary>
internal readonly struct Rebalancer(Collection collection)
{
    private const int MergeBelowBytes = Page.FullBytes / 4;

    /// <summary>A merged page keeps some free space, so that the next element does not split it again.</summary>
    private const int MaxMergedBytes = Page.FullBytes * 3 / 4;

    /// <summary>Walks from a changed page up to the top. Updates the totals in the links, and splits, merges or unlinks pages.</summary>
    /// <param name="path">The pages from the top down to the changed one, each with the cell that leads to the next.</param>
    /// <param name="addedCount">How many elements were added; negative if some were removed.</param>
    /// <param name="addedBytes">How many bytes of elements were added; negative if some were removed.</param>
    /// <param name="growth">Where the elements were added.</param>
    public void RepairPath(List<(Page Page, Cell Cell)> path, long addedCount, long addedBytes, GrowthSide growth)
    {
        var changesTotals = addedCount != 0 || addedBytes != 0;
        var hasShrunk = addedBytes < 0;
        for (var level = path.Count - 1; level > 0; level--)
        {
            var page = path[level].Page;
            var (parent, linkCell) = path[level - 1];
            var oldParentBytes = parent.Bytes.Length;
            if (changesTotals)
            {
                parent.Add(linkCell.ValueAt, addedCount, addedBytes);
            }

            if (page.Bytes.IsEmpty)
            {
                parent.Replace(linkCell.Start, linkCell.End, []);
            }
            else if (PageSplit.Find(page, growth) is not null)
            {
                parent.Replace(linkCell.Start, linkCell.End, Split(page, parent.KeyOf(linkCell), growth));
            }
            else if (hasShrunk && page.Bytes.Length < MergeBelowBytes)
            {
                MergeWithNeighbour(parent, linkCell);
            }

            hasShrunk = parent.Bytes.Length < oldParentBytes;
        }
    }

    /// <summary>Adds a level if the top page is too long, and removes levels while it has a single child. Returns the new top.</summary>
    public Page RepairTop(Page top, GrowthSide growth)
    {
        if (top.Bytes.IsEmpty)
        {
            return new Page(number: 0, height: 0, bytes: default);
        }

        // Every change rewrites the top page. So a long leaf must not be the top page, even if it has one element and cannot be split.
        var isTooLong = top.Height == 0 ? top.Bytes.Length > Page.FullBytes : PageSplit.Find(top, growth) is not null;
        if (isTooLong)
        {
            var formerTop = collection.NewPage(top.Height, top.Bytes);
            top = new Page(number: 0, top.Height + 1, Split(formerTop, key: [], growth));
        }

        while (top.Height > 0)
        {
            var firstLink = Cell.At(top.Bytes.Span, 0);
            var hasSingleChild = firstLink.End == top.Bytes.Length;
            if (!hasSingleChild || (top.Height == 1 && collection.Bytes > Page.FullBytes))
            {
                break; // The child has siblings, or is a long leaf.
            }

            var child = collection.Child(top, firstLink);
            top = new Page(number: 0, child.Height, child.Bytes);
            child.Clear();
        }

        return top;
    }

    /// <summary>Splits a page as often as needed. Returns the encoded links to the resulting pages; the first has the given key.</summary>
    private byte[] Split(Page page, ReadOnlySpan<byte> key, GrowthSide growth)
    {
        if (PageSplit.Find(page, growth) is not var (lastOfLeft, firstOfRight))
        {
            return Cell.Encode(key, page.ToLink());
        }

        // Between two leaves, the separator is the shortest prefix of the right key that is greater than the left key.
        var separator = page.KeyOf(firstOfRight);
        if (page.Height == 0 && !separator.IsEmpty)
        {
            var commonBytes = separator.CommonPrefixLength(page.KeyOf(lastOfLeft));
            separator = separator[..(commonBytes + 1)];
        }

        var right = collection.NewPage(page.Height, page.Bytes[firstOfRight.Start..]);
        page.Replace(firstOfRight.Start, page.Bytes.Length, []);
        return [.. Split(page, key, growth), .. Split(right, separator, growth)];
    }

    private void MergeWithNeighbour(Page parent, Cell linkCell)
    {
        var links = parent.Cells();
        var at = links.IndexOf(linkCell);
        var isMergedWithLeft = at > 0 && TryMerge(parent, links[at - 1], linkCell);
        if (!isMergedWithLeft && at + 1 < links.Count)
        {
            _ = TryMerge(parent, linkCell, links[at + 1]);
        }
    }

    /// <summary>Moves all cells of a page into its left neighbour. False if they do not fit.</summary>
    private bool TryMerge(Page parent, Cell leftLink, Cell rightLink)
    {
        // The links have the sizes of leaves, so leaves that are too long need not be read.
        var areLeaves = parent.Height == 1;
        if (areLeaves && parent.LinkOf(leftLink).Bytes + parent.LinkOf(rightLink).Bytes > MaxMergedBytes)
        {
            return false;
        }

        var left = collection.Child(parent, leftLink);
        var right = collection.Child(parent, rightLink);

        // The first link of an inner page has no valid key. In the middle of the merged page it needs one, and takes the parent's.
        var firstOfRight = Cell.At(right.Bytes.Span, 0);
        ReadOnlySpan<byte> moved = right.Height == 0
            ? right.Bytes.Span
            : [.. Cell.Encode(parent.KeyOf(rightLink), right.LinkOf(firstOfRight)), .. right.Bytes.Span[firstOfRight.End..]];
        if (left.Bytes.Length + moved.Length > MaxMergedBytes)
        {
            return false;
        }

        left.Replace(left.Bytes.Length, left.Bytes.Length, moved);
        right.Clear();
        parent.Replace(leftLink.Start, rightLink.End, Cell.Encode(parent.KeyOf(leftLink), left.ToLink()));
        return true;
    }
}
