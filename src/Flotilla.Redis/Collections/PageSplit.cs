namespace Flotilla.Redis.Collections;

/// <summary>Where a change has added elements to a collection.</summary>
internal enum GrowthSide
{
    Within,
    AtStart,
    AtEnd,
}

/// <summary>
/// Decides whether a page of a collection's B+tree must be split, and where. A page is usually split in the middle. If the collection grows
/// at an end, the old elements of a leaf stay together instead, so that the pages of a queue are full.
/// </summary>
internal static class PageSplit
{
    private const int LeastElementsToSplit = 2;
    private const int LeastLinksToSplit = 4;

    /// <summary>The two neighbouring cells between which to split a page; null if the page needs no split.</summary>
    public static (Cell Left, Cell Right)? Find(Page page, GrowthSide growth)
    {
        var pageBytes = page.Bytes.Length;
        if (pageBytes <= Page.FullBytes)
        {
            return null;
        }

        // A page with too few cells stays too long. So a long element ends up in a leaf of its own.
        var cells = page.Cells();
        var isLeaf = page.Height == 0;
        if (cells.Count < (isLeaf ? LeastElementsToSplit : LeastLinksToSplit))
        {
            return null;
        }

        var leftCount = isLeaf ? LeftCountOfLeaf(cells, pageBytes, growth) : cells.Count / 2;
        leftCount = Math.Clamp(leftCount, 1, cells.Count - 1); // Neither page may be empty.
        return (cells[leftCount - 1], cells[leftCount]);
    }

    private static int LeftCountOfLeaf(List<Cell> cells, int pageBytes, GrowthSide growth) => growth switch
    {
        GrowthSide.AtStart => cells.TakeWhile(cell => pageBytes - cell.Start > Page.FullBytes).Count(), // Fills the right page.
        GrowthSide.AtEnd => cells.FindIndex(static cell => cell.End > Page.FullBytes), // Fills the left page.
        _ => cells.FindIndex(cell => cell.End > pageBytes / 2),
    };
}
