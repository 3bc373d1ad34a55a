using System.Numerics;
using System.Runtime.InteropServices;

namespace Flotilla.Redis.Bitmaps;

/// <summary>The bits of a string. Bit 0 is the highest of the first byte, and all behind the end are 0.</summary>
internal static class Bits
{
    /// <summary>Up to 64 bits as a number.</summary>
    public static ulong Read(ReadOnlySpan<byte> bytes, long offset, int width = 1)
    {
        var number = 0UL;
        for (var at = offset; at < offset + width; at++)
        {
            var isSet = at / 8 < bytes.Length && (bytes[(int)(at / 8)] & MaskOf(at)) != 0;
            number = (number << 1) | (isSet ? 1UL : 0);
        }

        return number;
    }

    /// <summary>Writes the lowest bits of a number.</summary>
    public static void Write(Span<byte> bytes, long offset, int width, ulong number)
    {
        for (var at = offset + width - 1; at >= offset; at--)
        {
            ref var target = ref bytes[(int)(at / 8)];
            target = (byte)((number & 1) == 1 ? target | MaskOf(at) : target & ~MaskOf(at));
            number >>= 1;
        }
    }

    /// <summary>Counts the set bits from one offset (inclusive) to another (exclusive).</summary>
    public static long Count(ReadOnlySpan<byte> bytes, long from, long to)
    {
        // Round both offsets down to 64-bit words, count these words, and then correct for the rounding at both ends.
        var count = 0L;
        foreach (var word in MemoryMarshal.Cast<byte, ulong>(bytes)[(int)(from / 64)..(int)(to / 64)])
        {
            count += BitOperations.PopCount(word);
        }

        return count - CountInWordBefore(bytes, from) + CountInWordBefore(bytes, to);
    }

    /// <summary>The first bit with the given value from one offset (inclusive) to another (exclusive); null if there is none.</summary>
    public static long? Find(ReadOnlySpan<byte> bytes, long from, long to, bool isOne)
    {
        for (var at = from; at < to; at++)
        {
            if (at % 8 == 0)
            {
                // Skip the whole bytes that cannot contain the wanted bit.
                var skipped = bytes[(int)(at / 8)..].IndexOfAnyExcept(isOne ? byte.MinValue : byte.MaxValue);
                at = skipped < 0 ? to : at + (8L * skipped);
            }

            if (at < to && Read(bytes, at) == (isOne ? 1UL : 0))
            {
                return at;
            }
        }

        return null;
    }

    /// <summary>Counts the set bits between the start of an offset's 64-bit word and that offset.</summary>
    private static int CountInWordBefore(ReadOnlySpan<byte> bytes, long at) =>
        BitOperations.PopCount(Read(bytes, at / 64 * 64, (int)(at % 64)));

    private static int MaskOf(long offset) => 0x80 >> (int)(offset % 8);
}
