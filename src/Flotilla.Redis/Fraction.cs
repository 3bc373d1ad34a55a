using System.Buffers;
using System.Globalization;
using System.Text;

namespace Flotilla.Redis;

/// <summary>
/// A number with decimals, whose addition gives the same result on every machine. Redis uses the widest binary format of its CPU. Here a
/// sum is exact if both numbers fit a <see cref="decimal"/>, and is otherwise computed as a <see cref="double"/>.
/// </summary>
internal readonly struct Fraction
{
    private const string Format = "F17";
    private const int MaxDecimals = 17;
    private const int MaxTextBytes = 400; // Any sum has at most 309 digits and 17 decimals.
    private const NumberStyles Style = NumberStyles.AllowLeadingSign | NumberStyles.AllowDecimalPoint | NumberStyles.AllowExponent;

    private static readonly SearchValues<byte> Characters = SearchValues.Create("0123456789.eE+-"u8);

    private readonly decimal? _exact; // Null if the number does not fit.
    private readonly double _binary;

    private Fraction(decimal? exact, double binary) => (_exact, _binary) = (exact, binary);

    public static Fraction Zero { get; } = new(0, 0);

    public bool IsFinite => double.IsFinite(_binary);

    /// <summary>Reads a number, which may have an exponent or be infinite.</summary>
    public static bool TryParse(ReadOnlySpan<byte> text, out Fraction number)
    {
        number = default;
        if (text.Length is 0 or > MaxTextBytes)
        {
            return false;
        }

        var unsigned = text[0] is (byte)'-' or (byte)'+' ? text[1..] : text;
        if (Ascii.EqualsIgnoreCase(unsigned, "inf"u8) || Ascii.EqualsIgnoreCase(unsigned, "infinity"u8))
        {
            number = new Fraction(null, text[0] == '-' ? double.NegativeInfinity : double.PositiveInfinity);
            return true;
        }

        if (unsigned.ContainsAnyExcept(Characters) || !double.TryParse(text, Style, CultureInfo.InvariantCulture, out var binary))
        {
            return false;
        }

        // Half of the range is the limit, so that the sum of two exact numbers cannot overflow.
        var isExact = decimal.TryParse(text, Style, CultureInfo.InvariantCulture, out var exact) && Math.Abs(exact) < decimal.MaxValue / 2;
        number = new Fraction(isExact ? exact : null, binary);
        return true;
    }

    /// <summary>Adds two numbers. The text of the sum has up to 17 decimals and no exponent.</summary>
    public static bool TrySum(DataRun call, Fraction a, Fraction b, out byte[] sum)
    {
        var binary = a._binary + b._binary;
        var text = a._exact + b._exact is { } exact
            ? decimal.Round(exact, MaxDecimals).ToString(Format, CultureInfo.InvariantCulture)
            : binary.ToString(Format, CultureInfo.InvariantCulture);
        text = text.TrimEnd('0').TrimEnd('.');
        sum = Encoding.ASCII.GetBytes(text is "-0" or "" ? "0" : text);
        return double.IsFinite(binary) || call.Fail("ERR increment would produce NaN or Infinity");
    }
}
