using System.Text;

namespace Flotilla.Wire.Rpc.Streams;

/// <summary>
/// Encodes the headers of a stream between nodes, as HPACK without a dynamic table (RFC 7541, section 6.2.2). The decoder handles only what
/// Kestrel sends to a peer that has announced a table of size 0. Kestrel never uses Huffman coding, so the decoder rejects it.
/// </summary>
internal static class HeaderBlock
{
    private const byte Indexed = 0x80;
    private const byte IncrementalIndexing = 0x40;
    private const byte TableSizeUpdate = 0x20;
    private const byte Huffman = 0x80;
    private const byte MoreBytesFollow = 0x80;
    private const byte LowSevenBits = 0x7F;

    // Entries 8 to 14 of the static table are the status (RFC 7541, appendix A). Its other names are not needed here.
    private const int FirstStatus = 8;
    private static readonly string[] Statuses = ["200", "204", "206", "304", "400", "404", "500"];

    /// <summary>Encodes headers as literals.</summary>
    public static byte[] Write(IEnumerable<KeyValuePair<string, string>> headers)
    {
        using var block = new MemoryStream();
        foreach (var (name, value) in headers)
        {
            block.WriteByte(0); // A literal header with a literal name, which is not added to any table.
            WriteText(block, name);
            WriteText(block, value);
        }

        return block.ToArray();
    }

    /// <summary>Decodes headers. Names from the static table are lost, except for the status.</summary>
    /// <exception cref="RpcException">The headers are malformed.</exception>
    public static List<KeyValuePair<string, string>> Read(ReadOnlySpan<byte> block)
    {
        var headers = new List<KeyValuePair<string, string>>();
        while (!block.IsEmpty)
        {
            var first = block[0];
            if ((first & Indexed) != 0)
            {
                // Both the name and the value are in the static table.
                var index = ReadNumber(ref block, bits: 7);
                headers.Add(new(NameAt(index), IsStatus(index) ? Statuses[index - FirstStatus] : ""));
            }
            else if ((first & IncrementalIndexing) == 0 && (first & TableSizeUpdate) != 0)
            {
                ReadNumber(ref block, bits: 5); // The new size does not matter, because no dynamic table is kept.
            }
            else
            {
                // The value is a literal. The name is a literal too if the index is 0, and otherwise in the static table.
                var index = ReadNumber(ref block, bits: (first & IncrementalIndexing) != 0 ? 6 : 4);
                var name = index == 0 ? ReadText(ref block) : NameAt(index);
                headers.Add(new(name, ReadText(ref block)));
            }
        }

        return headers;
    }

    private static bool IsStatus(int index) => index >= FirstStatus && index < FirstStatus + Statuses.Length;

    private static string NameAt(int index) => IsStatus(index) ? ":status" : "";

    private static void WriteText(MemoryStream block, string text)
    {
        var bytes = Encoding.Latin1.GetBytes(text);
        WriteLength(block, bytes.Length);
        block.Write(bytes);
    }

    // Writes an integer with a prefix of 7 bits (RFC 7541, section 5.1).
    private static void WriteLength(MemoryStream block, int length)
    {
        const int prefixMax = 127;
        if (length < prefixMax)
        {
            block.WriteByte((byte)length);
            return;
        }

        // A full prefix means that the remainder follows, 7 bits per byte.
        block.WriteByte(prefixMax);
        var remainder = length - prefixMax;
        while (remainder > LowSevenBits)
        {
            block.WriteByte((byte)(remainder | MoreBytesFollow));
            remainder >>= 7;
        }

        block.WriteByte((byte)remainder);
    }

    private static string ReadText(ref ReadOnlySpan<byte> block)
    {
        if (!block.IsEmpty && (block[0] & Huffman) != 0)
        {
            throw RpcException.Protocol(RpcCode.Internal, "a header in Huffman's code came on a stream between nodes");
        }

        var length = ReadNumber(ref block, bits: 7);
        if (length > block.Length)
        {
            throw Malformed();
        }

        var text = Encoding.Latin1.GetString(block[..length]);
        block = block[length..];
        return text;
    }

    /// <summary>Reads a number that begins in the last bits of a byte (RFC 7541, section 5.1).</summary>
    private static int ReadNumber(ref ReadOnlySpan<byte> block, int bits)
    {
        if (block.IsEmpty)
        {
            throw Malformed();
        }

        var prefixMax = (1 << bits) - 1;
        var number = block[0] & prefixMax;
        block = block[1..];
        if (number < prefixMax)
        {
            return number;
        }

        // The prefix is full, so the remainder follows, 7 bits per byte. Three bytes are enough for any header here.
        for (var shift = 0; shift <= 14 && !block.IsEmpty; shift += 7)
        {
            var next = block[0];
            block = block[1..];
            number += (next & LowSevenBits) << shift;
            if ((next & MoreBytesFollow) == 0)
            {
                return number;
            }
        }

        throw Malformed();
    }

    private static RpcException Malformed() =>
        RpcException.Protocol(RpcCode.Internal, "the headers of a stream between nodes can't be read");
}
