using System.Text.RegularExpressions;

namespace Flotilla.Cli.Flags;

/// <summary>Numbers such as <c>3.600</c>, which is 3.6 in some countries and 3600 in others.</summary>
internal static partial class ThousandsPoint
{
    /// <summary>The first such number in a text, which may also have units; null if there is none.</summary>
    public static string? Find(string text) => Ambiguous().Match(text) is { Success: true } found ? found.Value : null;

    /// <summary>The number without its point.</summary>
    public static string Whole(string number) => number.Replace(".", "", StringComparison.Ordinal);

    /// <summary>Rewrites the number so that it can only be a fraction: 3.600 becomes 3.6, and 3.625 becomes 3.6250.</summary>
    public static string Fraction(string number) => number is [.., '0'] ? number.TrimEnd('0').TrimEnd('.') : $"{number}0";

    // One to three digits, a point, and exactly three digits, but not as part of a longer, negative or exponential number.
    [GeneratedRegex(@"(?<![0-9-])[1-9][0-9]{0,2}\.[0-9]{3}(?![0-9eE])", RegexOptions.None, matchTimeoutMilliseconds: 1000)]
    private static partial Regex Ambiguous();
}
