using System.Globalization;

namespace Flotilla.Cli.Tests.FromRedis.Following;

/// <summary>Reads all data of Redis or Flotilla with Redis commands, without any code of <c>copy-redis</c>.</summary>
internal static class RedisDump
{
    /// <summary>Returns a sorted line for each key, with its database, type, rounded expiry and content.</summary>
    public static async Task<List<string>> ReadAsync(IEnumerable<int> ports, params int[] databases)
    {
        var lines = new List<string>();
        foreach (var port in ports)
        {
            using var connection = await RedisConnection.OpenAsync(port);
            foreach (var database in databases)
            {
                Assert.Equal("+OK", await connection.CallAsync("SELECT", $"{database}"));
                foreach (var key in await KeysAsync(connection))
                {
                    // A key that is about to expire may already be gone on one side.
                    var ttlMs = long.Parse((await connection.CallAsync("PTTL", key))![1..], CultureInfo.InvariantCulture);
                    if (ttlMs is -1 or > 1000)
                    {
                        var ttl = ttlMs == -1 ? "never" : $"{Math.Round(ttlMs / 1e6)}";
                        lines.Add($"{database} {key} {ttl} {await ContentAsync(connection, key)}");
                    }
                }
            }
        }

        lines.Sort(StringComparer.Ordinal);
        return lines;
    }

    private static async Task<HashSet<string>> KeysAsync(RedisConnection connection)
    {
        var keys = new HashSet<string>(StringComparer.Ordinal);
        var cursor = "0";
        do
        {
            var page = await connection.CallWordsAsync($"SCAN {cursor} COUNT 1000");
            cursor = page[0];
            keys.UnionWith(page[1..]);
        }
        while (cursor is not "0");
        return keys;
    }

    private static async Task<string> ContentAsync(RedisConnection connection, string key)
    {
        var type = await connection.CallAsync("TYPE", key);
        var content = type switch
        {
            "+string" => await connection.CallAsync("GET", key),
            "+list" => await connection.CallAsync("LRANGE", key, "0", "-1"),
            "+zset" => await connection.CallAsync("ZRANGE", key, "0", "-1", "WITHSCORES"),
            "+set" => Sorted(await connection.CallWordsAsync($"SMEMBERS {key}")),
            "+hash" => Sorted((await connection.CallWordsAsync($"HGETALL {key}")).Chunk(2).Select(static pair => $"{pair[0]}={pair[1]}")),
            _ => $"{await connection.CallAsync("XRANGE", key, "-", "+")} {await GroupsAsync(connection, key)}",
        };
        return $"{type} {content}";

        static string Sorted(IEnumerable<string> elements) => string.Join(' ', elements.Order(StringComparer.Ordinal));
    }

    private static async Task<string> GroupsAsync(RedisConnection connection, string key)
    {
        // A group's last field is its lag. It is not stored but computed, and releases of Redis differ in whether trimmed entries count.
        var group = (await connection.CallWordsAsync($"XINFO GROUPS {key}")).TakeWhile(static word => word is not "lag").ToList();
        return group.Count == 0 ? "" : $"{string.Join(' ', group)} {await connection.CallAsync("XPENDING", key, "workers")}";
    }
}
