using System.Text;
using Flotilla.Redis;
using Flotilla.Server.Redis.Masters;
using Flotilla.Wire.Resp;
using Field = (string Name, string Value);

namespace Flotilla.Server.Redis.Commands;

/// <summary>The commands of the <see cref="Sentinel"/> port: those with which libraries and monitors find a master.</summary>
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
            new("sentinel|myid", 2, Usual, static (client, _) => client.ReplyWith(StateOf(client).Id)),
            AboutMaster("sentinel|master", Master),
            AboutMaster("sentinel|replicas", Replicas),
            AboutMaster("sentinel|slaves", Replicas),
            AboutMaster("sentinel|sentinels", Sentinels),
            AboutMaster("sentinel|ckquorum", CheckQuorum)),
    ]);

    private static string NameOf(RedisClient client) => client.Server.Sentinel!.MasterName;

    private static SentinelState StateOf(RedisClient client) => client.Server.Sentinel!.State;

    private static bool IsOurs(RedisClient client, RespCommand command) => Ascii.Equals(command[2].Span, NameOf(client));

    /// <summary>A subcommand whose argument is the master's name.</summary>
    private static RedisCommand AboutMaster(string name, Func<RedisClient, SentinelState, ValueTask> run) =>
        new(name, 3, Usual, (client, command) => IsOurs(client, command) ? run(client, StateOf(client)) : client.Fail(NoSuchMaster));

    private static ValueTask Info(RedisClient client, RespCommand command)
    {
        var state = StateOf(client);
        var address = state.Master is { } master ? $"{master.Host}:{master.Address.Port}" : "?:0";
        return client.ReplyVerbatim(
            $"# Server\r\nredis_version:{ServerCommands.RedisVersion}\r\nredis_mode:sentinel\r\nrun_id:{state.Id}\r\n"
            + $"tcp_port:{client.Ends.To.Port}\r\n\r\n# Sentinel\r\nsentinel_masters:1\r\n"
            + $"master0:name={NameOf(client)},status={(state.KnowsMaster ? "ok" : "sdown")},address={address},"
            + $"slaves={state.Replicas.Count},sentinels={state.Sentinels.Count + 1}\r\n");
    }

    private static ValueTask Role(RedisClient client, RespCommand command)
    {
        client.Reply.WriteArrayHeader(2);
        client.Reply.WriteBulkString("sentinel");
        client.Reply.WriteArrayHeader(1);
        return client.ReplyWith(NameOf(client));
    }

    private static ValueTask Address(RedisClient client, RespCommand command)
    {
        if (!IsOurs(client, command) || StateOf(client).Master is not { } master)
        {
            client.Reply.WriteNullArray();
            return default;
        }

        client.Reply.WriteArrayHeader(2);
        client.Reply.WriteBulkString(master.Host);
        return client.ReplyWith($"{master.Address.Port}");
    }

    // redis-py asks the next Sentinel if the master is flagged as down here. An error would reach its caller.
    private static ValueTask Masters(RedisClient client, RespCommand command) => ReplyWithAll(client, [FieldsOf(client, StateOf(client))]);

    // node-redis asks the next Sentinel only after an error. If the master were flagged as down, it would wait at this one.
    private static ValueTask Master(RedisClient client, SentinelState state)
    {
        if (!state.KnowsMaster)
        {
            return client.Fail("IDONTKNOW this node can't tell which node is the master; ask another Sentinel");
        }

        Write(client, FieldsOf(client, state));
        return default;
    }

    private static ValueTask Sentinels(RedisClient client, SentinelState state) =>
        ReplyWithAll(client, [.. state.Sentinels.Select(static sentinel => CommonFields(sentinel.Name, "sentinel", sentinel))]);

    private static ValueTask Replicas(RedisClient client, SentinelState state)
    {
        return ReplyWithAll(client, [.. state.Replicas.Select(Describe)]);

        Field[] Describe(SentinelInstance replica) =>
        [
            .. CommonFields(replica.Name, "slave", replica),
            ("role-reported", "slave"),
            ("master-link-status", replica.IsDown ? "err" : "ok"),
            ("master-host", state.Master?.Host ?? "?"),
            ("master-port", $"{state.Master?.Address.Port ?? 0}"),
            ("slave-priority", "100"),
            ("slave-repl-offset", "0"),
        ];
    }

    // Sentinels don't vote here. A node can replace the master as long as it reaches the shards.
    private static ValueTask CheckQuorum(RedisClient client, SentinelState state)
    {
        var usable = $"{1 + state.Sentinels.Count(static sentinel => !sentinel.IsDown)} usable Sentinels.";
        if (!state.KnowsMaster)
        {
            return client.Fail($"NOQUORUM {usable} This node can't tell which node is the master");
        }

        client.Reply.WriteSimpleString(Encoding.ASCII.GetBytes($"OK {usable} Quorum and failover authorization can be reached"));
        return default;
    }

    private static Field[] FieldsOf(RedisClient client, SentinelState state) =>
    [
        .. CommonFields(NameOf(client), "master", state.Master),
        ("num-slaves", $"{state.Replicas.Count}"),
        ("num-other-sentinels", $"{state.Sentinels.Count}"),
        ("quorum", "1"),
        ("role-reported", "master"),
        ("config-epoch", "0"),
    ];

    // Predis finds these fields by their position.
    private static Field[] CommonFields(string name, string role, SentinelInstance? instance) =>
    [
        ("name", name),
        ("ip", instance?.Host ?? "?"),
        ("port", $"{instance?.Address.Port ?? 0}"),
        ("runid", instance?.Id ?? ""),
        ("flags", instance is { IsDown: false } ? role : $"s_down,{role},disconnected"),
    ];

    private static ValueTask ReplyWithAll(RedisClient client, List<Field[]> instances)
    {
        client.Reply.WriteArrayHeader(instances.Count);
        instances.ForEach(fields => Write(client, fields));
        return default;
    }

    private static void Write(RedisClient client, Field[] fields)
    {
        client.Reply.WriteMapHeader(fields.Length);
        foreach (var (name, value) in fields)
        {
            client.Reply.WriteBulkString(name);
            client.Reply.WriteBulkString(value);
        }
    }
}
