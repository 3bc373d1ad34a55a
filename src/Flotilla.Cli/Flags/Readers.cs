using System.Globalization;
using Flotilla.Backup;
using Flotilla.Contracts;
using Flotilla.Redis;
using Flotilla.Topology.Gossip;

namespace Flotilla.Cli.Flags;

/// <summary>
/// Readers for the values of settings: numbers, durations, sizes, addresses, choices. A reader returns false for invalid text. Its
/// <c>expected</c> then says what a valid value looks like, for the error message; after a success, <c>expected</c> has no meaning.
/// </summary>
internal static class Readers
{
    // In both tables the first matching suffix wins, so "ms" must come before "s", and "KiB" before "B".
    private static readonly (string Suffix, double Milliseconds)[] TimeUnits =
        [("ms", 1), ("us", 0.001), ("s", 1000), ("m", 60_000), ("h", 3_600_000), ("d", 86_400_000)];
    private static readonly (string Suffix, long Bytes)[] SizeUnits =
        [
            ("KiB", 1L << 10), ("MiB", 1L << 20), ("GiB", 1L << 30), ("TiB", 1L << 40),
            ("KB", 1000), ("MB", 1_000_000), ("GB", 1_000_000_000), ("TB", 1_000_000_000_000),
            ("K", 1L << 10), ("M", 1L << 20), ("G", 1L << 30), ("B", 1)];

    /// <summary>Any text.</summary>
    public static bool Text(string text, out string value, out string expected)
    {
        (value, expected) = (text, "");
        return true;
    }

    /// <summary>Text that is not empty.</summary>
    public static bool SomeText(string text, out string value, out string expected)
    {
        (value, expected) = (text, "something that is not empty is needed");
        return text.Length > 0;
    }

    /// <summary>The name of a Redis database. 0 is the sharded key space, and gives null.</summary>
    public static bool Database(string text, out RedisDatabase? value, out string expected)
    {
        (value, expected) = (RedisDatabase.Named(text), "a name of 1 to 64 letters, digits, '.', '_' or '-' is needed");
        return value is not null || text == "0";
    }

    /// <summary>A whole number in a range.</summary>
    public static Reader<int> Number(int min, int max) => (string text, out int value, out string expected) =>
    {
        expected = $"a whole number from {min} to {max} is needed";
        return int.TryParse(text, NumberStyles.AllowLeadingSign, CultureInfo.InvariantCulture, out value) && value >= min && value <= max;
    };

    /// <summary>A whole number from 0 to a limit that may be beyond the range of <see cref="Number"/>.</summary>
    public static Reader<uint> Unsigned(uint max) => (string text, out uint value, out string expected) =>
    {
        expected = $"a whole number from 0 to {max} is needed";
        return uint.TryParse(text, NumberStyles.AllowLeadingSign, CultureInfo.InvariantCulture, out value) && value <= max;
    };

    /// <summary>A number with a fraction in a range.</summary>
    public static Reader<double> Fraction(double min, double max) => (string text, out double value, out string expected) =>
    {
        expected = string.Create(CultureInfo.InvariantCulture, $"a number from {min} to {max} is needed");
        return double.TryParse(text, NumberStyles.Float, CultureInfo.InvariantCulture, out value) && value >= min && value <= max;
    };

    /// <summary>One of several words.</summary>
    public static Reader<string> OneOf(params string[] words) => (string text, out string value, out string expected) =>
    {
        value = text;
        expected = $"one of {string.Join(", ", words)} is needed";
        return words.Contains(text, StringComparer.Ordinal);
    };

    /// <summary><c>on</c> or <c>off</c>, and common synonyms.</summary>
    public static bool OnOff(string text, out bool value, out string expected)
    {
        expected = "on or off is needed";
        value = text.ToLowerInvariant() is "on" or "true" or "yes" or "1";
        return value || text.ToLowerInvariant() is "off" or "false" or "no" or "0";
    }

    /// <summary>A duration such as <c>10s</c>, <c>250ms</c>, <c>1.5m</c>; seconds if there is no unit.</summary>
    public static Reader<TimeSpan> Time(TimeSpan min, TimeSpan max) => (string text, out TimeSpan value, out string expected) =>
    {
        expected = $"a duration such as 10s, 250ms or 5m, from {Show(min)} to {Show(max)}, is needed";
        value = default;
        var (suffix, factor) = Array.Find(TimeUnits, u => text.EndsWith(u.Suffix, StringComparison.Ordinal));
        var digits = suffix is null ? text : text[..^suffix.Length];
        if (!double.TryParse(digits, NumberStyles.AllowDecimalPoint, CultureInfo.InvariantCulture, out var number) || double.IsNaN(number))
        {
            return false;
        }

        var milliseconds = number * (suffix is null ? 1000 : factor);
        if (milliseconds > max.TotalMilliseconds || milliseconds < min.TotalMilliseconds)
        {
            return false;
        }

        value = TimeSpan.FromMilliseconds(milliseconds);
        return true;
    };

