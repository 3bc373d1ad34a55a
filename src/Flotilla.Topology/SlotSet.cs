using System.Buffers.Binary;
using System.Numerics;
using System.Text;

namespace Flotilla.Topology;

/// <summary>A set of slots as a bitmap of 2 KiB. Immutable, compared by value, thread-safe.</summary>
public sealed class SlotSet : IEquatable<SlotSet>
{
    /// <summary>The length of a <see cref="Bitmap"/>.</summary>
    public const int BitmapBytes = Slot.Count / 8;

    private const int Words = Slot.Count / 64;

    // Slot n is bit (n & 63) of word (n >> 6).
    private readonly ulong[] _bits;

    // Created on first use: two threads may both create one, with the same result.
    private ushort[]? _countBeforeWord; // The number of slots before each word.
    private SlotRange[]? _ranges;

    private SlotSet(ulong[] bits)
    {
        _bits = bits;
        var count = 0;
        foreach (var word in bits)
        {
            count += BitOperations.PopCount(word);
        }

        Count = count;
    }

    /// <summary>No slot.</summary>
    public static SlotSet Empty { get; } = new(new ulong[Words]);

    /// <summary>Every slot.</summary>
    public static SlotSet All { get; } = new([.. Enumerable.Repeat(ulong.MaxValue, Words)]);

    /// <summary>The number of slots.</summary>
    public int Count { get; }

    /// <summary>The set has no slots.</summary>
    public bool IsEmpty => Count == 0;

    /// <summary>The lowest slot. Must not be called on an empty set.</summary>
    public Slot Lowest
    {
        get
        {
            for (var i = 0; i < Words; i++)
            {
                if (_bits[i] != 0)
                {
                    return new Slot((ushort)((i * 64) + BitOperations.TrailingZeroCount(_bits[i])));
                }
            }

            throw new InvalidOperationException("An empty set has no lowest slot.");
        }
    }

    /// <summary>The set of these slots, which may repeat.</summary>
    public static SlotSet Of(IEnumerable<Slot> slots)
    {
        ArgumentNullException.ThrowIfNull(slots);
        var bits = new ulong[Words];
        foreach (var slot in slots)
        {
            ArgumentOutOfRangeException.ThrowIfGreaterThanOrEqual((int)slot.Value, Slot.Count, nameof(slots));
            bits[slot.Value >> 6] |= 1UL << (slot.Value & 63);
        }

        return new SlotSet(bits);
    }

    /// <summary>The slots of these ranges, which may overlap and have any order.</summary>
    public static SlotSet Of(IEnumerable<SlotRange> ranges)
    {
        ArgumentNullException.ThrowIfNull(ranges);
        var bits = new ulong[Words];
        foreach (var range in ranges)
        {
            ArgumentOutOfRangeException.ThrowIfGreaterThanOrEqual((int)range.Last.Value, Slot.Count, nameof(ranges));
            for (var slot = (int)range.First.Value; slot <= range.Last.Value; slot++)
            {
                bits[slot >> 6] |= 1UL << (slot & 63);
            }
        }

        return new SlotSet(bits);
    }

    /// <summary>The slots for which <paramref name="isIn"/> returns true. It is called once for each slot, in order.</summary>
    public static SlotSet Where(Func<Slot, bool> isIn)
    {
        ArgumentNullException.ThrowIfNull(isIn);
        var bits = new ulong[Words];
        for (var i = 0; i < Slot.Count; i++)
        {
            if (isIn(new Slot((ushort)i)))
            {
                bits[i >> 6] |= 1UL << (i & 63);
            }
        }

        return new SlotSet(bits);
    }

    /// <summary>Groups all slots by the value of <paramref name="of"/>, which is called once for each slot, in order.</summary>
    internal static Dictionary<T, SlotSet> By<T>(Func<Slot, T> of)
        where T : notnull
    {
        var bits = new Dictionary<T, ulong[]>();
        for (var i = 0; i < Slot.Count; i++)
        {
            var value = of(new Slot((ushort)i));
            if (!bits.TryGetValue(value, out var words))
            {
                words = new ulong[Words];
                bits[value] = words;
            }

            words[i >> 6] |= 1UL << (i & 63);
        }

        return bits.ToDictionary(static pair => pair.Key, static pair => new SlotSet(pair.Value));
    }

    /// <summary>Whether the set contains a slot.</summary>
    public bool Contains(Slot slot) => slot.Value < Slot.Count && (_bits[slot.Value >> 6] & (1UL << (slot.Value & 63))) != 0;

    /// <summary>
    /// The number of slots in the set before <paramref name="slot"/>. If the set contains it, this is its position in
    /// <see cref="Slots"/>. O(1).
    /// </summary>
    public int CountBelow(Slot slot)
    {
        var word = slot.Value >> 6;
        if (word >= Words)
        {
            return Count;
        }

        _countBeforeWord ??= CountBeforeEachWord();
        var lowerBits = (1UL << (slot.Value & 63)) - 1;
        return _countBeforeWord[word] + BitOperations.PopCount(_bits[word] & lowerBits);
    }

    /// <summary>The slots that are in either set.</summary>
    public SlotSet Union(SlotSet other)
    {
        ArgumentNullException.ThrowIfNull(other);
        if (other.IsEmpty)
        {
            return this;
        }

        return IsEmpty ? other : Combine(other, static (a, b) => a | b);
    }

