using System.Text;
using Flotilla.Primitives;

namespace Flotilla.Topology.Sealing;

/// <summary>
/// Reads and writes the strings and counts in gossip messages, and validates them. A <c>text</c> is a varint length followed by that many
/// visible ASCII characters. Length 0 stands for null.
/// </summary>
internal static class TextEncoding
{
    public static void Text(this EncodedWriter to, string? text, int maxLength)
    {
        if (text is not null && (text.Length < 1 || text.Length > maxLength || text.AsSpan().ContainsAnyExceptInRange('!', '~')))
        {
            throw new ArgumentException($"'{text}' is not 1 to {maxLength} visible ASCII characters.", nameof(text));
        }

        to.Bytes(Encoding.ASCII.GetBytes(text ?? ""));
    }

    /// <summary>A text, or null.</summary>
    public static string? Text(this ref EncodedReader<MalformedBodyException> from, int maxLength)
    {
        var text = from.Take((int)from.Varint((uint)maxLength)).Span;
        from.Require(!text.ContainsAnyExceptInRange((byte)'!', (byte)'~'), "a text has characters other than visible ASCII");
        return text.IsEmpty ? null : Encoding.ASCII.GetString(text);
    }

    /// <summary>A text that must not be empty.</summary>
    public static string Name(this ref EncodedReader<MalformedBodyException> from, int maxLength)
    {
        var text = from.Text(maxLength);
        from.Require(text is not null, "a name is empty");
        return text!;
    }

    /// <summary>Reads a count of items of at least <paramref name="minBytes"/> each. Throws unless enough bytes remain for them.</summary>
    public static int Count(this ref EncodedReader<MalformedBodyException> from, int max, int minBytes)
    {
        var count = (int)from.Varint((uint)max);
        from.Require((long)count * minBytes <= from.Remaining, "it ends too early");
        return count;
    }
}
