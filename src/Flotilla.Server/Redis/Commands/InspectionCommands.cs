using System.Text;
using Flotilla.Redis;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Redis.Commands;

/// <summary><c>OBJECT</c> and <c>MEMORY</c>. The subcommands with a key run on a replica, and the others on this node.</summary>
internal static class InspectionCommands
{
    public static RedisCommand[] All { get; } =
    [
        RedisCommand.Of("object", [], [.. ((string[])["encoding", "freq", "idletime", "refcount"]).Select(word => Of("object", word, 3))]),
        RedisCommand.Of("memory", [], Of("memory", "usage", -3), new("memory|stats", 2, [], Statistics)),
    ];

    private static RedisCommand Of(string name, string word, int arity) =>
        RedisCommand.Of(DataCommand.Find(Encoding.ASCII.GetBytes(name))!) with { Name = $"{name}|{word}", Arity = arity };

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
