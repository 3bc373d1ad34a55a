using System.Buffers.Binary;
using Flotilla.Primitives;

namespace Flotilla.Topology.Sealing;

/// <summary>
/// The envelope of all gossip on the wire and on the disk: kind, format, length of the body (varint), the body, and the CRC32C
/// (little-endian) of everything before it. So a flipped bit is detected (hazard 53). In July 2008 one flipped bit in
/// unchecksummed gossip stopped Amazon S3 for eight hours.
/// </summary>
internal static class Seal
{
    /// <summary>The only format so far. Readers reject others, and skip unknown bytes after the known fields.</summary>
    public const byte Format = 1;

    /// <summary>The size of the shortest sealed message, in bytes. Its body is empty, so the length takes one byte.</summary>
    public const int MinLength = KindAndFormatBytes + 1 + ChecksumBytes;

    /// <summary>The size of the checksum at the end, in bytes.</summary>
    public const int ChecksumBytes = sizeof(uint);

    private const int KindAndFormatBytes = 2;

    /// <summary>The sealed size of a body of this length, in bytes.</summary>
    public static int LengthOf(int body) => KindAndFormatBytes + Encoded.VarintSize((uint)body) + body + ChecksumBytes;

    /// <summary>Seals a body.</summary>
    public static byte[] Close(byte kind, ReadOnlySpan<byte> body)
    {
        var bytes = new byte[LengthOf(body.Length)];
        bytes[0] = kind;
        bytes[1] = Format;
        var checksumAt = Encoded.WriteBytes(bytes, KindAndFormatBytes, body);
        BinaryPrimitives.WriteUInt32LittleEndian(bytes.AsSpan(checksumAt), Crc32C.Compute(0, bytes.AsSpan(0, checksumAt)));
        return bytes;
    }

    /// <summary>Opens a sealed message and reads its body. It never throws, whatever the bytes are.</summary>
    /// <param name="bytes">Exactly the result of <see cref="Close"/>.</param>
    /// <param name="read">Reads the body.</param>
    /// <param name="problem">Why the message is invalid; null if it is valid.</param>
    /// <returns>What was read; the default if the message is invalid.</returns>
    public static T? Read<T>(ReadOnlyMemory<byte> bytes, BodyReader<T> read, out string? problem)
    {
        problem = RefusalOf(bytes.Span);
        if (problem is not null)
        {
            return default;
        }

        try
        {
            var from = new EncodedReader<MalformedBodyException>(bytes[KindAndFormatBytes..^ChecksumBytes]);
            from.Require(from.Varint(int.MaxValue) == (uint)from.Remaining, "its length is wrong");
            return read(bytes.Span[0], ref from);
        }
        catch (MalformedBodyException e)
        {
            problem = e.Message;
            return default;
        }
    }

    // Detects the usual faults without throwing an exception. Returns null if there is none.
    private static string? RefusalOf(ReadOnlySpan<byte> bytes)
    {
        if (bytes.Length < MinLength)
        {
            return "it is too short";
        }

        // The checksum is verified before the format, because a damaged message may name any format.
        var storedChecksum = BinaryPrimitives.ReadUInt32LittleEndian(bytes[^ChecksumBytes..]);
        if (Crc32C.Compute(0, bytes[..^ChecksumBytes]) != storedChecksum)
        {
            return "its checksum is wrong";
        }

        var format = bytes[1];
        return format == Format ? null : $"its format is {format}, and this release reads {Format}";
    }
}

/// <summary>Reads the body of a sealed message of a kind.</summary>
internal delegate T BodyReader<out T>(byte kind, ref EncodedReader<MalformedBodyException> from);

/// <summary>A body is malformed although its checksum is right. <see cref="Seal.Read{T}"/> catches it.</summary>
internal sealed class MalformedBodyException(string message) : Exception(message), IMalformed
{
    static Exception IMalformed.At(string what, int offset) => new MalformedBodyException(what);
}
