using Flotilla.Data.Pages;
using Flotilla.Data.Tree;

namespace Flotilla.Data.Cache;

/// <summary>
/// Has the CPU load the pages that the next writes will change (docs/internals/memory.md). A write to a large tree mostly waits for RAM,
/// once for each level. This class descends for several keys side by side, so that their waits overlap. It changes nothing.
/// </summary>
public sealed class PathLoader
{
    /// <summary>The memory of more paths would not fit into the CPU's first cache.</summary>
    public const int MaxKeys = 32;

    /// <summary>A smaller tree stays in the CPU's caches anyway.</summary>
    private const int LeastTreeBytes = 1 << 20;

    /// <summary>The bytes that usually hold the header and slots of a leaf, or a short record.</summary>
    private const int UsualPartBytes = 256;

    private readonly BTree _tree;
    private readonly Arena _pages;

    internal PathLoader(BTree tree, Arena pages)
    {
        _tree = tree;
        _pages = pages;
    }

    /// <summary>Loads the nodes and records of up to <see cref="MaxKeys"/> keys, without waiting for the last of them.</summary>
    public void Load(ReadOnlySpan<ReadOnlyMemory<byte>> keys)
    {
        if (keys.Length < 2 || _pages.SlabBytes < LeastTreeBytes || _tree.Root == PageId.None)
        {
            return;
        }

        Span<PageId> reached = stackalloc PageId[MaxKeys];
        reached.Fill(_tree.Root);

        // All leaves are at the same level.
        while (!Read(reached[0]).IsLeaf)
        {
            for (var i = 0; i < keys.Length; i++)
            {
                var node = Read(reached[i]);
                reached[i] = node.Child(node.ChildIndexOf(keys[i].Span));
                _pages.LoadIntoCpuCache(reached[i], offset: 0, UsualPartBytes);
            }
        }

        for (var i = 0; i < keys.Length; i++)
        {
            _pages.LoadIntoCpuCache(reached[i], Read(reached[i]).LikelyOffsetOf(keys[i].Span), UsualPartBytes);
        }
    }

    private Node Read(PageId page) => new(_pages.Read(page));
}
