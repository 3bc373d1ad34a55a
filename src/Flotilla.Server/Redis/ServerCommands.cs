using System.Globalization;
using System.Text;
using Flotilla.Shards.Redis;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Redis;

/// <summary>Commands about the server. Clients read some of them when they connect.</summary>
internal static class ServerCommands
{
    /// <summary>The release of Redis whose commands are here, as far as they are.</summary>
    public const string RedisVersion = "7.2.0";

    private static readonly string[] Usual = ["loading", "stale"];

    /// <summary>What <c>CONFIG GET</c> knows. Clients ask for it when they connect; none of it can be changed here.</summary>
    private static readonly (string Name, string Value)[] Settings =
    [
        ("appendonly", "yes"), ("appendfsync", "always"), ("databases", "1"), ("maxmemory", "0"), ("maxmemory-policy", "noeviction"),
        ("notify-keyspace-events", ""), ("replica-read-only", "yes"), ("save", ""), ("slave-read-only", "yes"), ("timeout", "0"),
    ];

    public static RedisCommand[] All { get; } =
    [
        RedisCommand.Of(
            "command", Usual,
            new("command|count", 2, Usual, Count),
            new("command|docs", -2, Usual, NoDocs),
            new("command|list", -2, Usual, List),
            new("command|info", -2, Usual, Describe),
            new("command|getkeys", -4, Usual, KeysOf))
            with { Arity = -1, Run = DescribeAll },
        RedisCommand.Of(
            "config", ["admin", "noscript", "loading", "stale"],
            new("config|get", -3, Usual, GetSettings),
            new("config|set", -4, Usual, static (client, _) => client.Fail("ERR Settings are flags of flotilla node"))),
        new("info", -1, Usual, Info),
        new("time", 1, ["loading", "stale", "fast"], Time),
        RedisCommand.Of("acl", ["noscript", "loading", "stale"], new RedisCommand("acl|whoami", 2, Usual, Name)),
        new("wait", 3, ["noscript"], Wait),
    ];

    private static bool Is(ReadOnlyMemory<byte> text, string word) => ConnectionCommands.Is(text, word);

    private static ValueTask Time(RedisClient client, RespCommand command)
    {
        var now = TimeProvider.System.GetUtcNow();
        var micros = (now - DateTimeOffset.UnixEpoch).Ticks / TimeSpan.TicksPerMicrosecond;
        client.Reply.WriteArrayHeader(2);
        client.Reply.WriteBulkString((micros / 1_000_000).ToString(CultureInfo.InvariantCulture));
        client.Reply.WriteBulkString((micros % 1_000_000).ToString(CultureInfo.InvariantCulture));
        return default;
    }

    /// <summary>An acknowledged write is on a majority already. Answers with what that means for the usual three replicas.</summary>
    private static ValueTask Wait(RedisClient client, RespCommand command)
    {
        if (!RespInteger.TryParse(command[1].Span, out _))
        {
            return client.Fail(RedisErrors.NotInteger);
        }

        if (!RespInteger.TryParse(command[2].Span, out var timeoutMs))
        {
            return client.Fail("ERR timeout is not an integer or out of range");
        }

        if (timeoutMs < 0)
        {
            return client.Fail("ERR timeout is negative");
        }

        var voters = client.Served.Gateway.View.Shards.Select(static shard => shard.Voters.Count).DefaultIfEmpty(1).Min();
        client.Reply.WriteInteger(voters / 2);
        return default;
    }

    private static ValueTask Name(RedisClient client, RespCommand command)
    {
        client.Reply.WriteBulkString(client.Caller?.Identity?.Name ?? "default");
        return default;
    }

    private static ValueTask GetSettings(RedisClient client, RespCommand command)
    {
        var patterns = Enumerable.Range(2, command.Count - 2)
            .Select(i => Encoding.UTF8.GetBytes(Encoding.UTF8.GetString(command[i].Span).ToLowerInvariant())).ToArray();
        var found = Settings
            .Where(one => Array.Exists(patterns, pattern => Glob.Matches(pattern, Encoding.ASCII.GetBytes(one.Name)))).ToArray();
        client.Reply.WriteMapHeader(found.Length);
        foreach (var (name, value) in found)
        {
            client.Reply.WriteBulkString(name);
            client.Reply.WriteBulkString(value);
        }

        return default;
    }

