using System.Globalization;
using Flotilla.Cli.Flags;
using Flotilla.Contracts;
using Flotilla.Server;
using Flotilla.Server.Requests;

namespace Flotilla.Cli.Load;

/// <summary>What a point in a number means in an input.</summary>
internal enum PointMeaning
{
    /// <summary>The point is a decimal point, as in a JSON number.</summary>
    Fraction,

    /// <summary>The point is a decimal point, unless the text is from a country that writes 3.600 for 3600.</summary>
    LikelyFraction,

    /// <summary>
    /// The point may be a decimal point or a thousands separator. Spreadsheets separate cells by semicolons in locales with a decimal
    /// comma, where a point often separates thousands.
    /// </summary>
    Unknown,
}

/// <summary>When a record expires; by default never.</summary>
/// <param name="Ms">Milliseconds since 1970, or from now.</param>
/// <param name="IsFromNow">Whether the time is relative to now.</param>
internal readonly record struct Expiry(long Ms, bool IsFromNow)
{
    /// <summary>A time that has passed.</summary>
    public static Expiry Past { get; } = new(1, IsFromNow: false);

    /// <summary>The expiry in milliseconds since 1970; 0 for never.</summary>
    public long At(TimeProvider time) => IsFromNow ? time.UtcMs() + Ms : Ms;
}

/// <summary>How long a record lives, from a member or column such as <c>ttlSeconds</c>, <c>ttl</c> or <c>expiresAtMs</c>.</summary>
internal static class Lifetime
{
    // Unix times in seconds exceed this number from 2001 on. Unix times in milliseconds exceed 100 times this number from 1973 on.
    private const long SecondsOfDates = 1_000_000_000;

    /// <summary>True if a name denotes a lifetime. Case, spaces, <c>-</c> and <c>_</c> are ignored.</summary>
    public static bool IsNamed(string name)
    {
        var plain = Normalized(name);
        return plain is "pttl" || plain.StartsWith("ttl", StringComparison.Ordinal) || plain.StartsWith("expir", StringComparison.Ordinal);
    }

    /// <summary>Reads a lifetime.</summary>
    /// <param name="name">The name of the member or column.</param>
    /// <param name="text">The number; empty, or -1 as in Redis, for none.</param>
    /// <param name="point">What a point in it means.</param>
    /// <returns>When the record expires, and a remark if the value is ambiguous.</returns>
    /// <exception cref="FormatException">The value is not a lifetime, or the name does not say what it means.</exception>
    public static (Expiry Expiry, string? Remark) Read(string name, string text, PointMeaning point)
    {
        var isNumber = double.TryParse(text, NumberStyles.Float, CultureInfo.InvariantCulture, out var number);
        if (string.IsNullOrWhiteSpace(text) || (isNumber && number == -1))
        {
            return default;
        }

        var plainName = Normalized(name);
        if (plainName is "expiresatms")
        {
            return (new Expiry(ParseUnixMs(name, text), IsFromNow: false), null);
        }

        // All other names denote a duration.
        var (unitMs, unit) = plainName switch
        {
            "ttl" or "ttlseconds" or "ttls" => (1000, "seconds"),
            "pttl" or "ttlms" or "ttlmilliseconds" => (1, "milliseconds"),
            _ => throw new FormatException(
                $"\"{name}\" is ambiguous: name it \"ttlSeconds\" (from now) or \"expiresAtMs\" (since 1970)"),
        };

        if (number * unitMs is not (> 0 and <= RecordRules.MaxTtlMs))
        {
            throw new FormatException(
                $"\"{name}\" must be a number of {unit} above 0, at most a hundred years, such as 3600 or 1.5, not '{Shown(text)}'");
        }

        // A number such as 3.600 may mean 3.6 or 3600. It is refused if both are plausible, and otherwise read as 3.6 with a remark.
        var ambiguousNumber = point == PointMeaning.Fraction ? null : ThousandsPoint.Find(text);
        if (ambiguousNumber is not null && point == PointMeaning.Unknown)
        {
            throw new FormatException(
                $"\"{name}\" is {ambiguousNumber}, whose point may separate thousands or begin a fraction: "
                + $"write {ThousandsPoint.Whole(ambiguousNumber)} or {ThousandsPoint.Fraction(ambiguousNumber)}");
        }

        var looksLikeUnixTime = unitMs == 1000 && number >= SecondsOfDates;
        var unixTimeRemark = looksLikeUnixTime
            ? $"\"{name}\" was read as seconds from now, over 30 years. For a time since 1970, give \"expiresAtMs\" in milliseconds"
            : null;
        var remark = ambiguousNumber is not null
            ? $"the point in \"{name}\" was read as in 1.5. If 3.600 means 3600, they expire too early: remove the points, and load again"
            : unixTimeRemark;
        return (new Expiry((long)Math.Ceiling(number * unitMs), IsFromNow: true), remark);
    }

    /// <summary>Reads a flag's value: a time to live, or <c>never</c>.</summary>
    public static bool TryReadFlag(string text, out Expiry expiry, out string expected)
    {
        var read = Readers.Time(TimeSpan.FromMilliseconds(1), TimeSpan.FromMilliseconds(RecordRules.MaxTtlMs));
        var isTime = read(text, out var timeToLive, out expected);
        expiry = isTime ? new Expiry((long)timeToLive.TotalMilliseconds, IsFromNow: true) : default;
        expected = $"never, or {expected}";
        return isTime || text is "never";
    }

    private static long ParseUnixMs(string name, string text)
    {
        if (!long.TryParse(text, NumberStyles.None, CultureInfo.InvariantCulture, out var at) || at == 0)
        {
            throw new FormatException($"\"{name}\" must be a time in milliseconds since 1970, in digits only, not '{Shown(text)}'");
        }

        if (at is >= SecondsOfDates and < 100 * SecondsOfDates)
        {
            throw new FormatException($"\"{name}\" must be in milliseconds since 1970, and {at} looks like seconds: write {at}000");
        }

        return at;
    }

    /// <summary>The beginning of a wrong value, for an error.</summary>
    public static string Shown(string text) => Printable.Field(text.Length <= 40 ? text : $"{text[..40]}…");

    private static string Normalized(string name) =>
        string.Concat(name.Where(static c => c is not (' ' or '-' or '_'))).ToLowerInvariant();
}