    /// <summary>The slots of this set that are not in the other one.</summary>
    public SlotSet Except(SlotSet other)
    {
        ArgumentNullException.ThrowIfNull(other);
        return other.IsEmpty || IsEmpty ? this : Combine(other, static (a, b) => a & ~b);
    }

    /// <summary>The slots that are in both sets.</summary>
    public SlotSet Intersect(SlotSet other)
    {
        ArgumentNullException.ThrowIfNull(other);
        if (IsEmpty)
        {
            return this;
        }

        return other.IsEmpty ? other : Combine(other, static (a, b) => a & b);
    }

    /// <summary>Whether both sets have a common slot.</summary>
    public bool Overlaps(SlotSet other)
    {
        ArgumentNullException.ThrowIfNull(other);
        for (var i = 0; i < Words; i++)
        {
            if ((_bits[i] & other._bits[i]) != 0)
            {
                return true;
            }
        }

        return false;
    }

    /// <summary>Whether all slots of this set are in the other one.</summary>
    public bool IsSubsetOf(SlotSet other)
    {
        ArgumentNullException.ThrowIfNull(other);
        for (var i = 0; i < Words; i++)
        {
            if ((_bits[i] & ~other._bits[i]) != 0)
            {
                return false;
            }
        }

        return true;
    }

    /// <summary>The lowest <paramref name="count"/> slots, or all if there are fewer.</summary>
    public SlotSet Take(int count) => count >= Count ? this : Of(Slots().Take(Math.Max(0, count)));

    /// <summary>The slots, in order. Enumerating them allocates nothing.</summary>
    public SlotSequence Slots() => new(_bits);

    /// <summary>One bit for each slot: slot 0 is the lowest bit of the first byte.</summary>
    public byte[] Bitmap()
    {
        var bitmap = new byte[BitmapBytes];
        for (var i = 0; i < Words; i++)
        {
            BinaryPrimitives.WriteUInt64LittleEndian(bitmap.AsSpan(i * 8), _bits[i]);
        }

        return bitmap;
    }

    /// <summary>Reads a <see cref="Bitmap"/>.</summary>
    public static SlotSet OfBitmap(ReadOnlySpan<byte> bitmap)
    {
        var bits = new ulong[Words];
        for (var i = 0; i < Words; i++)
        {
            bits[i] = BinaryPrimitives.ReadUInt64LittleEndian(bitmap[(i * 8)..]);
        }

        return new SlotSet(bits);
    }

    /// <summary>The slots as the fewest ranges, in order.</summary>
    public IReadOnlyList<SlotRange> Ranges() => _ranges ??= FindRanges();

    private SlotRange[] FindRanges()
    {
        var ranges = new List<SlotRange>();
        var rangeStart = 0;
        var lastBitOfPreviousWord = 0UL;

        // The loop visits an extra empty word at the end, which closes a range that includes the last slot.
        for (var i = 0; i <= Words; i++)
        {
            // An edge is a bit that differs from the one before it: a range begins there, or has just ended.
            var word = i < Words ? _bits[i] : 0;
            var precedingBits = (word << 1) | lastBitOfPreviousWord;
            var edges = word ^ precedingBits;
            while (edges != 0)
            {
                var bit = BitOperations.TrailingZeroCount(edges);
                var slot = (i * 64) + bit;
                var isInSet = (word & (1UL << bit)) != 0;
                if (isInSet)
                {
                    rangeStart = slot;
                }
                else
                {
                    ranges.Add(new SlotRange(new Slot((ushort)rangeStart), new Slot((ushort)(slot - 1))));
                }

                edges &= edges - 1; // Clears the lowest set bit.
            }

            lastBitOfPreviousWord = word >> 63;
        }

        return [.. ranges];
    }

    /// <inheritdoc/>
    public bool Equals(SlotSet? other) => other is not null && _bits.AsSpan().SequenceEqual(other._bits);

    /// <inheritdoc/>
    public override bool Equals(object? obj) => Equals(obj as SlotSet);

    /// <inheritdoc/>
    public override int GetHashCode()
    {
        var hash = 0UL;
        foreach (var word in _bits)
        {
            hash = BitOperations.RotateLeft(hash, 5) ^ (word * 0x9E3779B97F4A7C15UL);
        }

        return (int)(hash ^ (hash >> 32));
    }

    /// <summary>The ranges, separated by spaces; only the number of slots and ranges if there are many.</summary>
    public override string ToString()
    {
        var ranges = Ranges();
        if (ranges.Count > 16)
        {
            return $"{Count} slots in {ranges.Count} ranges";
        }

        var text = new StringBuilder();
        foreach (var range in ranges)
        {
            text.Append(text.Length == 0 ? "" : " ").Append(range);
        }

        return text.Length == 0 ? "no slots" : text.ToString();
    }

    private SlotSet Combine(SlotSet other, Func<ulong, ulong, ulong> combineWords)
    {
        var bits = new ulong[Words];
        for (var i = 0; i < Words; i++)
        {
            bits[i] = combineWords(_bits[i], other._bits[i]);
        }

        return new SlotSet(bits);
    }

    private ushort[] CountBeforeEachWord()
    {
        var countBeforeWord = new ushort[Words];
        var count = 0;
        for (var i = 0; i < Words; i++)
        {
            countBeforeWord[i] = (ushort)count;
            count += BitOperations.PopCount(_bits[i]);
        }

        return countBeforeWord;
    }
}
