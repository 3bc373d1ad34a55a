using System.Globalization;
using Flotilla.Server.Requests;

namespace Flotilla.Cli.Load;

/// <summary>How long a record lives, from a member or column such as <c>ttlSeconds</c>, <c>ttl</c> or <c>expiresAtMs</c>.</summary>
internal static class Lifetime
{
    /// <summary>True if a name speaks of a lifetime. Upper case, spaces, <c>-</c> and <c>_</c> in it do not count.</summary>
    public static bool IsNamed(string name) =>
        Plain(name) is var plain && (plain is "pttl" || plain.StartsWith("ttl", StringComparison.Ordinal)
            || plain.StartsWith("expir", StringComparison.Ordinal));

    /// <summary>Reads a lifetime.</summary>
    /// <param name="name">The name of the member or column.</param>
    /// <param name="text">The number; empty, or -1 as in Redis, for none.</param>
    /// <returns>When the record expires, in milliseconds since 1970; 0 for never.</returns>
    /// <exception cref="FormatException">The value is none, or the name does not say what it means.</exception>
    public static long Read(string name, string text)
    {
        var isNumber = double.TryParse(text, NumberStyles.Float, CultureInfo.InvariantCulture, out var number);
        if (string.IsNullOrWhiteSpace(text) || (isNumber && number == -1))
        {
            return 0;
        }

        switch (Plain(name))
        {
            case "expiresatms":
                return long.TryParse(text, NumberStyles.None, CultureInfo.InvariantCulture, out var at) && at > 0 ? at
                    : throw new FormatException($"\"{name}\" must be a time in milliseconds since 1970");
            case "ttl" or "ttlseconds" or "ttls":
                return InMs(number * 1000, name, "seconds");
            case "pttl" or "ttlms" or "ttlmilliseconds":
                return InMs(number, name, "milliseconds");
            default:
                throw new FormatException(
                    $"\"{name}\" does not say how it counts: name it \"ttlSeconds\" (from now) or \"expiresAtMs\" (since 1970)");
        }
    }

    private static long InMs(double ms, string name, string unit) =>
        ms is > 0 and <= RecordRules.MaxTtlMs ? DateTimeOffset.UtcNow.ToUnixTimeMilliseconds() + (long)Math.Ceiling(ms)
            : throw new FormatException($"\"{name}\" must be a number of {unit} above 0, at most a hundred years");

    private static string Plain(string name) =>
        string.Concat(name.Where(static c => c is not (' ' or '-' or '_'))).ToLowerInvariant();
}
