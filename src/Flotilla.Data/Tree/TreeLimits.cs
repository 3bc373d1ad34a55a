namespace Flotilla.Data.Tree;

/// <summary>The sizes of a tree's nodes. Tests use small ones to get deep trees.</summary>
/// <param name="NodeBytes">A node is split when its cells and slots need more than this, unless it has too few cells for that.</param>
/// <param name="InlineValueBytes">Values up to this length lie in their leaf. A longer one has a page of its own.</param>
internal readonly record struct TreeLimits(int NodeBytes, int InlineValueBytes)
{
    /// <summary>The production values.</summary>
    public static TreeLimits Default { get; } = new(4096, 1024);

    /// <summary>The number of steps in which an empty page grows to its full size.</summary>
    public int GrowthSteps { get; init; } = 16;

    /// <summary>A node with fewer bytes is merged with a neighbour.</summary>
    public int MinNodeBytes => NodeBytes / 4;

    /// <summary>The free space of a page that has just grown, so that not every insert copies it.</summary>
    public int GrowthBytes => NodeBytes / GrowthSteps;

    /// <summary>A node moves to a smaller page if it leaves more than this unused.</summary>
    public int MaxSpareBytes => 2 * GrowthBytes;
}
