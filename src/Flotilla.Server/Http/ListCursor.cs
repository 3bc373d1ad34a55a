using System.Buffers.Binary;
using System.Buffers.Text;

namespace Flotilla.Server.Http;

/// <summary>
/// The opaque cursor of a listing: a format byte, the length of the prefix, and the next key (which begins with the prefix), as
/// base64url. It has all that the next page needs, so it works at any node and never expires. The .NET client writes this
/// format itself to begin a scan at a key, so nodes must always read it.
/// </summary>
internal static class ListCursor
{
    private const byte Format = 1;
    private const int HeaderBytes = sizeof(byte) + sizeof(ushort); // The format and the length of the prefix.

    /// <summary>The cursor for a page that begins at <paramref name="next"/>.</summary>
    public static string Encode(int prefixLength, ReadOnlySpan<byte> next)
    {
        var bytes = new byte[HeaderBytes + next.Length];
        bytes[0] = Format;
        BinaryPrimitives.WriteUInt16BigEndian(bytes.AsSpan(1), checked((ushort)prefixLength));
        next.CopyTo(bytes.AsSpan(HeaderBytes));
        return Base64Url.EncodeToString(bytes);
    }

    /// <summary>Reads <c>prefix</c> and <c>cursor</c> of a listing's query. Returns null, or the error for the client.</summary>
    public static string? TryParseRange(in QueryParameters query, out ReadOnlyMemory<byte> prefix, out ReadOnlyMemory<byte> from)
    {
        prefix = from = default;
        if (!PercentEncoding.TryDecode(query.Prefix, plusIsSpace: true, out var queryPrefix))
        {
            return "\"prefix\" is not percent-encoded as it should be: a % must be followed by two hex digits.";
        }

        if (query.Cursor.IsEmpty)
        {
            prefix = queryPrefix;
            return null;
        }

        if (!TryDecode(query.Cursor, out prefix, out from))
        {
            return "\"cursor\" must come from an earlier page of a listing.";
        }

        var isOfOtherPrefix = query.Has(Parameters.Prefix) && !prefix.Span.SequenceEqual(queryPrefix);
        return isOfOtherPrefix ? "\"cursor\" belongs to a listing of another prefix." : null;
    }

    /// <summary>Reads a cursor. False if <see cref="Encode"/> can't have written it.</summary>
    public static bool TryDecode(ReadOnlySpan<char> text, out ReadOnlyMemory<byte> prefix, out ReadOnlyMemory<byte> next)
    {
        prefix = next = default;
        if (!PercentEncoding.TryDecodeBase64(text, out var bytes) || bytes.Length <= HeaderBytes || bytes[0] != Format)
        {
            return false;
        }

        var length = BinaryPrimitives.ReadUInt16BigEndian(bytes.AsSpan(1));
        if (length > bytes.Length - HeaderBytes)
        {
            return false;
        }

        next = bytes.AsMemory(HeaderBytes);
        prefix = next[..length];
        return true;
    }
}
