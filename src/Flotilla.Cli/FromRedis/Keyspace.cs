using System.Globalization;

namespace Flotilla.Cli.FromRedis;

/// <summary>One line of <c>INFO keyspace</c>, such as <c>db0:keys=3,expires=1</c>.</summary>
/// <param name="Database">The number of the database.</param>
/// <param name="Counters">The line's fields whose values are integers.</param>
internal sealed record Keyspace(int Database, IReadOnlyDictionary<string, long> Counters)
{
    // The names that Redis and Valkey give the number of hashes with fields that expire.
    private static readonly string[] FieldExpiryCounters = ["subexpiry", "keys_with_volatile_items"];
    private static readonly string[] KeyExpiryCounters = ["expires", "avg_ttl"];
    private static readonly string[] WordsForExpiry = ["expir", "volatile", "ttl"];

    /// <summary>The number of keys. It includes those that have expired, until Redis gets around to deleting them.</summary>
    public long Keys => Counters.GetValueOrDefault("keys");

    /// <summary>The number of <see cref="Keys"/> that have a TTL; null if the server does not report it.</summary>
    public long? Expiring => Counters.TryGetValue("expires", out var count) ? count : null;

    /// <summary>Whether the server reports a hash with a field that expires.</summary>
    public bool HasExpiringFields => FieldExpiryCounters.Any(name => Counters.GetValueOrDefault(name) > 0);

    /// <summary>The counters by which a newer server reports keys with a kind of expiry that this release does not know.</summary>
    public IEnumerable<KeyValuePair<string, long>> UnknownExpiries => Counters
        .ExceptBy([.. FieldExpiryCounters, .. KeyExpiryCounters], static counter => counter.Key, StringComparer.Ordinal)
        .Where(static counter => WordsForExpiry.Any(word => counter.Key.Contains(word, StringComparison.Ordinal)));

    /// <summary>Asks a server for its databases that have keys. Returns null if the server refuses.</summary>
    public static async Task<List<Keyspace>?> ReadAsync(RedisLink server)
    {
        // Garnet returns this section only if it is requested by name.
        var info = await server.CallOneOptionalAsync("INFO keyspace");
        return info?.Text.Split("\r\n").Select(Parse).OfType<Keyspace>().Where(static line => line.Keys > 0).ToList();
    }

    private static Keyspace? Parse(string line)
    {
        if (line.Split(':', 2) is not [['d', 'b', .. var number], var fields]
            || !int.TryParse(number, CultureInfo.InvariantCulture, out var database))
        {
            return null;
        }

        var counters = new Dictionary<string, long>(StringComparer.Ordinal);
        foreach (var field in fields.Split(','))
        {
            if (field.Split('=') is [var name, var digits] && long.TryParse(digits, CultureInfo.InvariantCulture, out var count))
            {
                counters[name] = count;
            }
        }

        return new Keyspace(database, counters);
    }
}
