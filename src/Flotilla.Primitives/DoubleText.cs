using System.Globalization;

namespace Flotilla.Primitives;

/// <summary>Formats scores and the numbers of scripts as Redis does, whose rules for using an exponent differ from those of .NET.</summary>
public static class DoubleText
{
    private const double LargestInteger = 1L << 62;

    /// <summary>A number as Redis 7.2 prints a score: with the fewest digits that give the same number back.</summary>
    public static string Of(double number)
    {
        var sign = double.IsNegative(number) ? "-" : "";
        var magnitude = Math.Abs(number);
        if (double.IsNaN(magnitude))
        {
            return "nan";
        }

        if (double.IsInfinity(magnitude))
        {
            return sign + "inf";
        }

        if (magnitude <= LargestInteger && double.IsInteger(magnitude))
        {
            return sign + ((long)magnitude).ToString(CultureInfo.InvariantCulture);
        }

        return sign + Arranged(magnitude.ToString("R", CultureInfo.InvariantCulture));
    }

    /// <summary>Converts .NET's shortest round-trip text of a positive number to the notation of Redis.</summary>
    public static string Arranged(string shortest)
    {
        // Split the number into its significant digits and the place of the decimal point. For 1200: "12", and 4 digits before the point.
        var parts = shortest.Split('E');
        var mantissa = parts[0];
        var exponent = parts.Length > 1 ? int.Parse(parts[1], CultureInfo.InvariantCulture) : 0;
        var point = mantissa.IndexOf('.', StringComparison.Ordinal);
        var mantissaDecimals = point >= 0 ? mantissa.Length - point - 1 : 0;
        var digitsWithZeros = mantissa.Replace(".", "", StringComparison.Ordinal).TrimStart('0');
        var digits = digitsWithZeros.TrimEnd('0');
        var digitsBeforePoint = digitsWithZeros.Length - mantissaDecimals + exponent;

        // An integer with fewer than 8 trailing zeros is written in full. A negative count means that there are decimals.
        var trailingZeros = digitsBeforePoint - digits.Length;
        if (trailingZeros is >= 0 and < 8)
        {
            return digits.PadRight(digitsBeforePoint, '0');
        }

        // A fraction is written in full if it has fewer than 7 decimals, or a small exponent.
        var decimalPlaces = -trailingZeros;
        var scientificExponent = digitsBeforePoint - 1;
        if (decimalPlaces > 0 && (decimalPlaces < 7 || Math.Abs(scientificExponent) < 4))
        {
            return digitsBeforePoint > 0 ? digits.Insert(digitsBeforePoint, ".") : "0." + digits.PadLeft(decimalPlaces, '0');
        }

        // Any other number gets an exponent, such as 1.2e+20.
        var significand = digits.Length > 1 ? digits.Insert(1, ".") : digits;
        return string.Create(CultureInfo.InvariantCulture, $"{significand}e{scientificExponent:+0;-0}");
    }
}
