namespace Flotilla.Redis.Collections;

/// <summary>
/// The elements of a list, set, sorted set, stream or large hash, during one command: a B+tree whose links count the elements below them
/// (docs/internals/collections.md). So a key, its rank and an index are all found in logarithmic time.
/// </summary>
/// <remarks>
/// <list type="number">
/// <item>Either the elements are ordered by distinct keys, or all keys are empty and elements are inserted by index.</item>
/// <item>Exactly one link (child pointer) leads to a page, from its parent or from <see cref="Garbage"/>. No page number is reused.</item>
/// <item>Nothing is written before the command ends. So any method may interrupt it, for a page on disk or at a limit.</item>
/// <item>The tree's shape and a command's cost never depend on what is cached, because all replicas must have identical pages.</item>
/// </list>
/// </remarks>
internal sealed partial class Collection(DataRun call, ReadOnlyMemory<byte> name, Root stored, long expiresAtMs)
{
    public const int StepsOfSearch = 8;

    private readonly List<(Page Page, Cell Cell)> _path = new(stored.Height + 1); // The last search's path, from the root to the leaf.
    private Page _top = new(0, stored.Height, stored.Top, call.PageMemory);

    /// <summary>The collection's key, as the client names it.</summary>
    public ReadOnlyMemory<byte> Name => name;

    public RecordType Type => stored.Type;

    /// <summary>Whether the collection's record existed before the command.</summary>
    public bool Existed { get; init; }

    /// <summary>The number of elements.</summary>
    public long Count { get; private set; } = stored.Count;

    /// <summary>The total size of the elements in bytes.</summary>
    public long Bytes { get; private set; } = stored.Bytes;

    /// <summary>A few bytes that the type keeps beside its elements. Without these and without elements, the record is removed.</summary>
    public ReadOnlyMemory<byte> Head
    {
        get;
        set => (field, _isChanged) = (value, true);
    } = stored.Head;

    /// <summary>The element at an index below <see cref="Count"/>.</summary>
    public Element this[long index] => Seek(index).Page.ElementOf(_path[^1].Cell);

    /// <summary>The first or last element. If it is on disk, its neighbours come with it, since the next pops take them.</summary>
    public Element Outermost(bool atEnd) => Seek(atEnd ? Count - 1 : 0, ahead: (0, Count, atEnd)).Page.ElementOf(_path[^1].Cell);

    /// <summary>Finds the value of a key.</summary>
    public bool TryGet(ReadOnlySpan<byte> key, out ReadOnlyMemory<byte> value)
    {
        var (leaf, cell) = Seek(key, out _);
        value = leaf.ElementOf(cell).Value;
        return cell.End > cell.Start;
    }

    /// <summary>The number of elements with lower keys.</summary>
    public long RankOf(ReadOnlySpan<byte> key)
    {
        _ = Seek(key, out var rank);
        return rank;
    }

    /// <summary>The elements from one index up to, but without, another. Do not change the collection meanwhile.</summary>
    public IEnumerable<Element> Read(long from, long to, bool backwards = false)
    {
        for ((from, to) = (Math.Max(0, from), Math.Min(Count, to)); from < to;)
        {
            var (leaf, cell) = Seek(backwards ? to - 1 : from, ahead: (from, to, backwards));
            var cells = to - from == 1 ? [cell] : leaf.Cells();
            for (var at = cells.IndexOf(cell); at >= 0 && at < cells.Count && from < to; at += backwards ? -1 : 1)
            {
                call.Spend(1);
                (from, to) = backwards ? (from, to - 1) : (from + 1, to);
                yield return leaf.ElementOf(cells[at]);
            }
        }
    }

    private (Page Page, Cell Cell) Seek(ReadOnlySpan<byte> key, out long rank)
    {
        rank = 0;
        for (var page = BeginSearch(); ; page = Child(page, _path[^1].Cell))
        {
            _path.Add((page, page.Find(key, ref rank)));
            if (page.Height == 0)
            {
                return _path[^1];
            }
        }
    }

    // Finds an index. If the caller removes `dropped` elements from there on, this stops above an unread subtree that is removed whole.
    private (Page Page, Cell Cell) Seek(long index, long dropped = 0, (long From, long To, bool Backwards) ahead = default)
    {
        for (var page = BeginSearch(); ; page = Child(page, _path[^1].Cell, ahead))
        {
            _path.Add((page, page.Find(ref index)));
            if (page.Height == 0
                || (index == 0 && page.LinkOf(_path[^1].Cell) is var link && link.Count <= dropped && !Pages.ContainsKey(link.Number)))
            {
                return _path[^1];
            }
        }
    }

    private Page BeginSearch()
    {
        call.Spend(StepsOfSearch);
        _path.Clear();
        return _top;
    }
}
