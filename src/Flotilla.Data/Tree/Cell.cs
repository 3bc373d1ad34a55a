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
    /// <summary>The most bytes between the key and the value of a record without an expiry: flags, version and length.</summary>
    public const int MaxHeadBytes = FlagsBytes + 5 + 5 + 10 + 10 + 5;

    private const int FlagsBytes = 1;
    private const int PageIdBytes = sizeof(int);

    // The bits of the flags.
    private const byte HasExpiry = 1;
    private const byte ValueOutside = 2;
    private const byte Used = 4;

    /// <summary>The bytes between the key and the child in an inner node's cell: 1 for the flags, and 5 for an empty version.</summary>
    private const int BytesBeforeChild = 6;

    /// <summary>
    /// Added to <see cref="Version.Sub"/> before it is encoded, so that the varint takes two bytes for all usual values, and not one byte
    /// for some. An overwritten record then keeps its length, and so its place in the page.
    /// </summary>
    private const ulong SubBias = 0x80;

    private readonly Span<byte> _bytes;
    private readonly int _keyLength;

    /// <summary>Reads a cell. <paramref name="bytes"/> may continue after its end.</summary>
    public Cell(Span<byte> bytes, int keyLength)
    {
        var at = keyLength;
        var flags = bytes[at++];
        var slotEpoch = ReadVarint(bytes, ref at);
        var modeEpoch = ReadVarint(bytes, ref at);
        var counter = ReadVarint(bytes, ref at);
        var sub = unchecked(ReadVarint(bytes, ref at) - SubBias);
        Version = new Version((uint)slotEpoch, (uint)modeEpoch, counter, sub);
        ExpiresAtMs = (flags & HasExpiry) == 0 ? 0 : (long)ReadVarint(bytes, ref at);
        var valueLength = (flags & ValueOutside) == 0 ? (int)ReadVarint(bytes, ref at) : PageIdBytes;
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
    public void Mark(bool isUsed)
    {
        var otherFlags = _bytes[_keyLength] & ~Used;
        _bytes[_keyLength] = (byte)(isUsed ? otherFlags | Used : otherFlags);
    }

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
            var versionBytes = VarintLength(version.SlotEpoch) + VarintLength(version.ModeEpoch)
                + VarintLength(version.Counter) + VarintLength(unchecked(version.Sub + SubBias));
            var expiryBytes = expiresAtMs == 0 ? 0 : VarintLength((ulong)expiresAtMs);
            var valueBytes = outside == PageId.None ? VarintLength((uint)value.Length) + value.Length : PageIdBytes;
            Length = key.Length + FlagsBytes + versionBytes + expiryBytes + valueBytes;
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
            WriteAfterKey(cell);
        }

        /// <summary>Overwrites a cell that has the same key. The value may lie in that cell.</summary>
        public void WriteAfterKey(Span<byte> cell)
        {
            var at = Key.Length;
            var isOutside = _outside != PageId.None;
            if (!isOutside)
            {
                _value.CopyTo(cell[(Length - _value.Length)..]); // Comes first, because a longer version may overwrite the value's start.
            }

            cell[at++] = (byte)((_expiresAtMs == 0 ? 0 : HasExpiry) | (isOutside ? ValueOutside : 0) | (IsUsed ? Used : 0));
            WriteVarint(cell, ref at, _version.SlotEpoch);
            WriteVarint(cell, ref at, _version.ModeEpoch);
            WriteVarint(cell, ref at, _version.Counter);
            WriteVarint(cell, ref at, unchecked(_version.Sub + SubBias));
            if (_expiresAtMs != 0)
            {
                WriteVarint(cell, ref at, (ulong)_expiresAtMs);
            }

            if (isOutside)
            {
                MemoryMarshal.Write(cell[at..], in _outside);
            }
            else
            {
                WriteVarint(cell, ref at, (uint)_value.Length);
            }
        }
    }

    /// <summary>The length of a varint: the number of significant bits divided by 7, rounded up.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static int VarintLength(ulong value)
    {
        var significantBits = 64 - System.Numerics.BitOperations.LeadingZeroCount(value | 1); // Zero takes one bit too.
        return (significantBits + 6) / 7;
    }

    private static void WriteVarint(Span<byte> bytes, ref int at, ulong value)
    {
        while (value >= 0x80)
        {
            bytes[at++] = (byte)(value | 0x80);
            value >>= 7;
        }

        bytes[at++] = (byte)value;
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static ulong ReadVarint(ReadOnlySpan<byte> bytes, ref int at)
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
