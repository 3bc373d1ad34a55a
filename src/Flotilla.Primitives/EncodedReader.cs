using System.Buffers.Binary;
using System.Runtime.CompilerServices;

namespace Flotilla.Primitives;

/// <summary>The exception that a format throws for malformed bytes.</summary>
public interface IMalformed
{
    /// <summary>The exception for <paramref name="what"/> at an offset.</summary>
    static abstract Exception At(string what, int offset);
}

/// <summary>Reads what <see cref="Encoded"/> wrote, and accepts nothing else. So each value has exactly one encoding.</summary>
/// <typeparam name="TMalformed">The format's exception.</typeparam>
public ref struct EncodedReader<TMalformed>(ReadOnlyMemory<byte> bytes)
    where TMalformed : IMalformed
{
    private readonly ReadOnlyMemory<byte> _memory = bytes;
    private readonly ReadOnlySpan<byte> _span = bytes.Span;

    /// <summary>The position, in bytes.</summary>
    public int At { get; private set; }

    /// <summary>The number of unread bytes.</summary>
    public readonly int Remaining => _span.Length - At;

    /// <summary>Reads one byte.</summary>
    public byte Byte() => Remaining > 0 ? _span[At++] : throw Truncated();

    /// <summary>Reads two bytes, little-endian.</summary>
    public ushort UInt16() => BinaryPrimitives.ReadUInt16LittleEndian(Take(sizeof(ushort)).Span);

    /// <summary>Reads eight bytes with a sign, little-endian.</summary>
    public long Int64() => unchecked((long)UInt64());

    /// <summary>Reads eight bytes, little-endian.</summary>
    public ulong UInt64()
    {
        if (Remaining < sizeof(ulong))
        {
            throw Truncated();
        }

        var value = BinaryPrimitives.ReadUInt64LittleEndian(_span[At..]);
        At += sizeof(ulong);
        return value;
    }

    /// <summary>Reads what <see cref="EncodedWriter.UInt128"/> wrote.</summary>
    public UInt128 UInt128() => BinaryPrimitives.ReadUInt128LittleEndian(Take(16).Span);

    /// <summary>Reads a varint, which must not exceed <paramref name="max"/>.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public ulong Varint(ulong max)
    {
        // Most numbers are lengths of one byte.
        if (Remaining > 0 && _span[At] is < 0x80 and var small && small <= max)
        {
            At++;
            return small;
        }

        return AnyVarint(max);
    }

    /// <summary>Reads a varint, which must be within these bounds.</summary>
    public int Int32(int min, int max)
    {
        var start = At;
        var value = (int)Varint((uint)max);
        return value >= min ? value : throw TMalformed.At($"the number {value} is too small", start);
    }

    /// <summary>A length and that many bytes, as a slice of the input.</summary>
    public ReadOnlyMemory<byte> Bytes() => Take((int)Varint(int.MaxValue));

    /// <summary>This many bytes, as a slice of the input.</summary>
    public ReadOnlyMemory<byte> Take(int length)
    {
        if (length > Remaining)
        {
            throw Truncated();
        }

        var start = At;
        At += length;
        return _memory.Slice(start, length);
    }

    /// <summary>Throws unless <paramref name="holds"/>.</summary>
    public readonly void Require(bool holds, string otherwise)
    {
        if (!holds)
        {
            throw TMalformed.At(otherwise, At);
        }
    }

    private ulong AnyVarint(ulong max)
    {
        var unread = _span[At..];
        ulong value = 0;
        for (var i = 0; i < unread.Length; i++)
        {
            var current = unread[i];
            var exceeds64Bits = i == Encoded.MaxVarintBytes - 1 && current > 1;
            var isNotShortestForm = current == 0 && i > 0;
            if (exceeds64Bits || isNotShortestForm)
            {
                throw TMalformed.At("a number is too long", At);
            }

            // Each byte holds 7 bits, the lowest first. Its top bit is set if more bytes follow.
            value |= (ulong)(current & 0x7F) << (7 * i);
            if (current < 0x80)
            {
                if (value > max)
                {
                    throw TooLarge(value);
                }

                At += i + 1;
                return value;
            }
        }

        At = _span.Length;
        throw Truncated();
    }

    private readonly Exception Truncated() => TMalformed.At("it ends too early", At);

    private readonly Exception TooLarge(ulong value) => TMalformed.At($"the number {value} is too large", At);
}
