using System.Globalization;
using System.Text.Json;
using Flotilla.Redis;
using Flotilla.Server;

namespace Flotilla.Cli.Load;

/// <summary>What is particular to the records of <c>redis-dump</c>: their database, and keys that vanished during the export.</summary>
internal static class RedisDumpRecord
{
    /// <summary>Whether an object has the members by which <c>redis-dump</c> is known.</summary>
    public static bool Matches(JsonElement root) =>
        root.TryGetProperty("db", out _) && (root.TryGetProperty("ttl", out _) || root.TryGetProperty("type", out _));

    /// <summary>
    /// Whether the key was gone, or in its last second, when the export read it. Redis then reports the type <c>none</c>, or a TTL of -2
    /// or 0, and the export may have an empty text in place of the value.
    /// </summary>
    public static bool HasExpired(JsonElement root) =>
        (root.TryGetProperty("ttl", out var ttl) && ttl.ToString() is "-2" or "0")
        || (root.TryGetProperty("type", out var type) && type.ToString() is "none");

    /// <summary>The key under which Redis clients find the record in its database.</summary>
    /// <exception cref="FormatException">No such key exists.</exception>
    public static byte[] KeyInDatabase(JsonElement root, byte[] key)
    {
        var text = root.GetProperty("db").ToString();
        if (!int.TryParse(text, NumberStyles.None, CultureInfo.InvariantCulture, out var number) || number >= RedisDatabase.Numbers)
        {
            throw new FormatException(
                $"\"db\" must be the number of a Redis database, from 0 to {RedisDatabase.Numbers - 1}, not '{Lifetime.Shown(text)}'");
        }

        if (number > 0 && key.Length > 0)
        {
            return [.. RedisDatabase.Named(number.ToString(CultureInfo.InvariantCulture))!.Prefix.Span, .. key];
        }

        var prefixLength = RedisDatabase.PrefixLength(key);
        return prefixLength == 0
            ? key
            : throw new FormatException(
                $"the key is in database 0, but begins with {Printable.Field(key.AsSpan(0, prefixLength))}, "
                + "which would put it into another database; rename the key");
    }
}
