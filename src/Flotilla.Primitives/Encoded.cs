using System.Numerics;

namespace Flotilla.Primitives;

/// <summary>
/// The basic encodings that the formats of logs, snapshots, messages and gossip share. A <c>varint</c> is an unsigned LEB128 number of at
/// most 64 bits, in its shortest form. A <c>bytes</c> field is a varint length, followed by that many bytes. The write methods take a span
/// with enough space and the position to write at, and return the position after what they wrote.
/// </summary>
public static class Encoded
{
    /// <summary>Bytes of the longest varint.</summary>
    public const int MaxVarintBytes = 10;

    /// <summary>The length of a number as a varint.</summary>
    public static int VarintSize(ulong value)
    {
        var significantBits = 64 - BitOperations.LeadingZeroCount(value | 1); // Zero needs one bit too.
        return (significantBits + 6) / 7; // Each byte holds 7 bits; round up.
    }

    /// <summary>The encoded size of this many bytes, including their length prefix.</summary>
    public static int BytesSize(int length) => checked(VarintSize((uint)length) + length);

    /// <summary>Writes a varint, and returns the position after it.</summary>
    public static int WriteVarint(Span<byte> to, int at, ulong value)
    {
        while (value >= 0x80)
        {
            to[at++] = (byte)(value | 0x80);
            value >>= 7;
        }

        to[at] = (byte)value;
        return at + 1;
    }

    /// <summary>Writes a length and the bytes, and returns the position after them.</summary>
    public static int WriteBytes(Span<byte> to, int at, ReadOnlySpan<byte> bytes)
    {
        at = WriteVarint(to, at, (uint)bytes.Length);
        bytes.CopyTo(to[at..]);
        return at + bytes.Length;
    }

    /// <summary>Maps a signed number so that one near zero has a short varint.</summary>
    public static ulong ZigZag(long value) => (ulong)((value << 1) ^ (value >> 63));

    /// <summary>Undoes <see cref="ZigZag"/>.</summary>
    public static long UnZigZag(ulong value) => (long)(value >> 1) ^ -(long)(value & 1);
}
