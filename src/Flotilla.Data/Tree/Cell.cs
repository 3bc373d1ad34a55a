using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using Flotilla.Data.Pages;

namespace Flotilla.Data.Tree;

/// <summary>
/// One encoded record in a B+tree page: key, flags, the four numbers of the version, the expiry time if there is one, and the value with
/// its length. Numbers are varints (LEB128). The key's length is stored in the page's slot directory instead.
/// <para>A long value lies outside, in a page of its own, and the cell then ends with that page's 4-byte number. The cells of inner nodes
/// have the same form, with the number of a child page.</para>
/// </summary>
internal readonly ref struct Cell
{
    private const byte HasExpiry = 1;
    private const byte ValueOutside = 2;
    private const byte Used = 4;

    /// <summary>The flags and an empty version, as the cells of inner nodes have them.</summary>
    private const int BytesBeforeChild = 6;

    /// <summary>
    /// Added to a version's sub-index so that it takes two bytes at every usual position in an entry. An overwritten record then keeps its
    /// length, and so its place in the page.
    /// </summary>
    private const ulong SubBias = 0x80;

    private readonly Span<byte> _bytes;
    private readonly int _keyLength;

    /// <summary>Reads a cell. <paramref name="bytes"/> may continue after its end.</summary>
    public Cell(Span<byte> bytes, int keyLength)
    {
        var at = keyLength;
        var flags = bytes[at++];
        var slotEpoch = ReadNumber(bytes, ref at);
        var modeEpoch = ReadNumber(bytes, ref at);
        var counter = ReadNumber(bytes, ref at);
        var sub = unchecked(ReadNumber(bytes, ref at) - SubBias);
        Version = new Version((uint)slotEpoch, (uint)modeEpoch, counter, sub);
        ExpiresAtMs = (flags & HasExpiry) == 0 ? 0 : (long)ReadNumber(bytes, ref at);
        var valueLength = (flags & ValueOutside) == 0 ? (int)ReadNumber(bytes, ref at) : sizeof(int);
        ValueStart = at;
        _bytes = bytes[..(at + valueLength)];
        _keyLength = keyLength;
    }

    public ReadOnlySpan<byte> Key => _bytes[.._keyLength];

    public Version Version { get; }

    /// <summary>The log time at which the record expires; 0 for never.</summary>
    public long ExpiresAtMs { get; }

    /// <summary>Whether the value is stored outside the page.</summary>
    public bool IsOutside => (_bytes[_keyLength] & ValueOutside) != 0;

    /// <summary>The page of a value that is stored outside, or the child of an inner node.</summary>
    public PageId Page => IsOutside ? MemoryMarshal.Read<PageId>(_bytes[ValueStart..]) : PageId.None;

    /// <summary>Whether a cache has used the record since its eviction last passed it.</summary>
    public bool IsUsed => (_bytes[_keyLength] & Used) != 0;

    /// <summary>The offset of the value from the start of the cell.</summary>
    public int ValueStart { get; }

    /// <summary>Bytes of the whole cell.</summary>
    public int Length => _bytes.Length;

    /// <summary>The <see cref="Page"/> of an inner node's cell, without reading the rest.</summary>
    public static PageId ChildIn(ReadOnlySpan<byte> bytes, int keyLength) =>
        MemoryMarshal.Read<PageId>(bytes[(keyLength + BytesBeforeChild)..]);

    /// <summary>The value, wherever it lies.</summary>
    public ReadOnlySpan<byte> ValueIn(PageStore pages) => IsOutside ? pages.Read(Page) : _bytes[ValueStart..];

    /// <summary>Changes <see cref="Page"/>.</summary>
    public void PointTo(PageId page) => MemoryMarshal.Write(_bytes[ValueStart..], in page);

    /// <summary>Changes <see cref="IsUsed"/>.</summary>
    public void Mark(bool isUsed) => _bytes[_keyLength] = (byte)((_bytes[_keyLength] & ~Used) | (isUsed ? Used : 0));

    /// <summary>A cell that will be written to a page.</summary>
    public readonly ref struct Draft
    {
        private readonly ReadOnlySpan<byte> _value;
        private readonly PageId _outside;
        private readonly Version _version;
        private readonly long _expiresAtMs;

        /// <summary>Measures a record. If <paramref name="outside"/> names a page, the cell has that in place of the value.</summary>
        public Draft(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs, PageId outside = default)
        {
            Key = key;
            _value = value;
            _outside = outside;
            _version = version;
            _expiresAtMs = expiresAtMs;
            Length = key.Length + 1
                + NumberLength(version.SlotEpoch) + NumberLength(version.ModeEpoch)
                + NumberLength(version.Counter) + NumberLength(unchecked(version.Sub + SubBias))
                + (expiresAtMs == 0 ? 0 : NumberLength((ulong)expiresAtMs))
                + (outside == PageId.None ? NumberLength((uint)value.Length) + value.Length : sizeof(int));
        }

        public ReadOnlySpan<byte> Key { get; }

        /// <summary>The size of the cell in bytes.</summary>
        public int Length { get; }

        /// <inheritdoc cref="Cell.IsUsed"/>
        public bool IsUsed { get; init; }

        /// <summary>A cell of an inner node.</summary>
        public static Draft OfChild(ReadOnlySpan<byte> separator, PageId child) => new(separator, [], Version.None, 0, child);

        public void WriteTo(Span<byte> cell)
        {
            Key.CopyTo(cell);
            var at = Key.Length;
            var isOutside = _outside != PageId.None;
            cell[at++] = (byte)((_expiresAtMs == 0 ? 0 : HasExpiry) | (isOutside ? ValueOutside : 0) | (IsUsed ? Used : 0));
            WriteNumber(cell, ref at, _version.SlotEpoch);
            WriteNumber(cell, ref at, _version.ModeEpoch);
            WriteNumber(cell, ref at, _version.Counter);
            WriteNumber(cell, ref at, unchecked(_version.Sub + SubBias));
            if (_expiresAtMs != 0)
            {
                WriteNumber(cell, ref at, (ulong)_expiresAtMs);
            }

            if (isOutside)
            {
                MemoryMarshal.Write(cell[at..], in _outside);
            }
            else
            {
                WriteNumber(cell, ref at, (uint)_value.Length);
                _value.CopyTo(cell[at..]);
            }
        }
    }

    /// <summary>The length of a varint: the number of significant bits divided by 7, rounded up.</summary>
    private static int NumberLength(ulong value) =>
        (70 - System.Numerics.BitOperations.LeadingZeroCount(value | 1)) / 7;

    private static void WriteNumber(Span<byte> bytes, ref int at, ulong value)
    {
        while (value >= 0x80)
        {
            bytes[at++] = (byte)(value | 0x80);
            value >>= 7;
        }

        bytes[at++] = (byte)value;
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static ulong ReadNumber(ReadOnlySpan<byte> bytes, ref int at)
    {
        var value = 0UL;
        for (var shift = 0; ; shift += 7)
        {
            ulong next = bytes[at++];
            value |= (next & 0x7f) << shift;
            if (next < 0x80)
            {
                return value;
            }
        }
    }
}
