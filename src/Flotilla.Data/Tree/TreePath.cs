using Flotilla.Data.Pages;

namespace Flotilla.Data.Tree;

/// <summary>
/// The path from a tree's root to the leaf that is being changed, and the structural changes along it. Leaves and inner nodes follow the
/// same rules: one that is too full is split, and one that is too empty is merged with a neighbour. The root is at level 0.
/// </summary>
internal sealed class TreePath(PageStore pages, TreeLimits limits)
{
    private readonly List<Step> _steps = [];

    /// <summary>The root; none if the tree is empty.</summary>
    public PageId Root { get; set; }

    /// <summary>The leaf at the end of the path.</summary>
    public PageId Leaf => _steps[^1].Page;

    /// <summary>Goes to the leaf in which a key belongs. An empty tree gets a leaf.</summary>
    public Node Descend(scoped ReadOnlySpan<byte> key)
    {
        if (Root == PageId.None)
        {
            Root = NewNode(isLeaf: true, limits.GrowthBytes);
        }

        _steps.Clear();
        _steps.Add(new Step(Root, 0));
        var node = Read(Root);
        while (!node.IsLeaf)
        {
            var index = node.ChildIndexOf(key);
            var child = node.Child(index);
            _steps.Add(new Step(child, index));
            node = Read(child);
        }

        return node;
    }

    /// <summary>The lowest key that belongs in a later leaf; null for the last leaf.</summary>
    public byte[]? EndOfLeaf()
    {
        for (var level = _steps.Count - 1; level > 0; level--)
        {
            var parent = Read(_steps[level - 1].Page);
            var next = _steps[level].IndexInParent + 1;
            if (next < parent.Count)
            {
                return parent.Key(next).ToArray();
            }
        }

        return null;
    }

    /// <summary>Inserts a cell into the leaf, which may be too full until <see cref="Rebalance"/>.</summary>
    public void Insert(int index, in Cell.Draft draft) => Insert(_steps.Count - 1, index, draft);

    /// <summary>Restores the limits after a change of the leaf. The path is not valid afterwards.</summary>
    public void Rebalance()
    {
        for (var level = _steps.Count - 1; level > 0; level--)
        {
            var node = Read(_steps[level].Page);
            // A split or a merge changes the parent, so the loop then continues one level up. A merged node may need a split too.
            var isTooEmpty = node.Count < node.LeastCount || node.UsedBytes < limits.MinNodeBytes;
            if (isTooEmpty)
            {
                MergeWithNeighbour(level);
                node = Read(_steps[level].Page);
            }

            if (IsTooFull(node))
            {
                Split(level);
            }
            else if (!isTooEmpty)
            {
                Shrink(level, node);
                return; // The parent has kept its size.
            }
        }

        RebalanceRoot();
    }

    // How many cells stay in the left half. The cell in the middle goes to the side that makes the halves more equal.
    private static int MiddleOf(Node node)
    {
        var count = node.LeastCount;
        var leftBytes = node.BytesOf(0, count);
        for (; count < node.Count - node.LeastCount; count++)
        {
            var cellBytes = node.BytesOf(count, count + 1);
            var isMostlyInRightHalf = (2 * leftBytes) + cellBytes > node.UsedBytes;
            if (isMostlyInRightHalf)
            {
                break;
            }

            leftBytes += cellBytes;
        }

        return count;
    }

    private bool IsTooFull(Node node) => node.UsedBytes > limits.NodeBytes && node.Count >= 2 * node.LeastCount;

    private void RebalanceRoot()
    {
        var oldRoot = Root;
        var node = Read(oldRoot);
        if (IsTooFull(node))
        {
            Root = NewNode(isLeaf: false, limits.GrowthBytes);
            _steps.Insert(0, new Step(Root, 0));
            Insert(level: 0, index: 0, Cell.Draft.OfChild([], oldRoot));
            Split(level: 1);
        }
        else if (node.Count < node.LeastCount)
        {
            Root = node.IsLeaf ? PageId.None : node.Child(0);
            pages.Free(oldRoot);
        }
        else
        {
            Shrink(level: 0, node);
        }
    }

    private void Split(int level)
    {
        var (page, index) = _steps[level];
        var node = Read(page);
        var middle = MiddleOf(node);
        var leftBytes = node.BytesOf(0, middle);
        var left = NewNode(node.IsLeaf, leftBytes);
        var right = NewNode(node.IsLeaf, node.UsedBytes - leftBytes);
        Edit(left).Append(node, 0, middle);
        Edit(right).Append(node, middle, node.Count);

        // The keys of an inner node are separators already.
        var separator = node.IsLeaf ? KeyOrder.Separator(node.Key(middle - 1), node.Key(middle)) : node.Key(middle);
        Insert(level - 1, index + 1, Cell.Draft.OfChild(separator, right));
        Replace(level, left);
    }

    // Merges a node with its left neighbour, or with its right neighbour if it is the first child. The merged node replaces it in the path.
    // If the merged node is too full, the caller splits it into two even halves.
    private void MergeWithNeighbour(int level)
    {
        var parent = Edit(_steps[level - 1].Page);
        var leftIndex = Math.Max(0, _steps[level].IndexInParent - 1);
        var left = Read(parent.Child(leftIndex));
        var right = Read(parent.Child(leftIndex + 1));
        var merged = NewNode(left.IsLeaf, left.UsedBytes + right.UsedBytes);
        Edit(merged).CopyFrom(left);
        Edit(merged).Append(right, 0, right.Count);

        pages.Free(parent.Child(leftIndex + 1));
        parent.RemoveAt(leftIndex + 1);
        _steps[level] = new Step(parent.Child(leftIndex), leftIndex);
        Replace(level, merged);
    }

    private void Insert(int level, int index, in Cell.Draft draft)
    {
        var node = Read(_steps[level].Page);
        var bytes = draft.Length + Slot.Bytes;
        if (node.FreeBytes < bytes)
        {
            Resize(level, node, bytes + limits.GrowthBytes);
        }

        Edit(_steps[level].Page).Insert(index, draft);
    }

    private void Shrink(int level, Node node)
    {
        if (node.PageBytes > pages.RoundUp(Node.HeaderBytes + node.UsedBytes + limits.MaxSpareBytes))
        {
            Resize(level, node, freeBytes: 0);
        }
    }

    private void Resize(int level, Node node, int freeBytes)
    {
        var resized = NewNode(node.IsLeaf, node.UsedBytes + freeBytes);
        Edit(resized).CopyFrom(node);
        Replace(level, resized);
    }

    // Frees the node at a level, and puts another one in its place.
    private void Replace(int level, PageId page)
    {
        var step = _steps[level];
        pages.Free(step.Page);
        _steps[level] = step with { Page = page };
        if (level == 0)
        {
            Root = page;
        }
        else
        {
            Edit(_steps[level - 1].Page).CellAt(step.IndexInParent).PointTo(page);
        }
    }

    private PageId NewNode(bool isLeaf, int freeBytes)
    {
        var page = pages.Allocate(pages.RoundUp(Node.HeaderBytes + freeBytes));
        Node.Format(pages.Edit(page), isLeaf);
        return page;
    }

    private Node Read(PageId page) => new(pages.Read(page));

    private Node Edit(PageId page) => new(pages.Edit(page));

    private readonly record struct Step(PageId Page, int IndexInParent);
}
