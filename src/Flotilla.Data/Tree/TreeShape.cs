using Flotilla.Data.Pages;

namespace Flotilla.Data.Tree;

/// <summary>Checks a whole tree, and measures it: order, bounds, depth, fill, the header of each node, and that no page is lost.</summary>
internal sealed class TreeShape
{
    private readonly PageStore _pages;
    private readonly TreeLimits _limits;
    private readonly HashSet<PageId> _reached = [];

    /// <exception cref="InvalidOperationException">The tree is invalid.</exception>
    public TreeShape(PageStore pages, PageId root, TreeLimits limits)
    {
        _pages = pages;
        _limits = limits;
        if (root != PageId.None)
        {
            Check(root, level: 1, low: [], high: null);
        }

        Require(_reached.Count == pages.Count, $"it has {pages.Count} pages, but uses {_reached.Count}");
    }

    /// <summary>The number of levels, including the leaves.</summary>
    public int Depth { get; private set; }

    public int Leaves { get; private set; }

    /// <summary>The number of leaves below the minimum fill. Records of half a page or more can cause some.</summary>
    public int SmallLeaves { get; private set; }

    public long Records { get; private set; }

    /// <summary>The bytes of all keys and values.</summary>
    public long RecordBytes { get; private set; }

    /// <summary>The bytes of live cells and slots in all nodes.</summary>
    public long UsedBytes { get; private set; }

    /// <summary>The bytes of the pages of all nodes.</summary>
    public long PageBytes { get; private set; }

    public static void Require(bool holds, string otherwise)
    {
        if (!holds)
        {
            throw new InvalidOperationException($"Damaged tree: {otherwise}.");
        }
    }

    // Checks a subtree, whose keys must be at least `low` and below `high` (null for no upper bound). The root is at level 1.
    private void Check(PageId page, int level, ReadOnlySpan<byte> low, byte[]? high)
    {
        Require(_reached.Add(page), "a node has two parents");
        var node = new Node(_pages.Read(page));
        node.Validate();
        Require(node.Count >= node.LeastCount, "a node has too few cells");
        Require(node.UsedBytes <= _limits.NodeBytes || HasLargeCell(node), "a node is too full");
        Require(node.Key(0).SequenceCompareTo(low) >= 0, "a key is below its node's bounds");
        Require(high is null || node.Key(node.Count - 1).SequenceCompareTo(high) < 0, "a key is above its node's bounds");
        UsedBytes += node.UsedBytes;
        PageBytes += node.PageBytes;
        if (node.IsLeaf)
        {
            CheckLeaf(node, level);
            return;
        }

        Require(node.Key(0).SequenceEqual(low), "an inner node does not begin with its separator");
        for (var i = 0; i < node.Count; i++)
        {
            var childHigh = i == node.Count - 1 ? high : node.Key(i + 1).ToArray();
            Check(node.Child(i), level + 1, node.Key(i), childHigh);
        }
    }

    private void CheckLeaf(Node leaf, int level)
    {
        Require(Depth == 0 || Depth == level, "leaves are at different depths");
        Depth = level;
        Leaves++;
        var isRoot = level == 1;
        if (!isRoot && leaf.UsedBytes < _limits.MinNodeBytes)
        {
            SmallLeaves++;
        }

        Records += leaf.Count;
        for (var i = 0; i < leaf.Count; i++)
        {
            var cell = leaf.CellAt(i);
            if (cell.IsOutside)
            {
                Require(_reached.Add(cell.Page), "a value has two records");
            }

            RecordBytes += cell.Key.Length + cell.ValueIn(_pages).Length;
        }
    }

    private bool HasLargeCell(Node node)
    {
        for (var i = 0; i < node.Count; i++)
        {
            if (node.BytesOf(i, i + 1) > _limits.NodeBytes / 4)
            {
                return true;
            }
        }

        return false;
    }
}
