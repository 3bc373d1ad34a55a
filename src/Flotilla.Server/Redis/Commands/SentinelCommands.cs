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

    private static readonly string[] UsualFlags = ["loading", "stale"];

    private static readonly string[] SharedWithOtherPorts =
        ["auth", "client", "hello", "ping", "psubscribe", "punsubscribe", "quit", "reset", "subscribe", "unsubscribe"];

    public static CommandTable<RedisCommand> Table { get; } = new(
    [
        .. RedisCommand.All.Where(static command => SharedWithOtherPorts.Contains(command.Name)),
        new("info", -1, UsualFlags, Info),
        new("role", 1, UsualFlags, Role),
        RedisCommand.Of(
            "sentinel", UsualFlags,
            new("sentinel|get-master-addr-by-name", 3, UsualFlags, Address),
            new("sentinel|masters", 2, UsualFlags, Masters),
            new("sentinel|myid", 2, UsualFlags, static (client, _) => client.ReplyWith(StateOf(client).Id)),
            AboutMaster("sentinel|master", Master),
            AboutMaster("sentinel|replicas", Replicas),
            AboutMaster("sentinel|slaves", Replicas),
            AboutMaster("sentinel|sentinels", Sentinels),
            AboutMaster("sentinel|ckquorum", CheckQuorum)),
    ]);

    private static string MasterNameOf(RedisClient client) => client.Server.Sentinel!.MasterName;

    private static SentinelState StateOf(RedisClient client) => client.Server.Sentinel!.State;

    private static bool NamesOurMaster(RedisClient client, RespCommand command) => Ascii.Equals(command[2].Span, MasterNameOf(client));

    /// <summary>A subcommand whose argument is the master's name.</summary>
    private static RedisCommand AboutMaster(string name, Func<RedisClient, SentinelState, ValueTask> run) => new(
        name, 3, UsualFlags,
        (client, command) => NamesOurMaster(client, command) ? run(client, StateOf(client)) : client.Fail(NoSuchMaster));

    private static ValueTask Info(RedisClient client, RespCommand command)
    {
        var state = StateOf(client);
        var address = state.Master is { } master ? $"{master.Host}:{master.Address.Port}" : "?:0";
        return client.ReplyVerbatim(
            $"# Server\r\nredis_version:{ServerCommands.RedisVersion}\r\nredis_mode:sentinel\r\nrun_id:{state.Id}\r\n"
            + $"tcp_port:{client.Ends.To.Port}\r\n\r\n# Sentinel\r\nsentinel_masters:1\r\n"
            + $"master0:name={MasterNameOf(client)},status={(state.KnowsMaster ? "ok" : "sdown")},address={address},"
            + $"slaves={state.Replicas.Count},sentinels={state.Sentinels.Count + 1}\r\n");
    }

    private static ValueTask Role(RedisClient client, RespCommand command)
    {
        client.Reply.WriteArrayHeader(2);
        client.Reply.WriteBulkString("sentinel");
        client.Reply.WriteArrayHeader(1);
        return client.ReplyWith(MasterNameOf(client));
    }

    private static ValueTask Address(RedisClient client, RespCommand command)
    {
        if (!NamesOurMaster(client, command) || StateOf(client).Master is not { } master)
        {
            client.Reply.WriteNullArray();
            return default;
        }

        client.Reply.WriteArrayHeader(2);
        client.Reply.WriteBulkString(master.Host);
        return client.ReplyWith($"{master.Address.Port}");
    }

    // If this node does not know the master, SENTINEL MASTERS flags the master as down and does not fail. On that flag redis-py asks the
    // next Sentinel, whereas it would pass an error on to the application.
    private static ValueTask Masters(RedisClient client, RespCommand command) =>
        ReplyWithAll(client, [MasterFields(client, StateOf(client))]);

    // If this node does not know the master, SENTINEL MASTER fails. node-redis asks the next Sentinel only after an error: if the master
    // were merely flagged as down, node-redis would keep waiting at this Sentinel.
    private static ValueTask Master(RedisClient client, SentinelState state)
    {
        if (!state.KnowsMaster)
        {
            return client.Fail("IDONTKNOW this node can't tell which node is the master; ask another Sentinel");
        }

        Write(client, MasterFields(client, state));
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

    private static Field[] MasterFields(RedisClient client, SentinelState state) =>
    [
        .. CommonFields(MasterNameOf(client), "master", state.Master),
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
