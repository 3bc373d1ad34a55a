using System.Text;
using Flotilla.Redis;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Redis.Commands;

/// <summary><c>OBJECT</c> and <c>MEMORY</c>. The subcommands with a key run on a replica, and the others on this node.</summary>
internal static class InspectionCommands
{
    public static RedisCommand[] All { get; } =
    [
        RedisCommand.Of(
            "object", [],
            OnReplica("object", "encoding", 3),
            OnReplica("object", "freq", 3),
            OnReplica("object", "idletime", 3),
            OnReplica("object", "refcount", 3)),
        RedisCommand.Of("memory", [], OnReplica("memory", "usage", -3), new("memory|stats", 2, [], Statistics)),
    ];

    // The table entry for a subcommand that runs on a replica. All such subcommands of a command share that command's implementation.
    private static RedisCommand OnReplica(string name, string subcommand, int arity)
    {
        var implementation = DataCommand.Find(Encoding.ASCII.GetBytes(name))!;
        return RedisCommand.Of(implementation) with { Name = $"{name}|{subcommand}", Arity = arity };
    }

    private static ValueTask Statistics(RedisClient client, RespCommand command)
    {
        client.Reply.WriteMapHeader(2);
        client.Reply.WriteBulkString("total.allocated");
        client.Reply.WriteInteger(client.Served.Gateway.Status.Memory?.AllData ?? GC.GetTotalMemory(forceFullCollection: false));
        client.Reply.WriteBulkString("allocator.resident");
        client.Reply.WriteInteger(Machine.Current.ResidentBytes);
        return default;
    }
}