    /// <summary>A size in bytes such as <c>64MiB</c>, <c>4k</c> or <c>1000</c>.</summary>
    public static Reader<long> Size(long min, long max) => (string text, out long value, out string expected) =>
    {
        expected = $"a size such as 64MiB, 4KiB or 1000, from {min} to {max} bytes, is needed";
        value = 0;
        var (suffix, factor) = Array.Find(SizeUnits, u => text.EndsWith(u.Suffix, StringComparison.OrdinalIgnoreCase));
        var digits = suffix is null ? text : text[..^suffix.Length];
        var unitBytes = suffix is null ? 1 : factor;
        if (!double.TryParse(digits, NumberStyles.AllowDecimalPoint, CultureInfo.InvariantCulture, out var number)
            || !double.IsFinite(number) || number * unitBytes > max)
        {
            return false;
        }

        value = (long)(number * unitBytes);
        return value >= min;
    };

    /// <summary>A size, or a range of sizes: <c>100..4KB</c>.</summary>
    public static Reader<(long Min, long Max)> Sizes(long min, long max) => (text, out value, out expected) =>
    {
        expected = $"a size such as 4KiB or 1000, or a range such as 100..4KB, from {min} to {max} bytes, is needed";
        value = default;
        var readSize = Size(min, max);
        var dots = text.IndexOf("..", StringComparison.Ordinal);
        var minText = dots < 0 ? text : text[..dots];
        var maxText = dots < 0 ? text : text[(dots + "..".Length)..];
        if (!readSize(minText, out value.Min, out _) || !readSize(maxText, out value.Max, out _))
        {
            return false;
        }

        return value.Min <= value.Max;
    };

    /// <summary><c>HOST:PORT</c>.</summary>
    public static bool Address(string text, out HostPort value, out string expected)
    {
        var isValid = HostPort.TryParse(text, out value, out _);
        expected = "an address HOST:PORT such as 127.0.0.1:8001 is needed";
        return isValid;
    }

    /// <summary>Addresses separated by commas; each may begin with <c>http://</c>.</summary>
    public static bool Addresses(string text, out IReadOnlyList<HostPort> value, out string expected) =>
        Addresses(text, defaultPort: null, out value, out expected);

    private static bool Addresses(string text, int? defaultPort, out IReadOnlyList<HostPort> value, out string expected)
    {
        var list = new List<HostPort>();
        value = list;
        expected = "";
        foreach (var part in text.Split(',', StringSplitOptions.TrimEntries | StringSplitOptions.RemoveEmptyEntries))
        {
            var isUrl = part.StartsWith("http://", StringComparison.OrdinalIgnoreCase);
            var plain = isUrl ? part["http://".Length..].TrimEnd('/') : part;
            if (part.StartsWith("https://", StringComparison.OrdinalIgnoreCase))
            {
                expected = "addresses without https:// are needed here";
                return false;
            }

            var isValid = HostPort.TryParse(plain, out var address, out _);
            if (!isValid && isUrl && defaultPort is not null)
            {
                // The URL may lack a port.
                isValid = HostPort.TryParse($"{plain}:{defaultPort}", out address, out _);
            }

            if (!isValid)
            {
                expected = "addresses such as http://127.0.0.1:8001 or 127.0.0.1:8001 (several with commas) are needed";
                return false;
            }

            list.Add(address);
        }

        expected = "at least one address is needed";
        return list.Count > 0;
    }

    /// <summary>
    /// Addresses for clients, separated by commas. Either all or none may begin with <c>https://</c>. A URL without a port has the usual
    /// one, 80 or 443.
    /// </summary>
    public static bool Endpoints(string text, out IReadOnlyList<HostPort> value, out string expected)
    {
        if (IsHttps(text) && text.Contains("http://", StringComparison.OrdinalIgnoreCase))
        {
            (value, expected) = ([], "either https:// or http:// for all addresses is needed");
            return false;
        }

        return Addresses(
            text.Replace("https://", "http://", StringComparison.OrdinalIgnoreCase), IsHttps(text) ? 443 : 80, out value, out expected);
    }

