using System.Buffers;
using System.Buffers.Binary;

namespace Flotilla.Primitives;

/// <summary>Writes the elements of <see cref="Encoded"/> into a growing buffer.</summary>
public sealed class EncodedWriter(int capacity = 256)
{
    private readonly ArrayBufferWriter<byte> _to = new(Math.Max(1, capacity));

    /// <summary>Bytes written so far.</summary>
    public int Length => _to.WrittenCount;

    /// <summary>What was written; valid until the next write.</summary>
    public ReadOnlyMemory<byte> Written => _to.WrittenMemory;

    /// <summary>Writes one byte.</summary>
    public void Byte(byte value)
    {
        _to.GetSpan(1)[0] = value;
        _to.Advance(1);
    }

    /// <summary>Writes two bytes, little-endian.</summary>
    public void UInt16(ushort value)
    {
        BinaryPrimitives.WriteUInt16LittleEndian(_to.GetSpan(sizeof(ushort)), value);
        _to.Advance(sizeof(ushort));
    }

    /// <summary>Writes eight bytes with a sign, little-endian.</summary>
    public void Int64(long value) => UInt64(unchecked((ulong)value));

    /// <summary>Writes eight bytes, little-endian.</summary>
    public void UInt64(ulong value)
    {
        BinaryPrimitives.WriteUInt64LittleEndian(_to.GetSpan(sizeof(ulong)), value);
        _to.Advance(sizeof(ulong));
    }

    /// <summary>Writes sixteen bytes.</summary>
    public void UInt128(UInt128 value)
    {
        BinaryPrimitives.WriteUInt128LittleEndian(_to.GetSpan(16), value);
        _to.Advance(16);
    }

    /// <summary>Writes a varint.</summary>
    public void Varint(ulong value) => _to.Advance(Encoded.WriteVarint(_to.GetSpan(Encoded.MaxVarintBytes), 0, value));

    /// <summary>Writes a length, and then the bytes.</summary>
    public void Bytes(ReadOnlySpan<byte> bytes) => _to.Advance(Encoded.WriteBytes(_to.GetSpan(Encoded.BytesSize(bytes.Length)), 0, bytes));

    /// <summary>Writes bytes without their length.</summary>
    public void Append(ReadOnlySpan<byte> bytes)
    {
        bytes.CopyTo(_to.GetSpan(bytes.Length));
        _to.Advance(bytes.Length);
    }

    /// <summary>Forgets what was written.</summary>
    public void Clear() => _to.ResetWrittenCount();

    /// <summary>A copy of what was written.</summary>
    public byte[] ToArray() => _to.WrittenSpan.ToArray();
}