    private static ValueTask Info(RedisClient client, RespCommand command)
    {
        var view = client.Served.Gateway.View;
        var seconds = (long)(TimeProvider.System.GetUtcNow() - client.Server.Started).TotalSeconds;
        (string Section, (string Name, string Value)[] Fields)[] sections =
        [
            ("Server",
            [
                ("redis_version", RedisVersion), ("redis_mode", client.Mode), ("server_name", "flotilla"),
                ("run_id", RunIdOf(client.Server)), ("tcp_port", $"{client.Ends.To.Port}"), ("uptime_in_seconds", $"{seconds}"),
            ]),
            ("Clients",
            [
                ("connected_clients", $"{client.Server.Clients.Count}"), ("maxclients", $"{client.Server.Options.MaxConnections}"),
            ]),
            ("Memory", [("used_memory", $"{view.Memory?.Used ?? 0}"), ("maxmemory", $"{view.Memory?.Budget ?? 0}")]),
            ("Persistence", [("loading", "0"), ("aof_enabled", "1")]),
            ("Replication", [("role", "master"), ("connected_slaves", "0")]),
            ("Cluster", [("cluster_enabled", client.Ends.IsCluster ? "1" : "0")]),
        ];
        var text = new StringBuilder();
        foreach (var (section, fields) in sections)
        {
            if (command.Count > 1 && !Enumerable.Range(1, command.Count - 1).Any(i => IsSection(command[i], section)))
            {
                continue;
            }

            text.Append(text.Length > 0 ? "\r\n" : "").Append("# ").Append(section).Append("\r\n");
            foreach (var (name, value) in fields)
            {
                text.Append(name).Append(':').Append(value).Append("\r\n");
            }
        }

        client.Reply.WriteVerbatimString("txt"u8, Encoding.UTF8.GetBytes(text.ToString()));
        return default;

        static bool IsSection(ReadOnlyMemory<byte> wanted, string section) =>
            Is(wanted, section) || Is(wanted, "all") || Is(wanted, "default") || Is(wanted, "everything");
    }

    /// <summary>Clients recognize a restart by it.</summary>
    private static string RunIdOf(RedisServer server) =>
        Convert.ToHexStringLower(System.Security.Cryptography.SHA256.HashData(
            Encoding.UTF8.GetBytes($"{Environment.MachineName} {Environment.ProcessId} {server.Started:O}")))[..40];

    private static ValueTask Count(RedisClient client, RespCommand command)
    {
        client.Reply.WriteInteger(RedisCommand.All.Count);
        return default;
    }

    /// <summary>Clients use them for hints while one types.</summary>
    private static ValueTask NoDocs(RedisClient client, RespCommand command)
    {
        client.Reply.WriteMapHeader(0);
        return default;
    }

    private static ValueTask List(RedisClient client, RespCommand command)
    {
        client.Reply.WriteArrayHeader(RedisCommand.All.Count);
        foreach (var entry in RedisCommand.All)
        {
            client.Reply.WriteBulkString(entry.Name);
        }

        return default;
    }

    private static ValueTask DescribeAll(RedisClient client, RespCommand command)
    {
        client.Reply.WriteArrayHeader(RedisCommand.All.Count);
        foreach (var entry in RedisCommand.All)
        {
            WriteInfo(client.Reply, entry);
        }

        return default;
    }

    private static ValueTask Describe(RedisClient client, RespCommand command)
    {
        if (command.Count == 2)
        {
            return DescribeAll(client, command);
        }

        client.Reply.WriteArrayHeader(command.Count - 2);
        for (var i = 2; i < command.Count; i++)
        {
            WriteInfo(client.Reply, RedisCommand.Find(command[i].Span));
        }

        return default;
    }

    private static ValueTask KeysOf(RedisClient client, RespCommand command)
    {
        var count = command.Count - 2;
        if (RedisCommand.Find(command[2].Span) is not { } entry)
        {
            return client.Fail("ERR Invalid command specified");
        }

        if (entry.FirstKey == 0)
        {
            return client.Fail("ERR The command has no key arguments");
        }

        if (!entry.Takes(count))
        {
            return client.Fail("ERR Invalid number of arguments specified for command");
        }

        var places = Enumerable.Range(1, count - 1).Where(i => entry.IsKey(i, count)).ToArray();
        client.Reply.WriteArrayHeader(places.Length);
        foreach (var place in places)
        {
            client.Reply.WriteBulkString(command[place + 2].Span);
        }

        return default;
    }

    private static void WriteInfo(RespWriter reply, RedisCommand? entry)
    {
        if (entry is null)
        {
            reply.WriteNullArray();
            return;
        }

        reply.WriteArrayHeader(10);
        reply.WriteBulkString(entry.Name);
        reply.WriteInteger(entry.Arity);
        reply.WriteSetHeader(entry.Flags.Length);
        foreach (var flag in entry.Flags)
        {
            reply.WriteSimpleString(Encoding.ASCII.GetBytes(flag));
        }

        reply.WriteInteger(entry.FirstKey);
        reply.WriteInteger(entry.LastKey);
        reply.WriteInteger(entry.KeyStep);
        for (var i = 0; i < 4; i++)
        {
            reply.WriteSetHeader(0); // Categories, hints, places of keys once more, and parts.
        }
    }
}
