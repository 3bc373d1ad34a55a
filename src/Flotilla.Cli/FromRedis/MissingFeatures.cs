using System.Text;
using Flotilla.Server;
using Flotilla.Server.Redis;

namespace Flotilla.Cli.FromRedis;

/// <summary>Finds the commands and settings that a Redis uses, and that its applications would miss in Flotilla.</summary>
internal static class MissingFeatures
{
    private const int MaxCommands = 30;

    // Replicas, operators and monitoring tools send these commands, but applications do not.
    private static readonly HashSet<string> Administration = new(StringComparer.Ordinal)
    {
        "bgrewriteaof", "bgsave", "clusterscan", "commandlog", "debug", "failover", "function|list", "function|stats", "hotkeys",
        "lastsave", "latency", "lolwut", "migrate", "module", "monitor", "pfdebug", "pfselftest", "psync", "replconf", "replicaof",
        "restore-asking", "save", "shutdown", "slaveof", "sync", "trimslots",
    };

    /// <summary>Returns a sentence for each finding.</summary>
    /// <param name="source">The Redis.</param>
    /// <param name="hasEvictingQuota">Whether a quota of Flotilla evicts the copied records.</param>
    public static async Task<List<string>> FindWarningsAsync(RedisSource source, bool hasEvictingQuota)
    {
        var commands = new SortedSet<string>(StringComparer.Ordinal);
        var warnings = new List<string?>();
        foreach (var server in source.Servers)
        {
            var statistics = await server.CallOneOptionalAsync("INFO commandstats");
            commands.UnionWith(statistics?.Text.Split("\r\n").Select(MissingCommandIn).OfType<string>() ?? []);
            var memory = await server.CallOneOptionalAsync("INFO memory");
            if (RedisLink.Field(memory, "number_of_functions") is not (null or "0"))
            {
                warnings.Add("Redis has functions (FUNCTION LOAD), which Flotilla lacks. Run their code with EVAL instead");
            }

            if (RedisLink.Field(memory, "maxmemory") is not (null or "0"))
            {
                warnings.Add(EvictionWarning(RedisLink.Field(memory, "maxmemory_policy"), hasEvictingQuota));
            }

            warnings.Add(await FindNotificationWarningAsync(server));
        }

        if (commands.Count > 0)
        {
            var names = string.Join(", ", commands.Take(MaxCommands)) + (commands.Count > MaxCommands ? ", …" : "");
            warnings.Insert(0, $"Redis has run commands that Flotilla lacks: {names}. Make sure that your applications do not need them");
        }

        return [.. warnings.OfType<string>().Distinct(StringComparer.Ordinal)];
    }

    // The line is like "cmdstat_function|load:calls=2,usec=90,failed_calls=1". No application relies on a command that has always failed.
    private static string? MissingCommandIn(string line)
    {
        const string mark = "cmdstat_";
        if (!line.StartsWith(mark, StringComparison.Ordinal)
            || line[mark.Length..].Split(':', ',') is not [var name, var calls, .. var rest]
            || calls is "calls=0" || rest.Contains($"failed_{calls}", StringComparer.Ordinal))
        {
            return null;
        }

        // Flotilla knows MOVE and SWAPDB only to explain why it refuses them.
        var command = name.Split('|')[0].ToLowerInvariant();
        var isSupported = RedisCommand.Find(Encoding.UTF8.GetBytes(command)) is not null && command is not ("move" or "swapdb");
        return isSupported || Administration.Contains(command) || Administration.Contains(name)
            ? null
            : Printable.Field(command.ToUpperInvariant());
    }

    private static string? EvictionWarning(string? policy, bool hasEvictingQuota)
    {
        if (policy is null or "noeviction")
        {
            return null;
        }

        var evicts = $"Redis evicts keys when it is full (maxmemory-policy {Printable.Field(policy)})";
        if (!hasEvictingQuota)
        {
            return $"{evicts}, but Flotilla then refuses writes. To evict the keys of a cache, run: flotilla quota set PREFIX SIZE --evict";
        }

        return policy.StartsWith("volatile", StringComparison.Ordinal)
            ? $"{evicts}. It spares the keys without a TTL, but Flotilla's quota does not. Make sure that the quota covers only the cache"
            : null;
    }

    private static async Task<string?> FindNotificationWarningAsync(RedisLink server)
    {
        const string remedy = "Flotilla sends them only after you run this at one of its Redis ports: CONFIG SET notify-keyspace-events";
        if ((await server.CallOneOptionalAsync("CONFIG GET notify-keyspace-events"))?.Items is [_, var classes])
        {
            return classes.Text.AsSpan().ContainsAny('K', 'E')
                ? $"Redis sends keyspace notifications. {remedy} {Printable.Field(classes.Text)}"
                : null;
        }

        // Hosted services often deny CONFIG. The subscriptions then reveal the notifications, unless they use patterns.
        return (await server.CallOneOptionalAsync("PUBSUB CHANNELS __key*"))?.Items.Count > 0
            ? $"clients of Redis subscribe to keyspace notifications. {remedy} CLASSES"
            : null;
    }
}
