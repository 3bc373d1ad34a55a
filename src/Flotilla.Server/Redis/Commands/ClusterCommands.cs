using System.Globalization;
using System.Text;
using Flotilla.Redis;
using Flotilla.Server.Redis.Clients;
using Flotilla.Server.Redis.Masters;
using Flotilla.Topology;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Redis.Commands;

/// <summary><c>CLUSTER</c>, which describes the <see cref="MasterMap"/> to clients, and the redirects of the cluster port.</summary>
/// <remarks>
/// Any node can run any command. But Redis Cluster clients expect one master for each slot, so the map presents one node as that master.
/// </remarks>
internal static class ClusterCommands
{
    private const string Disabled = "ERR This instance has cluster support disabled";

    private static readonly string[] UsualFlags = ["stale"];
    private static readonly string[] ConnectionFlags = ["loading", "stale", "fast"];

    public static RedisCommand[] All { get; } =
    [
        RedisCommand.Of(
            "cluster", [],
            new("cluster|keyslot", 3, UsualFlags, static (client, command) => client.ReplyWith(Slot.Of(command[2].Span).Value)),
            OnClusterPort("slots", 2, Slots),
            OnClusterPort("shards", 2, Shards),
            OnClusterPort("nodes", 2, Nodes),
            OnClusterPort("info", 2, Info),
            OnClusterPort("myid", 2, static (client, _) => client.ReplyWith(client.Masters.Self.Id)),
            OnClusterPort("countkeysinslot", 3, CountKeysAsync) with { IsListing = true },
            OnClusterPort("getkeysinslot", 4, GetKeysAsync) with { IsListing = true }),
        new("asking", 1, ["fast"], static (client, _) => SetRedirects(client, client.Redirects with { IsAsking = true })),
        new("readonly", 1, ConnectionFlags, static (client, _) => SetRedirects(client, client.Redirects with { ReadsHere = true })),
        new("readwrite", 1, ConnectionFlags, static (client, _) => SetRedirects(client, client.Redirects with { ReadsHere = false })),
    ];

    /// <summary>
    /// The <c>MOVED</c> or <c>CROSSSLOT</c> error for a command on the cluster port; null if the command runs on this node.
    /// </summary>
    public static string? Refusal(RedisClient client, RedisCommand entry, RespCommand command)
    {
        // ASKING holds for one command, so this command uses it up. Only a transaction keeps it, from MULTI until its end.
        var redirects = client.Redirects;
        client.Redirects = redirects with { IsAsking = redirects.IsAsking && (client.Transaction.IsOpen || entry.Name == "multi") };
        if (entry.KeysIn(command).Count == 0)
        {
            return null;
        }

        if (client.State.SlotOf(entry, command) is not { } slot)
        {
            return RedisErrors.CrossSlotFor(client.State);
        }

        var isAllowedHere = redirects.IsAsking || (redirects.ReadsHere && entry.Data is { IsWrite: false });
        if (isAllowedHere)
        {
            return null;
        }

        // An older map is good enough to run a command here, but a redirect must come from a fresh map.
        var olderMap = client.Server.Masters.Get(client.Served.Gateway, KnownMasters.UsableMs);
        if (olderMap.Of(slot).IsSelf)
        {
            return null;
        }

        var freshMap = client.Masters;
        return freshMap.Of(slot) is { IsSelf: false, Address: var to } ? $"MOVED {slot.Value} {to.Host}:{to.Port}" : null;
    }

    // A subcommand that only the cluster port serves.
    private static RedisCommand OnClusterPort(string name, int arity, Func<RedisClient, RespCommand, ValueTask> run) => new(
        $"cluster|{name}", arity, UsualFlags, (client, command) => client.Ends.IsCluster ? run(client, command) : client.Fail(Disabled));

    private static ValueTask SetRedirects(RedisClient client, Redirects redirects)
    {
        client.Redirects = redirects;
        return client.ReplyOk();
    }

    private static ValueTask Slots(RedisClient client, RespCommand command)
    {
        var reply = client.Reply;
        var ranges = client.Masters.All.SelectMany(static master => master.Ranges.Select(range => (range, master))).ToArray();
        reply.WriteArrayHeader(ranges.Length);
        foreach (var ((first, last), master) in ranges.OrderBy(static entry => entry.range))
        {
            // Each entry is [first slot, last slot, [host, port, node ID, metadata]].
            reply.WriteArrayHeader(3);
            reply.WriteInteger(first);
            reply.WriteInteger(last);
            reply.WriteArrayHeader(4);
            reply.WriteBulkString(master.Address.Host);
            reply.WriteInteger(master.Address.Port);
            reply.WriteBulkString(master.Id);
            reply.WriteMapHeader(0);
        }

        return default;
    }

