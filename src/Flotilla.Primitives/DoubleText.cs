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
        return Math.Abs(number) switch
        {
            double.NaN => "nan",
            double.PositiveInfinity => sign + "inf",
            <= LargestInteger and var size when double.IsInteger(size) => sign + ((long)size).ToString(CultureInfo.InvariantCulture),
            var size => sign + Arranged(size.ToString("R", CultureInfo.InvariantCulture)),
        };
    }

    /// <summary>Converts .NET's shortest round-trip text of a positive number to the notation of Redis.</summary>
    public static string Arranged(string shortest)
    {
        var parts = shortest.Split('E');
        var decimals = parts[0].IndexOf('.', StringComparison.Ordinal) is >= 0 and var point ? parts[0].Length - point - 1 : 0;
        var padded = parts[0].Replace(".", "", StringComparison.Ordinal).TrimStart('0');
        var digits = padded.TrimEnd('0');
        var whole = padded.Length - decimals + (parts.Length > 1 ? int.Parse(parts[1], CultureInfo.InvariantCulture) : 0);
        var zeros = whole - digits.Length;
        if (zeros is >= 0 and < 8)
        {
            return digits.PadRight(whole, '0');
        }

        if (zeros < 0 && (zeros > -7 || Math.Abs(whole - 1) < 4))
        {
            return whole > 0 ? digits.Insert(whole, ".") : "0." + digits.PadLeft(-zeros, '0');
        }

        return string.Create(CultureInfo.InvariantCulture, $"{(digits.Length > 1 ? digits.Insert(1, ".") : digits)}e{whole - 1:+0;-0}");
    }
}
