using Flotilla.Data.Pages;

namespace Flotilla.Data.Tree;

/// <summary>Reads a live tree or a snapshot.</summary>
/// <param name="pages">The tree's pages.</param>
/// <param name="root">The tree's root; none if the tree is empty.</param>
internal readonly struct TreeReader(PageStore pages, PageId root)
{
    public bool TryGet(ReadOnlySpan<byte> key, out Record record)
    {
        if (!TryFind(key, out var page, out var leaf, out var index))
        {
            record = default;
            return false;
        }

        record = RecordAt(page, leaf, index);
        return true;
    }

    /// <summary>The record at an index of a leaf.</summary>
    public Record RecordAt(PageId page, Node leaf, int index)
    {
        var cell = leaf.CellAt(index);
        var bytes = pages.Lend(page)[leaf.OffsetOf(index)..];
        var value = cell.IsOutside ? pages.Lend(cell.Page) : bytes[cell.ValueStart..cell.Length];
        return new Record(bytes[..cell.Key.Length], value, cell.Version, cell.ExpiresAtMs);
    }

    /// <summary>Finds the leaf with a key, and the key's index there.</summary>
    public bool TryFind(scoped ReadOnlySpan<byte> key, out PageId page, out Node leaf, out int index)
    {
        page = root;
        if (root == PageId.None)
        {
            leaf = default;
            index = 0;
            return false;
        }

        var node = new Node(pages.Read(page));
        while (!node.IsLeaf)
        {
            page = node.Child(node.ChildIndexOf(key));
            node = new Node(pages.Read(page));
        }

        leaf = node;
        index = leaf.IndexOf(key, out var found);
        return found;
    }

    /// <summary>Visits keys that start with <paramref name="prefix"/>, from <paramref name="from"/> (inclusive) on.</summary>
    public void Visit<TVisitor>(ReadOnlySpan<byte> prefix, ReadOnlySpan<byte> from, ref TVisitor visitor)
        where TVisitor : struct, IRecordVisitor
    {
        if (root != PageId.None)
        {
            // No key from here on is below the prefix, so the keys with the prefix come first.
            Walk(root, prefix, from.SequenceCompareTo(prefix) < 0 ? prefix : from, ref visitor);
        }
    }

    /// <summary>
    /// Visits a subtree from <c>start</c> on. An empty <c>start</c> means the whole subtree. Returns false to end the walk.
    /// </summary>
    private bool Walk<TVisitor>(PageId page, ReadOnlySpan<byte> prefix, ReadOnlySpan<byte> start, ref TVisitor visitor)
        where TVisitor : struct, IRecordVisitor
    {
        var node = new Node(pages.Read(page));
        if (node.IsLeaf)
        {
            return VisitLeaf(node, prefix, start.IsEmpty ? 0 : node.IndexOf(start, out _), ref visitor);
        }

        var first = start.IsEmpty ? 0 : node.ChildIndexOf(start);
        for (var i = first; i < node.Count; i++)
        {
            if (!Walk(node.Child(i), prefix, i == first ? start : [], ref visitor))
            {
                return false;
            }
        }

        return true;
    }

    private bool VisitLeaf<TVisitor>(Node leaf, ReadOnlySpan<byte> prefix, int first, ref TVisitor visitor)
        where TVisitor : struct, IRecordVisitor
    {
        // If the last key has the prefix, all visited ones have it. So the prefix costs nothing per record.
        var allHavePrefix = leaf.Key(leaf.Count - 1).StartsWith(prefix);
        for (var i = first; i < leaf.Count; i++)
        {
            var cell = leaf.CellAt(i);
            if (!allHavePrefix && !cell.Key.StartsWith(prefix))
            {
                return false;
            }

            if (!visitor.Visit(cell.Key, cell.ValueIn(pages), cell.Version, cell.ExpiresAtMs))
            {
                return false;
            }
        }

        return true;
    }
}
