namespace Flotilla.Data.Tree;

/// <summary>The sizes of a tree's nodes. Tests use small ones to get deep trees.</summary>
/// <remarks>
/// Pages of 8 KiB would save 2 bytes per record and some time per read, but a write after a snapshot would copy
/// twice as much.
/// </remarks>
/// <param name="PageBytes">
/// A leaf is split when its records and slots need more than this. A power of two from 64 to 16,384. A single record may need
/// more.
/// </param>
/// <param name="Fanout">The maximum number of children of an inner node; at least 8.</param>
/// <param name="InlineValueBytes">Values up to this length are stored in the page, and longer ones outside. At most 4 KiB.</param>
internal readonly record struct TreeLimits(int PageBytes, int Fanout, int InlineValueBytes)
{
    /// <summary>The production values.</summary>
    public static TreeLimits Default { get; } = new(4096, 64, 1024);

    /// <summary>A leaf with fewer bytes is merged with a neighbour, or takes records from it.</summary>
    public int MinLeafBytes => PageBytes / 4;

    /// <summary>
    /// Two leaves are merged if they need at most this together. It is less than a page, so that the next insert does not split
    /// the leaf again.
    /// </summary>
    public int MergedLeafBytes => PageBytes - (PageBytes / 8);
}
