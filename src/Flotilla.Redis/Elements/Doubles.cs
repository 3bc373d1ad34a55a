using System.Buffers;
using System.Globalization;
using System.Text;
using Flotilla.Primitives;

namespace Flotilla.Redis.Elements;

/// <summary>Floating-point numbers as Redis 7.2 reads and writes them.</summary>
internal static class Doubles
{
    public const string Invalid = "ERR value is not a valid float";

    private const NumberStyles Style = NumberStyles.AllowDecimalPoint | NumberStyles.AllowExponent;

    private static readonly SearchValues<byte> Characters = SearchValues.Create("0123456789.eE+-"u8);

    /// <summary>Reads a score. It may be infinite, but must not be rounded to infinity or to zero.</summary>
    public static bool TryParse(ReadOnlySpan<byte> text, out double number) => TryRead(text, out number, out var isInRange) && isInRange;

    /// <summary>Reads the end of a range. It may also be empty, or begin with spaces.</summary>
    public static bool TryParseLoosely(ReadOnlySpan<byte> text, out double number, out bool isInRange) =>
        TryRead(text.IsEmpty ? "0"u8 : text.TrimStart(" \t\n\v\f\r"u8), out number, out isInRange);

    /// <summary>The shortest text that parses back to this number.</summary>
    public static byte[] TextOf(double number) => Encoding.ASCII.GetBytes(DoubleText.Of(number));

    public static void Score(this ReplyWriter reply, double? score)
    {
        if (score is { } number)
        {
            reply.Double(TextOf(number));
        }
        else
        {
            reply.Null();
        }
    }

    /// <summary>
    /// Parses a decimal number, an infinity or a hexadecimal integer, each with an optional sign. <c>isInRange</c> is false if a decimal
    /// number overflows to infinity, or underflows to zero.
    /// </summary>
    private static bool TryRead(ReadOnlySpan<byte> text, out double number, out bool isInRange)
    {
        var unsigned = text is [(byte)'-' or (byte)'+', .. var rest] ? rest : text;
        number = 0;
        isInRange = true;
        if (TryReadShortInteger(unsigned, out var exact))
        {
            number = exact;
        }
        else if (!unsigned.ContainsAnyExcept(Characters) && double.TryParse(unsigned, Style, CultureInfo.InvariantCulture, out number))
        {
            var exponentAt = unsigned.IndexOfAny("eE"u8);
            var mantissa = exponentAt >= 0 ? unsigned[..exponentAt] : unsigned;
            var hasUnderflowed = number == 0 && mantissa.ContainsAnyInRange((byte)'1', (byte)'9');
            isInRange = double.IsFinite(number) && !hasUnderflowed;
        }
        else if (Ascii.EqualsIgnoreCase(unsigned, "inf"u8) || Ascii.EqualsIgnoreCase(unsigned, "infinity"u8))
        {
            number = double.PositiveInfinity;
        }
        else if (unsigned is [(byte)'0', (byte)'x' or (byte)'X', .., not 0] // .NET would accept a trailing NUL byte.
            && ulong.TryParse(unsigned[2..], NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture, out var integer))
        {
            number = integer;
        }
        else
        {
            return false;
        }

        number = text[0] == '-' ? -number : number;
        return true;
    }

    // Most scores are counts or times. A double holds every integer of 15 digits exactly, so these need no rounding.
    private static bool TryReadShortInteger(ReadOnlySpan<byte> digits, out long integer)
    {
        const int maxDigits = 15;
        integer = 0;
        if (digits.Length is 0 or > maxDigits)
        {
            return false;
        }

        foreach (var digit in digits)
        {
            if (!char.IsAsciiDigit((char)digit))
            {
                return false;
            }

            integer = (10 * integer) + (digit - '0');
        }

        return true;
    }
}
