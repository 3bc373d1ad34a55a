using System.Globalization;
using System.Text.RegularExpressions;
using Flotilla.Primitives;

namespace Flotilla.Scripts;

/// <summary>
/// Parses and formats numbers as the C library does (<c>strtod</c>, <c>printf</c>), because the Lua in Redis uses that library.
/// </summary>
internal static partial class Numbers
{
    public const string Spaces = " \t\n\v\f\r";

    private const int LuaDigits = 14;

    /// <summary>What <c>strtod</c> accepts: a hexadecimal or decimal number with an optional exponent, infinity, or NaN.</summary>
    [GeneratedRegex(@"^[-+]?(0x(?=\.?[0-9a-f])[0-9a-f]*(\.[0-9a-f]*)?(p[-+]?[0-9]+)?|(?=\.?[0-9])[0-9]*(\.[0-9]*)?(e[-+]?[0-9]+)?"
        + "|inf(inity)?|nan)", RegexOptions.IgnoreCase | RegexOptions.ExplicitCapture, matchTimeoutMilliseconds: Timeout.Infinite)]
    private static partial Regex Numeral { get; }

    /// <summary><c>%.14g</c>, or with other digits.</summary>
    public static string Format(double number, int digits = LuaDigits)
    {
        if (!double.IsFinite(number))
        {
            return (double.IsNegative(number) ? "-" : "") + (double.IsNaN(number) ? "nan" : "inf");
        }

        var isShortInteger = digits >= LuaDigits && Math.Abs(number) is >= 1 and < 1e14 && double.IsInteger(number);
        return isShortInteger ? ((long)number).ToString() : number.ToString($"g{digits}");
    }

    /// <summary>The fewest digits that give the same number, as Redis writes doubles.</summary>
    public static string Shortest(double number)
    {
        if (!double.IsFinite(number))
        {
            return double.IsNaN(number) ? "nan" : Format(number);
        }

        if (double.IsInteger(number) && Math.Abs(number) <= long.MaxValue / 2)
        {
            return ((long)number).ToString();
        }

        return (number < 0 ? "-" : "") + DoubleText.Arranged(Math.Abs(number).ToString("R"));
    }

    /// <summary>Truncates a number as C's cast does on x86: a number that does not fit becomes <c>long.MinValue</c>.</summary>
    public static long ToLong(double number) => Math.Abs(number) < long.MaxValue ? (long)number : long.MinValue;

    /// <summary>The bits of a signed or an unsigned number.</summary>
    public static ulong ToBits(double number) => number < 0 ? (ulong)ToLong(number) : (ulong)number;

    /// <summary>The number that is the whole text, but for spaces; null if there is none.</summary>
    public static double? Parse(ReadOnlySpan<char> text)
    {
        Budget.Current.Spend(text.Length);
        text = text.Trim(Spaces);
        return Read(text, out var number) is > 0 and var length && length == text.Length ? number : null;
    }

    /// <summary>Reads the number at the start of a text, and returns its length; 0 if there is none.</summary>
    public static int Read(ReadOnlySpan<char> text, out double number)
    {
        var matches = Numeral.EnumerateMatches(text);
        text = matches.MoveNext() ? text[..matches.Current.Length] : [];
        var digits = text.TrimStart("+-");
        number = digits switch
        {
            [] => 0,
            ['i' or 'I', ..] => double.PositiveInfinity,
            ['n' or 'N', ..] => double.NaN,
            [_, 'x' or 'X', .. var rest] => Hexadecimal(rest),
            _ => double.Parse(digits, CultureInfo.InvariantCulture),
        };
        number = double.CopySign(number, text.StartsWith('-') ? -1 : 1);
        return text.Length;
    }

    /// <summary>The value of a digit in bases up to 36; more for another character.</summary>
    public static int DigitOf(char digit) => digit switch
    {
        >= '0' and <= '9' => digit - '0',
        >= 'a' and <= 'z' => digit - 'a' + 10,
        >= 'A' and <= 'Z' => digit - 'A' + 10,
        _ => int.MaxValue,
    };

    // Reads what follows "0x": hexadecimal digits with an optional point, and optionally "p" and a power of two.
    private static double Hexadecimal(ReadOnlySpan<char> text)
    {
        var exponentAt = text.IndexOfAny('p', 'P');
        var exponent = 0.0;
        if (exponentAt >= 0)
        {
            exponent = double.Parse(text[(exponentAt + 1)..], CultureInfo.InvariantCulture);
            text = text[..exponentAt];
        }

        // Read all digits as one integer, and then scale it down by four bits for each digit after the point.
        var number = 0.0;
        foreach (var digit in text)
        {
            number = digit == '.' ? number : (number * 16) + DigitOf(digit);
        }

        var point = text.IndexOf('.');
        var fractionBits = point >= 0 ? 4 * (text.Length - point - 1) : 0;
        return Math.ScaleB(number, (int)(exponent - fractionBits));
    }
}