    private static ValueTask Shards(RedisClient client, RespCommand command)
    {
        var (reply, masters) = (client.Reply, client.Masters.All);
        reply.WriteArrayHeader(masters.Count);
        foreach (var master in masters)
        {
            reply.WriteMapHeader(2);
            reply.WriteBulkString("slots"u8);
            reply.WriteArrayHeader(2 * master.Ranges.Count);
            foreach (var (first, last) in master.Ranges)
            {
                reply.WriteInteger(first);
                reply.WriteInteger(last);
            }

            reply.WriteBulkString("nodes"u8);
            reply.WriteArrayHeader(1);
            reply.WriteMapHeader(7);
            Text("id", master.Id);
            Number(client.Server.Options.Credentials is { AlsoPlain: false } ? "tls-port" : "port", master.Address.Port);
            Text("ip", master.Address.Host);
            Text("endpoint", master.Address.Host);
            Text("role", "master");
            Number("replication-offset", 0);
            Text("health", master.IsAlive ? "online" : "fail");
        }

        return default;

        void Text(string name, string value)
        {
            reply.WriteBulkString(name);
            reply.WriteBulkString(value);
        }

        void Number(string name, long value)
        {
            reply.WriteBulkString(name);
            reply.WriteInteger(value);
        }
    }

    private static ValueTask Nodes(RedisClient client, RespCommand command)
    {
        var nowMs = Machine.Current.GetUtcNow().ToUnixTimeMilliseconds();

        // Leave out dead masters without slots, because clients would warn about them, or try to connect to them.
        var masters = client.Masters.All.Index().Where(static entry => entry.Item.IsAlive || entry.Item.Ranges.Count > 0);
        return client.ReplyVerbatim(string.Concat(masters.Select(entry => Line(entry.Item, epoch: entry.Index + 1))));

        // The format of Redis: id address@bus-port flags master-id ping-sent pong-received epoch link-state slots.
        string Line(Master master, int epoch) => string.Create(
            CultureInfo.InvariantCulture,
            $"{master.Id} {master.Address.Host}:{master.Address.Port}@0 {(master.IsSelf ? "myself," : "")}master"
            + $"{(master.IsAlive ? "" : ",fail")} - 0 {(master.IsAlive ? nowMs : 0)} {epoch} {(master.IsAlive ? "" : "dis")}connected"
            + $"{string.Concat(master.Ranges.Select(TextOf))}\n");

        static string TextOf((int First, int Last) range) => range.First == range.Last ? $" {range.First}" : $" {range.First}-{range.Last}";
    }

    private static ValueTask Info(RedisClient client, RespCommand command)
    {
        var map = client.Masters;
        (string Name, object Value)[] fields =
        [
            ("state", map.SlotsDown == 0 ? "ok" : "fail"), ("slots_assigned", Slot.Count), ("slots_ok", Slot.Count - map.SlotsDown),
            ("slots_pfail", 0), ("slots_fail", map.SlotsDown), ("known_nodes", map.All.Count),
            ("size", map.All.Count(static master => master.Ranges.Count > 0)), ("current_epoch", map.All.Count),
            ("my_epoch", map.All.TakeWhile(static master => !master.IsSelf).Count() + 1),
        ];
        return client.ReplyVerbatim(string.Concat(fields.Select(static field => $"cluster_{field.Name}:{field.Value}\r\n")));
    }

    private static ValueTask CountKeysAsync(RedisClient client, RespCommand command)
    {
        if (!RespInteger.TryParse(command[2].Span, out var slot))
        {
            return client.Fail(DataErrors.NotInteger);
        }

        if (slot is < 0 or >= Slot.Count)
        {
            return client.Fail("ERR Invalid slot");
        }

        return ListingCommands.CountAsync(client, ListingOf(client, slot));
    }

    private static ValueTask GetKeysAsync(RedisClient client, RespCommand command)
    {
        if (!RespInteger.TryParse(command[2].Span, out var slot) || !RespInteger.TryParse(command[3].Span, out var maxKeys))
        {
            return client.Fail(DataErrors.NotInteger);
        }

        if (slot is < 0 or >= Slot.Count || maxKeys < 0)
        {
            return client.Fail("ERR Invalid slot or number of keys");
        }

        return ListingCommands.KeysAsync(client, ListingOf(client, slot), Encoding.ASCII.GetBytes("*"), maxKeys);
    }

    // As in Redis, only the master of a slot has its keys.
    private static Listing ListingOf(RedisClient client, long slot) =>
        new(client) { Slots = client.Masters.Own.Intersect(SlotSet.Of([new Slot((ushort)slot)])) };
}

/// <summary>
/// The commands that a client of the cluster port wants this node to run instead of redirecting them to the slot's master.
/// </summary>
/// <param name="IsAsking">The next command or transaction (<c>ASKING</c>).</param>
/// <param name="ReadsHere">All reads (<c>READONLY</c>). They stay linearizable.</param>
internal readonly record struct Redirects(bool IsAsking, bool ReadsHere);
