using System.Buffers.Text;

namespace Flotilla.Primitives;

/// <summary>Counters and the integer arguments of Redis commands, as decimal text.</summary>
public static class IntegerText
{
    /// <summary>
    /// Reads a number without a plus sign, leading zeros, spaces or "-0". So each number has one text, and other texts are never taken
    /// for counters.
    /// </summary>
    public static bool TryParse(ReadOnlySpan<byte> text, out long number)
    {
        number = 0;
        var digits = text.StartsWith("-"u8) ? text[1..] : text;
        var startsWithNonZeroDigit = digits is [>= (byte)'1' and <= (byte)'9', ..];
        if (!startsWithNonZeroDigit && !text.SequenceEqual("0"u8))
        {
            return false;
        }

        return Utf8Parser.TryParse(text, out number, out var consumed) && consumed == text.Length;
    }
}
