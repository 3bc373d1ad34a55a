using System.Security.Cryptography;
using System.Text;
using Flotilla.Redis;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Redis;

/// <summary>The commands of the <see cref="Sentinel"/> port: those with which libraries find a master, and no others.</summary>
internal static class SentinelCommands
{
    private const string NoSuchMaster = "ERR No such master with that name";

    private static readonly string[] Usual = ["loading", "stale"];

    private static readonly string[] Shared =
        ["auth", "client", "hello", "ping", "psubscribe", "punsubscribe", "quit", "reset", "subscribe", "unsubscribe"];

    public static CommandTable<RedisCommand> Table { get; } = new(
    [
        .. RedisCommand.All.Where(static command => Shared.Contains(command.Name)),
        new("info", -1, Usual, Info),
        new("role", 1, Usual, Role),
        RedisCommand.Of(
            "sentinel", Usual,
            new("sentinel|get-master-addr-by-name", 3, Usual, Address),
            new("sentinel|masters", 2, Usual, Masters),
            new("sentinel|master", 3, Usual, static (client, command) => IsOurs(command) ? Describe(client) : client.Fail(NoSuchMaster)),
            new("sentinel|replicas", 3, Usual, None),
            new("sentinel|slaves", 3, Usual, None),
            new("sentinel|sentinels", 3, Usual, None)),
    ]);

    private static bool IsOurs(RespCommand command) => Ascii.Equals(command[2].Span, Sentinel.Service);

    private static ValueTask Info(RedisClient client, RespCommand command) => client.ReplyVerbatim(
        $"# Server\r\nredis_version:{ServerCommands.RedisVersion}\r\nredis_mode:sentinel\r\n\r\n# Sentinel\r\nsentinel_masters:1\r\n");

    private static ValueTask Role(RedisClient client, RespCommand command)
    {
        client.Reply.WriteArrayHeader(2);
        client.Reply.WriteBulkString("sentinel");
        client.Reply.WriteArrayHeader(1);
        return client.ReplyWith(Sentinel.Service);
    }

    private static ValueTask Address(RedisClient client, RespCommand command)
    {
        if (!IsOurs(command) || client.Server.Sentinel?.Master is not { } master)
        {
            client.Reply.WriteNullArray();
            return default;
        }

        client.Reply.WriteArrayHeader(2);
        client.Reply.WriteBulkString(Sentinel.HostOf(master));
        return client.ReplyWith($"{master.Port}");
    }

    private static ValueTask Masters(RedisClient client, RespCommand command)
    {
        client.Reply.WriteArrayHeader(1);
        return Describe(client);
    }

    // Every node takes writes, so there are no replicas. Nodes don't know each other's Sentinel ports.
    private static ValueTask None(RedisClient client, RespCommand command)
    {
        if (!IsOurs(command))
        {
            return client.Fail(NoSuchMaster);
        }

        client.Reply.WriteArrayHeader(0);
        return default;
    }

    private static ValueTask Describe(RedisClient client)
    {
        var master = client.Server.Sentinel?.Master;
        (string Name, string Value)[] fields =
        [
            ("name", Sentinel.Service),
            ("ip", master is { } known ? Sentinel.HostOf(known) : "?"),
            ("port", $"{master?.Port ?? 0}"),
            ("runid", Convert.ToHexStringLower(SHA256.HashData(Encoding.UTF8.GetBytes($"{master}")))[..40]),
            ("flags", master is null ? "s_down,master,disconnected" : "master"),
            ("num-slaves", "0"),
            ("num-other-sentinels", "0"),
            ("quorum", "1"),
        ];
        client.Reply.WriteMapHeader(fields.Length);
        foreach (var (name, value) in fields)
        {
            client.Reply.WriteBulkString(name);
            client.Reply.WriteBulkString(value);
        }

        return default;
    }
}
