using System.Net;
using System.Text;
using Flotilla.Server.Insight;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Redis.Commands;

/// <summary><c>SLOWLOG</c>, which shows this node's slow requests from all protocols.</summary>
internal static class SlowLogCommands
{
    public const string Threshold = "slowlog-log-slower-than";
    public const string MaxLength = "slowlog-max-len";

    private const int DefaultCount = 10;

    private static readonly string[] Admin = ["admin", "loading", "stale"];

    public static RedisCommand Command { get; } = RedisCommand.Of(
        "slowlog", [], new("slowlog|get", -2, Admin, Get), new("slowlog|len", 2, Admin, Count), new("slowlog|reset", 2, Admin, Reset));

    private static IEnumerable<SlowLog.Entry> EntriesFor(RedisClient client) =>
        client.Served.Traffic.Slow.Read(VisiblePrefixes.Of(client.Served.Authorizer, client.State.Caller, []));

    private static ValueTask Get(RedisClient client, RespCommand command)
    {
        long count = DefaultCount;
        if (command.Count > 3)
        {
            return client.Fail("ERR unknown subcommand or wrong number of arguments for 'get'. Try SLOWLOG HELP.");
        }

        if (command.Count == 3 && (!RespInteger.TryParse(command[2].Span, out count) || count < -1))
        {
            return client.Fail("ERR count should be greater than or equal to -1");
        }

        // A count of -1 asks for all entries. In a transaction the count is limited, because nothing else bounds the reply to EXEC.
        if (client.Transaction.IsRunning && count is < 0 or > DefaultCount)
        {
            return client.Fail($"ERR in a transaction the count is at most {DefaultCount}");
        }

        if (client.RefuseIfForbidden("slowlog get", permission: null))
        {
            return default;
        }

        var entries = EntriesFor(client).Take(count < 0 ? int.MaxValue : int.CreateSaturating(count)).ToList();
        client.Reply.WriteArrayHeader(entries.Count);
        entries.ForEach(entry => Write(client.Reply, entry));
        return default;
    }

    private static void Write(RespWriter reply, SlowLog.Entry entry)
    {
        var request = entry.Request;

        // Redis shows the command's arguments here. The log keeps only the name, the script, the key, and the limit that was exceeded.
        string[] words = [.. request.Command.Split('|'), request.Script ?? ""];
        byte[] refusal = request.Limit is null ? [] : Encoding.UTF8.GetBytes($"(refused: {request.Limit})");
        var arguments = words.Select(Encoding.UTF8.GetBytes).Append(entry.Key).Append(refusal)
            .Where(static word => word.Length > 0).ToList();
        reply.WriteArrayHeader(6);
        reply.WriteInteger(request.Id);
        reply.WriteInteger(request.TimeMs / 1000);
        reply.WriteInteger(request.Micros);
        reply.WriteArrayHeader(arguments.Count);
        arguments.ForEach(argument => reply.WriteBulkString(argument));
        reply.WriteBulkString(new IPEndPoint(IPAddress.Parse(request.Client.Address), request.Port).ToString());
        reply.WriteBulkString(request.Client.Name ?? "");
    }

    private static ValueTask Count(RedisClient client, RespCommand command)
    {
        if (!client.RefuseIfForbidden("slowlog len", permission: null))
        {
            client.Reply.WriteInteger(EntriesFor(client).Count());
        }

        return default;
    }

    private static ValueTask Reset(RedisClient client, RespCommand command)
    {
        if (client.RefuseIfForbidden("slowlog reset"))
        {
            return default;
        }

        client.Served.Traffic.Slow.Clear();
        return client.ReplyOk();
    }
}
