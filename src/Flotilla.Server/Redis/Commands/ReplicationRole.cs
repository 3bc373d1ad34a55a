using Flotilla.Wire.Resp;
using Field = (string Name, object? Value);

namespace Flotilla.Server.Redis.Commands;

/// <summary>
/// The role that a port reports in <c>ROLE</c>, <c>INFO</c> and <c>HELLO</c>. Libraries check the role of each address that a Sentinel
/// has given them, so the address of a replica needs a port of its own. Apart from its role, that port behaves like the usual one.
/// </summary>
internal static class ReplicationRole
{
    /// <summary>The role in the reply to <c>HELLO</c>.</summary>
    public static string NameOf(RedisClient client) => client.Ends.IsReplica ? "replica" : "master";

    /// <summary>The section <c>Replication</c> of <c>INFO</c>.</summary>
    public static Field[] InfoOf(RedisClient client)
    {
        if (!client.Ends.IsReplica)
        {
            return [("role", "master"), ("connected_slaves", 0)];
        }

        var master = client.Server.SentinelMaster;
        return
        [
            ("role", "slave"), ("master_host", master?.Host), ("master_port", master?.Address.Port),
            ("master_link_status", master is { IsDown: false } ? "up" : "down"), ("connected_slaves", 0),
        ];
    }

    /// <summary>Answers <c>ROLE</c>.</summary>
    public static ValueTask Role(RedisClient client, RespCommand command)
    {
        var reply = client.Reply;
        if (!client.Ends.IsReplica)
        {
            reply.WriteArrayHeader(3);
            reply.WriteBulkString("master");
            reply.WriteInteger(0);
            reply.WriteArrayHeader(0);
            return default;
        }

        var master = client.Server.SentinelMaster;
        reply.WriteArrayHeader(5);
        reply.WriteBulkString("slave");
        reply.WriteBulkString(master?.Host ?? "?");
        reply.WriteInteger(master?.Address.Port ?? 0);
        reply.WriteBulkString(master is { IsDown: false } ? "connected" : "connect");
        reply.WriteInteger(0);
        return default;
    }
}
