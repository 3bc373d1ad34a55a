using System.Runtime.InteropServices;
using Flotilla.Data.Pages;

namespace Flotilla.Data.Tree;

/// <summary>
/// A B+tree node, as a view of a slotted page. The page starts with a header and a directory of slots in key order, and ends with the cells
/// (encoded records) in any order. The free space is between them. A leaf has a cell for each record. An inner node has one for each child,
/// with the lowest key that may lie in that child.
/// <para>The header stores the prefix that all keys share. Each slot stores its key's head: the next four bytes after that prefix. So a
/// search compares mostly heads, and reads few cells.</para>
/// </summary>
internal readonly ref struct Node
{
    /// <summary>The bytes of a page before its slots.</summary>
    public const int HeaderBytes = 32;

    /// <summary>The slots in one cache line of the CPU.</summary>
    private const int SlotsPerLine = 64 / Slot.Bytes;

    private readonly Span<byte> _page;
    private readonly ref Header _header;

    public Node(Span<byte> page)
    {
        _page = page;
        _header = ref MemoryMarshal.AsRef<Header>(page);
    }

    public bool IsLeaf => _header.IsLeaf;

    /// <summary>The number of cells.</summary>
    public int Count => _header.Count;

    /// <summary>The fewest cells that a node of this kind may have.</summary>
    public int LeastCount => IsLeaf ? 1 : 2;

    /// <summary>The bytes of live cells and their slots.</summary>
    public int UsedBytes => (Count * Slot.Bytes) + _header.CellBytes - _header.DeadBytes;

    /// <summary>The free space for further cells and their slots.</summary>
    public int FreeBytes => _page.Length - HeaderBytes - (Count * Slot.Bytes) - _header.CellBytes;

    /// <summary>The size of the page.</summary>
    public int PageBytes => _page.Length;

    // The first slot that a search compares. An inner node skips slot 0, because a key below slot 1 can only belong to the first child.
    // The key of slot 0 may be empty, so the shared prefix leaves it out too.
    private int FirstSearched => IsLeaf ? 0 : 1;

    private ReadOnlySpan<byte> LastKey => Key(Count - 1);

    private Span<Slot> Slots => MemoryMarshal.Cast<byte, Slot>(_page.Slice(HeaderBytes, Count * Slot.Bytes));

    /// <summary>Makes a new page a node without cells.</summary>
    public static void Format(Span<byte> page, bool isLeaf) => MemoryMarshal.AsRef<Header>(page) = new Header { IsLeaf = isLeaf };

    public ReadOnlySpan<byte> Key(int index) => KeyAt(Slots[index]);

    /// <summary>The offset of a cell in the page.</summary>
    public int OffsetOf(int index) => _page.Length - Slots[index].Distance;

    /// <summary>The offset of the cell that probably has a key, or lies next to it. Reads no cell. The leaf must not be empty.</summary>
    public int LikelyOffsetOf(ReadOnlySpan<byte> key) =>
        OffsetOf(Math.Min(Count - 1, CountBelow(Slots, Slot.HeadOf(key, _header.Shared.Length))));

    public Cell CellAt(int index)
    {
        var slot = Slots[index];
        return new Cell(_page[^slot.Distance..], slot.KeyLength);
    }

    /// <summary>The bytes of some cells, including their slots.</summary>
    public int BytesOf(int from, int to)
    {
        var bytes = 0;
        for (var i = from; i < to; i++)
        {
            bytes += CellAt(i).Length + Slot.Bytes;
        }

        return bytes;
    }

    /// <summary>A child of an inner node.</summary>
    public PageId Child(int index)
    {
        var slot = Slots[index];
        return Cell.ChildIn(_page[^slot.Distance..], slot.KeyLength);
    }

    /// <summary>The index of the child in which a key belongs.</summary>
    public int ChildIndexOf(ReadOnlySpan<byte> key)
    {
        var index = IndexOf(key, out var found);
        return found ? index : index - 1;
    }

    /// <summary>The index of the first key that is not below <paramref name="key"/>.</summary>
    public int IndexOf(ReadOnlySpan<byte> key, out bool found)
    {
        found = false;
        var index = FirstSearched;

        // Negative or positive if the key sorts before or after all keys with the shared prefix. Then no search is needed.
        var prefixOrder = _header.Shared.AgainstHead(key);
        if (prefixOrder == 0)
        {
            index = Search(key, out found);
        }

        // The header has only the first eight bytes of a long prefix. Compare the rest now, using a key next to the search result:
        // the caller reads that cell anyway, while any other cell would cost a cache miss.
        var isPrefixUnconfirmed = prefixOrder == 0 && !found && !_header.Shared.IsShort;
        if (isPrefixUnconfirmed && Count > FirstSearched)
        {
            var neighbour = Key(Math.Max(FirstSearched, index - 1));
            prefixOrder = _header.Shared.Against(key, neighbour);
        }

        return prefixOrder switch
        {
            < 0 => FirstSearched,
            > 0 => Count,
            0 => index,
        };
    }

    /// <summary>Whether these bytes are in the page, so that changing the page could change them.</summary>
    public bool Overlaps(ReadOnlySpan<byte> bytes) => bytes.Overlaps(_page);

    /// <summary>Inserts a cell before slot <paramref name="index"/>. The page must have enough free space.</summary>
    public void Insert(int index, scoped in Cell.Draft draft)
    {
        if (Count <= FirstSearched)
        {
            _header.Shared = new SharedPrefix(draft.Key, draft.Key.Length);
        }
        else if (CompareWithPrefix(draft.Key) != 0)
        {
            SetPrefixLength(draft.Key.CommonPrefixLength(LastKey));
        }

        _header.Count++;
        _header.CellBytes += draft.Length;
        var slots = Slots;
        slots[index..^1].CopyTo(slots[(index + 1)..]);
        slots[index] = Slot.For(draft.Key, _header.Shared.Length, _header.CellBytes);
        draft.WriteTo(_page[^_header.CellBytes..]);
    }

    /// <summary>Overwrites a cell that has the same key, and is at least as long.</summary>
    public void Overwrite(int index, int oldLength, scoped in Cell.Draft draft)
    {
        _header.DeadBytes += oldLength - draft.Length;
        draft.WriteTo(_page[OffsetOf(index)..]);
    }

    public void RemoveAt(int index)
    {
        _header.DeadBytes += CellAt(index).Length;
        var slots = Slots;
        slots[(index + 1)..].CopyTo(slots[index..]);
        _header.Count--;
        if (Count == 0)
        {
            _header = new Header { IsLeaf = IsLeaf };
        }
    }

    /// <summary>Copies all cells of another node into this empty one. The page must have enough free space.</summary>
    public void CopyFrom(Node source)
    {
        if (source._header.DeadBytes > 0)
        {
            Append(source, 0, source.Count);
            return;
        }

        // Slots measure distances from the end of the page, so they stay valid in a page of another size.
        var headerAndSlotBytes = HeaderBytes + (source.Count * Slot.Bytes);
        var cellBytes = source._header.CellBytes;
        source._page[..headerAndSlotBytes].CopyTo(_page);
        source._page[^cellBytes..].CopyTo(_page[^cellBytes..]);
    }

    /// <summary>Appends cells of another node, whose keys are above all keys of this one. The page must have enough free space.</summary>
    public void Append(Node source, int from, int to)
    {
        for (var i = from; i < to; i++)
        {
            var length = source.CellAt(i).Length;
            _header.Count++;
            _header.CellBytes += length;
            source._page.Slice(source.OffsetOf(i), length).CopyTo(_page[^_header.CellBytes..]);
            Slots[^1] = source.Slots[i].At(_header.CellBytes);
        }

        if (Count > FirstSearched)
        {
            // The keys are sorted, so all of them share the common prefix of the first and the last.
            SetPrefixLength(Key(FirstSearched).CommonPrefixLength(LastKey));
        }
    }

    /// <summary>Throws unless the header and the slots match the cells.</summary>
    public void Validate()
    {
        for (var i = FirstSearched; i < Count; i++)
        {
            var slot = Slots[i];
            var key = Key(i);
            TreeShape.Require(slot == Slot.For(key, _header.Shared.Length, slot.Distance), "a slot has a wrong head");
            TreeShape.Require(CompareWithPrefix(key) == 0, "a key does not begin with the shared prefix");
            TreeShape.Require(slot.Distance <= _header.CellBytes && CellAt(i).Length <= slot.Distance, "a cell lies outside its area");
            TreeShape.Require(i == 0 || Key(i - 1).SequenceCompareTo(key) < 0, "keys are out of order");
        }

        TreeShape.Require(BytesOf(0, Count) == UsedBytes, "dead bytes are miscounted");
        TreeShape.Require(FreeBytes >= 0, "slots and cells overlap");
    }

    // Counts the slots with a lower head: first whole cache lines, and then within one line. Unlike a binary search, this has no branches
    // that depend on the key, which the CPU would mispredict, and it loads all cache lines together.
    private static int CountBelow(ReadOnlySpan<Slot> slots, uint head)
    {
        var lines = 0;
        for (var last = SlotsPerLine - 1; last < slots.Length; last += SlotsPerLine)
        {
            lines += slots[last].Head < head ? 1 : 0;
        }

        var count = lines * SlotsPerLine;
        foreach (var slot in slots[count..Math.Min(slots.Length, count + SlotsPerLine)])
        {
            count += slot.Head < head ? 1 : 0;
        }

        return count;
    }

    private ReadOnlySpan<byte> KeyAt(Slot slot) => _page.Slice(_page.Length - slot.Distance, slot.KeyLength);

    // Searches the slots by their heads: the four key bytes that follow the shared prefix. The result means nothing if the key does not
    // begin with that prefix.
    private int Search(ReadOnlySpan<byte> key, out bool found)
    {
        found = false;
        var slots = Slots;
        var head = Slot.HeadOf(key, _header.Shared.Length);
        var low = FirstSearched + CountBelow(slots[FirstSearched..], head);

        // Unless several slots have this head, only the slot at low can still match.
        var high = low + 1 < slots.Length && slots[low + 1].Head > head ? low + 1 : slots.Length;
        while (low < high)
        {
            var middle = (low + high) >>> 1;
            var slot = slots[middle];
            var order = slot.Head == head ? KeyAt(slot).SequenceCompareTo(key) : slot.Head.CompareTo(head);
            if (order == 0)
            {
                found = true;
                return middle;
            }

            if (order < 0)
            {
                low = middle + 1;
            }
            else
            {
                high = middle;
            }
        }

        return low;
    }

    // Returns 0 if a key begins with the shared prefix, and otherwise whether it sorts before or after the prefix. The header has only the
    // first eight bytes of the prefix, so a longer prefix is read from one of the node's keys.
    private int CompareWithPrefix(ReadOnlySpan<byte> key)
    {
        var prefixOrder = _header.Shared.AgainstHead(key);
        return prefixOrder == 0 && !_header.Shared.IsShort ? _header.Shared.Against(key, LastKey) : prefixOrder;
    }

    // Changes the length of the shared prefix. Heads start after the prefix, so all slots are computed again.
    private void SetPrefixLength(int length)
    {
        _header.Shared = new SharedPrefix(LastKey, length);
        foreach (ref var slot in Slots)
        {
            slot = Slot.For(KeyAt(slot), length, slot.Distance);
        }
    }

    [StructLayout(LayoutKind.Sequential, Size = HeaderBytes)]
    private struct Header
    {
        /// <summary>The common prefix of all searched keys here. Heads start after it.</summary>
        public SharedPrefix Shared;

        public int Count;

        /// <summary>The bytes of all cells at the end of the page.</summary>
        public int CellBytes;

        /// <summary>The part of <see cref="CellBytes"/> that no slot refers to any more.</summary>
        public int DeadBytes;

        public bool IsLeaf;
    }
}
