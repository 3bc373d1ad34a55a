using System.Buffers;
using System.Buffers.Text;
using System.Text;

namespace Flotilla.Server.Http;

/// <summary>Decodes the raw request target to bytes, exactly once (RFC 3986, section 2.1).</summary>
internal static class PercentEncoding
{
    /// <summary>
    /// Decodes <paramref name="text"/>. False if a <c>%</c> is not followed by two hex digits, or for a character beyond ASCII,
    /// which the server normally refuses earlier.
    /// </summary>
    /// <param name="text">A part of the raw target.</param>
    /// <param name="plusIsSpace">True for query values, as HTML forms write them; false for paths.</param>
    /// <param name="bytes">The bytes, in a new array that belongs to the caller.</param>
    public static bool TryDecode(ReadOnlySpan<char> text, bool plusIsSpace, out byte[] bytes)
    {
        var escapes = text.Count('%');
        if (escapes == 0)
        {
            bytes = text.IsEmpty ? [] : new byte[text.Length];
            if (Ascii.FromUtf16(text, bytes, out _) != OperationStatus.Done)
            {
                return false;
            }

            if (plusIsSpace)
            {
                bytes.AsSpan().Replace((byte)'+', (byte)' ');
            }

            return true;
        }

        bytes = [];

        // An escape has three characters, such as %2F, and becomes one byte.
        if (escapes * 3 > text.Length)
        {
            return false;
        }

        var decoded = new byte[text.Length - (2 * escapes)];
        var decodedBytes = 0;
        for (var i = 0; i < text.Length; i++)
        {
            var c = text[i];
            if (decodedBytes == decoded.Length)
            {
                // The output was sized for complete escapes. It is full before the text ends only if an escape is incomplete.
                return false;
            }

            if (c == '%')
            {
                if (i + 2 >= text.Length || !char.IsAsciiHexDigit(text[i + 1]) || !char.IsAsciiHexDigit(text[i + 2]))
                {
                    return false;
                }

                decoded[decodedBytes++] = (byte)((HexDigitValue(text[i + 1]) << 4) | HexDigitValue(text[i + 2]));
                i += 2;
            }
            else if (!char.IsAscii(c))
            {
                return false;
            }
            else
            {
                decoded[decodedBytes++] = plusIsSpace && c == '+' ? (byte)' ' : (byte)c;
            }
        }

        bytes = decoded;
        return true;
    }

    /// <summary>Decodes a percent-encoded base64 value in either alphabet (RFC 4648, sections 4 and 5), with or without padding.</summary>
    public static bool TryDecodeBase64(ReadOnlySpan<char> text, out byte[] bytes)
    {
        bytes = [];
        if (!TryDecode(text, plusIsSpace: false, out var encoded))
        {
            return false;
        }

        encoded.AsSpan().Replace((byte)'+', (byte)'-');
        encoded.AsSpan().Replace((byte)'/', (byte)'_');
        if (!Base64Url.IsValid(encoded, out var length))
        {
            return false;
        }

        bytes = new byte[length];
        return Base64Url.TryDecodeFromUtf8(encoded, bytes, out var written) && written == length;
    }

    private static int HexDigitValue(char c) => char.IsAsciiDigit(c) ? c - '0' : char.ToLowerInvariant(c) - 'a' + 10;
}