    /// <summary>Whether an address begins with <c>https://</c>.</summary>
    public static bool IsHttps(string? text) => text?.Contains("https://", StringComparison.OrdinalIgnoreCase) == true;

    /// <summary>Host names separated by commas, each with or without a port. A missing port is 0.</summary>
    public static bool Hosts(string text, out IReadOnlyList<HostPort> value, out string expected)
    {
        var list = new List<HostPort>();
        value = list;
        expected = "names of hosts such as kv.example.com (several with commas), with a port if it is not the usual one, are needed";
        foreach (var part in text.Split(',', StringSplitOptions.TrimEntries | StringSplitOptions.RemoveEmptyEntries))
        {
            if (!HostPort.TryParse(part, out var host, out _) && !HostPort.TryParse(part + ":0", out host, out _))
            {
                return false;
            }

            list.Add(host);
        }

        return list.Count > 0;
    }

    /// <summary>
    /// Nodes with addresses, such as <c>A=127.0.0.1:50051,B=127.0.0.1:50052</c>; an address may begin with <c>http://</c>.
    /// </summary>
    public static bool Members(string text, out IReadOnlyList<(string Node, HostPort Address)> value, out string expected)
    {
        var list = new List<(string Node, HostPort Address)>();
        value = list;
        expected = "nodes with addresses such as A=127.0.0.1:50051,B=127.0.0.1:50052 are needed";
        foreach (var part in text.Split(',', StringSplitOptions.TrimEntries | StringSplitOptions.RemoveEmptyEntries))
        {
            var equals = part.IndexOf('=', StringComparison.Ordinal);
            if (equals <= 0)
            {
                return false;
            }

            var address = part[(equals + 1)..].Trim();
            address = address.StartsWith("http://", StringComparison.OrdinalIgnoreCase)
                ? address["http://".Length..].TrimEnd('/')
                : address;
            if (!NodeName(part[..equals].Trim(), out var node, out expected))
            {
                return false;
            }

            if (!HostPort.TryParse(address, out var parsed, out var problem))
            {
                expected = problem;
                return false;
            }

            if (list.Exists(member => string.Equals(member.Node, node, StringComparison.Ordinal)))
            {
                expected = $"each node may be named once ('{node}' is named twice)";
                return false;
            }

            list.Add((node, parsed));
        }

        expected = "at least one node is needed";
        return list.Count > 0;
    }

    /// <summary>The name of a node: at most 64 letters, digits, <c>.</c>, <c>_</c> and <c>-</c>.</summary>
    public static bool NodeName(string text, out string value, out string expected)
    {
        value = text;
        expected = "a node's name is 1 to 64 letters, digits, '.', '_' or '-', beginning with a letter or digit";
        return text.Length is > 0 and <= 64
            && char.IsAsciiLetterOrDigit(text[0])
            && text.All(c => char.IsAsciiLetterOrDigit(c) || c is '.' or '_' or '-');
    }

    /// <summary>Reads the master name for Redis Sentinel. It has no spaces, because spaces separate the fields of its events.</summary>
    public static bool MasterName(string text, out string value, out string expected)
    {
        value = text;
        expected = "a master's name is 1 to 128 visible ASCII characters, without spaces";
        return text.Length is > 0 and <= 128 && text.All(static c => c is > ' ' and <= '~');
    }

    /// <summary>Reads the name of a zone. Whatever Kubernetes allows as a label fits.</summary>
    public static bool ZoneName(string text, out string value, out string expected)
    {
        expected = $"a zone's name is 1 to {NodeTraits.MaxZone} letters, digits, '.', '_' or '-', beginning with a letter or digit";
        return NodeName(text, out value, out _) && text.Length <= NodeTraits.MaxZone;
    }

    /// <summary>Also accepts <c>off</c> for a setting.</summary>
    public static Reader<T?> OrOff<T>(Reader<T> inner)
        where T : struct => (string text, out T? value, out string expected) =>
    {
        value = null;
        if (string.Equals(text, "off", StringComparison.OrdinalIgnoreCase))
        {
            expected = "";
            return true;
        }

        if (!inner(text, out var some, out expected))
        {
            expected += " (or off)";
            return false;
        }

        value = some;
        return true;
    };

    /// <summary>The shortest text for a duration.</summary>
    public static string Show(TimeSpan time) => Durations.Show(time);
}
