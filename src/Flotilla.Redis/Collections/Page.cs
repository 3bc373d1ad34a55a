using System.Buffers.Binary;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using Flotilla.Primitives;

namespace Flotilla.Redis.Collections;

/// <summary>An element of a collection. Its memory stays valid until the command ends.</summary>
internal readonly record struct Element(ReadOnlyMemory<byte> Key, ReadOnlyMemory<byte> Value);

/// <summary>
/// A child pointer in an inner page of the B+tree, with the totals of the child's subtree. The counts let a search find an element by its
/// index.
/// </summary>
/// <param name="Number">The child's number.</param>
/// <param name="Count">The elements below it.</param>
/// <param name="Bytes">The size of the leaves that hold them.</param>
internal readonly record struct Link(long Number, long Count, long Bytes)
{
    public const int Size = 3 * FieldBytes;

    private const int FieldBytes = 6;
    private const long FieldMask = (1L << (8 * FieldBytes)) - 1;

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public static Link Read(ReadOnlySpan<byte> from) => new(Field(from), Field(from[FieldBytes..]), Field(from[(2 * FieldBytes)..]));

    /// <summary>Reads only the count, of the link that ends at an offset.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public static long CountBefore(ReadOnlySpan<byte> page, int end) =>
        BinaryPrimitives.ReadInt64LittleEndian(page.Slice(end - (2 * FieldBytes), sizeof(long))) & FieldMask;

    public void Write(Span<byte> to)
    {
        WriteField(to, Number);
        WriteField(to[FieldBytes..], Count);
        WriteField(to[(2 * FieldBytes)..], Bytes);
    }

    private static void WriteField(Span<byte> to, long field)
    {
        BinaryPrimitives.WriteUInt32LittleEndian(to, (uint)field);
        BinaryPrimitives.WriteUInt16LittleEndian(to[sizeof(uint)..], (ushort)(field >> 32));
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static long Field(ReadOnlySpan<byte> from) =>
        BinaryPrimitives.ReadUInt32LittleEndian(from) | ((long)BinaryPrimitives.ReadUInt16LittleEndian(from[sizeof(uint)..]) << 32);
}

/// <summary>
/// The byte offsets of one key-value pair in a page. The value is an element's in a leaf, and a <see cref="Link"/> in an inner page.
/// </summary>
internal readonly record struct Cell(int Start, int KeyAt, int ValueAt, int End)
{
    /// <summary>Whether this is no pair, but the place between two pairs. A search for a missing key returns such a gap.</summary>
    public bool IsGap => End == Start;

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public static Cell At(ReadOnlySpan<byte> page, int start)
    {
        var at = start;
        var keyBytes = ReadVarint(page, ref at);
        var valueBytes = ReadVarint(page, ref at);
        return new Cell(start, at, at + keyBytes, at + keyBytes + valueBytes);
    }

    /// <summary>The place between two cells.</summary>
    public static Cell Gap(int at) => new(at, at, at, at);

    public static int SizeOf(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value) =>
        Encoded.BytesSize(key.Length) + Encoded.BytesSize(value.Length);

    /// <summary>Encodes a pair into <see cref="SizeOf"/> bytes.</summary>
    public static void Write(Span<byte> cell, ReadOnlySpan<byte> key, ReadOnlySpan<byte> value)
    {
        var at = Encoded.WriteVarint(cell, 0, (uint)key.Length);
        at = Encoded.WriteVarint(cell, at, (uint)value.Length);
        key.CopyTo(cell[at..]);
        value.CopyTo(cell[(at + key.Length)..]);
    }

    public static byte[] Encode(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value)
    {
        var cell = new byte[SizeOf(key, value)];
        Write(cell, key, value);
        return cell;
    }

    public static byte[] Encode(ReadOnlySpan<byte> key, Link link)
    {
        Span<byte> value = stackalloc byte[Link.Size];
        link.Write(value);
        return Encode(key, value);
    }

    /// <summary>Reads a varint, and moves <c>at</c> past it.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public static int ReadVarint(ReadOnlySpan<byte> page, ref int at)
    {
        var length = page[at] & 0x7F;
        for (var shift = 7; page[at++] >= 0x80; shift += 7)
        {
            length |= (page[at] & 0x7F) << shift;
        }

        return length;
    }
}

/// <summary>
/// A node of the B+tree that stores a <see cref="Collection"/>. It is searched in its encoded form. An edit changes the page in place if
/// it has a <see cref="Handle"/>, and otherwise changes a copy.
/// </summary>
/// <remarks>
/// <code>
/// page = (keyBytes:varint  valueBytes:varint  key  value) …
/// link = number:u48  count:u48  bytes:u48                       the value in an inner page
/// </code>
/// The key of a link is a separator: greater than all keys in earlier children, and at most the lowest key in its own child. The key of
/// the first link is ignored.
/// </remarks>
internal sealed class Page(PageMemory? memory, PageEdits? edits)
{
    /// <summary>A longer page is split. Pages are short, because a search is linear. All replicas must use the same value.</summary>
    public const int FullBytes = 1024;

    private bool _hasLentElements;

    public Page(long number, int height, ReadOnlyMemory<byte> bytes)
        : this(memory: null, edits: null) => Load(number, height, bytes, key: default);

    public long Number { get; private set; }

    /// <summary>0 for a leaf.</summary>
    public int Height { get; private set; }

    /// <summary>Empty once the page is removed.</summary>
    public ReadOnlyMemory<byte> Bytes { get; private set; }

    /// <summary>The key of the page's record; empty for a new page, and for one that was opened in place.</summary>
    public ReadOnlyMemory<byte> Key { get; private set; }

    /// <summary>The page's length before the command; 0 for a new page.</summary>
    public int StoredBytes { get; private set; }

    public bool IsChanged { get; private set; }

    /// <summary>The page's place in <see cref="PageEdits"/>, as long as its bytes are those in a buffer of the cache.</summary>
    public int Handle { get; private set; }

    public bool IsInPlace => Handle != PageEdits.NoHandle;

    /// <summary>Makes this object stand for another page, which is unchanged so far.</summary>
    public void Load(long number, int height, ReadOnlyMemory<byte> bytes, ReadOnlyMemory<byte> key, int handle = PageEdits.NoHandle)
    {
        Number = number;
        Height = height;
        Bytes = bytes;
        Key = key;
        StoredBytes = bytes.Length;
        IsChanged = false;
        Handle = handle;
        _hasLentElements = false;
    }

    public List<Cell> Cells()
    {
        var page = Bytes.Span;
        var estimatedCount = page.IsEmpty ? 0 : (Math.Min(page.Length, 2 * FullBytes) / Cell.At(page, 0).End) + 1;
        var cells = new List<Cell>(estimatedCount);
        for (var at = 0; at < page.Length; at = cells[^1].End)
        {
            cells.Add(Cell.At(page, at));
        }

        return cells;
    }

    /// <summary>An element, which stays valid until the command ends. The next edit of the page therefore makes a copy.</summary>
    public Element ElementOf(Cell cell)
    {
        _hasLentElements = true;
        return new Element(Bytes[cell.KeyAt..cell.ValueAt], Bytes[cell.ValueAt..cell.End]);
    }

    public ReadOnlySpan<byte> ValueOf(Cell cell) => Bytes.Span[cell.ValueAt..cell.End];

    public ReadOnlySpan<byte> KeyOf(Cell cell) => Bytes.Span[cell.KeyAt..cell.ValueAt];

    public Link LinkOf(Cell cell) => Link.Read(Bytes.Span[cell.ValueAt..]);

    /// <summary>The link that leads to this page.</summary>
    public Link ToLink()
    {
        var page = Bytes.Span;
        var count = 0L;
        var leafBytes = 0L;
        for (var at = 0; at < page.Length;)
        {
            var cell = Cell.At(page, at);
            count += Height == 0 ? 1 : LinkOf(cell).Count;
            leafBytes += Height == 0 ? cell.End - cell.Start : LinkOf(cell).Bytes;
            at = cell.End;
        }

        return new Link(Number, count, leafBytes);
    }

    /// <summary>
    /// Finds the cell for a key: the link in an inner page, or the element or the insertion point in a leaf. Adds the number of preceding
    /// elements to the rank.
    /// </summary>
    public Cell Find(ReadOnlySpan<byte> key, ref long rank) =>
        Height == 0 ? PageSearch.FindInLeaf(Bytes.Span, key, ref rank) : PageSearch.FindLink(Bytes.Span, key, ref rank);

    /// <summary>
    /// Finds the cell for an index: the link in an inner page, or the element or the end of a leaf. Subtracts the number of preceding
    /// elements from the index.
    /// </summary>
    public Cell Find(ref long index)
    {
        var page = Bytes.Span;
        for (var at = 0; at < page.Length;)
        {
            var cell = Cell.At(page, at);
            var count = Height == 0 ? 1 : Link.CountBefore(page, cell.End);
            var isLastLink = Height > 0 && cell.End == page.Length; // The last child also takes the index after the last element.
            if (index < count || isLastLink)
            {
                return cell;
            }

            index -= count;
            at = cell.End;
        }

        return Cell.Gap(page.Length);
    }

    /// <summary>As <see cref="Replace"/>, but in place if that is possible. Only the elements that were read stay valid.</summary>
    public void Edit(int start, int end, ReadOnlySpan<byte> cells)
    {
        if (!IsInPlace || _hasLentElements || !edits!.TryReplace(Handle, start, end, cells))
        {
            Replace(start, end, cells);
            return;
        }

        IsChanged = true;
        if (cells.Length != end - start)
        {
            Bytes = edits.BytesOf(Handle);
        }
    }

    /// <summary>Replaces the bytes between two offsets with encoded cells. This makes a copy, so earlier slices stay valid.</summary>
    public void Replace(int start, int end, ReadOnlySpan<byte> cells)
    {
        var old = Bytes.Span;
        var length = old.Length - (end - start) + cells.Length;
        var copy = memory?.Take(length) ?? new byte[length];
        var bytes = copy.Span;
        old[..start].CopyTo(bytes);
        cells.CopyTo(bytes[start..]);
        old[end..].CopyTo(bytes[(start + cells.Length)..]);
        Bytes = copy;
        Handle = PageEdits.NoHandle;
        IsChanged = true;
    }

    public void Clear() => Replace(0, Bytes.Length, []);

    /// <summary>Adds to the element count and the byte count of the link at an offset, after its subtree has changed.</summary>
    public void Add(int linkAt, long count, long leafBytes)
    {
        if (IsInPlace)
        {
            edits!.NoteOverwrite(Handle, linkAt, Link.Size);
        }
        else if (!IsChanged)
        {
            Replace(0, 0, []); // Gives the page its own writable copy of the bytes.
        }

        IsChanged = true;
        var encoded = MemoryMarshal.AsMemory(Bytes).Span.Slice(linkAt, Link.Size);
        var link = Link.Read(encoded);
        new Link(link.Number, link.Count + count, link.Bytes + leafBytes).Write(encoded);
    }
}
