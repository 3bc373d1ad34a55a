using System.Buffers.Binary;

namespace Flotilla.Wire.Rpc.Streams;

/// <summary>The kinds of HTTP/2 frames that a connection with one stream needs (RFC 9113, section 6). Others are ignored.</summary>
internal enum FrameType : byte
{
    Data = 0,
    Headers = 1,
    ResetStream = 3,
    Settings = 4,
    Ping = 6,
    GoAway = 7,
    WindowUpdate = 8,
    Continuation = 9,
}

/// <summary>The nine bytes before each HTTP/2 frame (RFC 9113, section 4.1).</summary>
/// <param name="Length">The length of the payload in bytes.</param>
/// <param name="Type">The kind of the frame.</param>
/// <param name="Flags">Their meaning depends on the kind.</param>
/// <param name="Stream">The stream's number; 0 for the whole connection.</param>
internal readonly record struct FrameHead(int Length, FrameType Type, byte Flags, int Stream)
{
    /// <summary>The length of this head.</summary>
    public const int Bytes = 9;

    /// <summary>The longest payload. Every HTTP/2 implementation accepts this length.</summary>
    public const int MaxLength = 16384;

    /// <summary>For DATA and HEADERS: this frame ends the sender's direction of the stream.</summary>
    public const byte EndStream = 1;

    /// <summary>For SETTINGS and PING: this frame acknowledges one of the receiver's.</summary>
    public const byte Ack = 1;

    /// <summary>For HEADERS: no CONTINUATION follows.</summary>
    public const byte EndHeaders = 4;

    /// <summary>For DATA and HEADERS: the payload begins with the length of the padding at its end.</summary>
    public const byte Padded = 8;

    /// <summary>For HEADERS: the payload begins with five bytes about priorities.</summary>
    public const byte Priority = 0x20;

    /// <summary>Reads a head from the beginning of <paramref name="from"/>.</summary>
    public static FrameHead Read(ReadOnlySpan<byte> from)
    {
        var length = (from[0] << 16) | (from[1] << 8) | from[2];
        var stream = (int)(BinaryPrimitives.ReadUInt32BigEndian(from[5..]) & int.MaxValue); // The highest bit is reserved.
        return new FrameHead(length, (FrameType)from[3], Flags: from[4], stream);
    }

    /// <summary>Writes the head to the beginning of <paramref name="to"/>.</summary>
    public void Write(Span<byte> to)
    {
        BinaryPrimitives.WriteUInt32BigEndian(to, ((uint)Length << 8) | (uint)Type); // Three bytes of length, and one for the type.
        to[4] = Flags;
        BinaryPrimitives.WriteInt32BigEndian(to[5..], Stream);
    }
}
