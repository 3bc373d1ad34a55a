using System.Text;
using Flotilla.Redis;
using Flotilla.Redis.Keys;

namespace Flotilla.Shards.Requests.Scripting;

/// <summary>
/// The commands that scripts can call: the data commands, and a few that the client's node handles itself outside scripts.
/// </summary>
internal static class ScriptCommands
{
    // The number is the arity as in Redis: the count of words including the name, or the minimum count if it is negative.
    private static readonly CommandTable<DataCommand> ScriptOnlyCommands = new(
    [
        new("scan", -2, DataFlags.None, default, Scan),
        Keyless("echo", 2, static call => call.Reply.Bytes(call[1].Span)),
        Keyless("ping", -1, Ping),
        Keyless("publish", 3, static call => call.Reply.Number(0)),
        Keyless("spublish", 3, static call => call.Reply.Number(0)),
        Keyless("time", 1, static call => call.Reply.Array(2)), // ScriptHost appends the two numbers.
    ]);

    // Commands that get the error "not allowed from script" instead of "unknown command".
    private static readonly string[] Forbidden =
    [
        "auth", "client", "cluster", "command", "config", "discard", "exec", "flushall", "hello", "info", "multi", "psubscribe", "pubsub",
        "punsubscribe", "quit", "randomkey", "reset", "role", "script", "select", "ssubscribe", "subscribe", "sunsubscribe", "unsubscribe",
        "unwatch", "wait", "watch",
    ];

    // Commands that scripts can call in Redis 7.2, but not here.
    private static readonly string[] Missing =
    [
        "cluster", "command", "dump", "flushall", "geoadd", "geodist", "geohash", "geopos", "georadius", "georadius_ro",
        "georadiusbymember", "georadiusbymember_ro", "geosearch", "geosearchstore", "info", "lastsave", "migrate", "move",
        "pubsub", "randomkey", "restore", "select", "slowlog", "swapdb", "wait",
    ];

    /// <summary>Whether Redis would run a command that <see cref="Find"/> does not know.</summary>
    public static bool IsMissing(ReadOnlyMemory<byte> name) => Array.Exists(Missing, one => Ascii.EqualsIgnoreCase(name.Span, one));

    public static DataCommand? Find(ReadOnlySpan<byte> name) =>
        DataCommand.Find(name) is { Group: not DataCommands.ScriptingGroup } command ? command : ScriptOnlyCommands.Find(name);

    /// <summary>Whether a command is <c>PUBLISH</c> or <c>SPUBLISH</c>.</summary>
    public static bool Publishes(DataCommand command) => command.Name is "publish" or "spublish";

    /// <summary>The channel of a <c>PUBLISH</c> or <c>SPUBLISH</c>, under the name that nodes use internally.</summary>
    public static ReadOnlyMemory<byte> ChannelOf(DataCommand command, ReadOnlyMemory<byte>[] arguments) =>
        command.Name == "spublish" ? ChannelNames.OfSharded(arguments[1].Span) : arguments[1];

    /// <summary>The error for a name that <see cref="Find"/> does not know.</summary>
    public static string RefusalOf(ReadOnlyMemory<byte> name) =>
        DataCommand.Find(name.Span) is { IsScript: true } || Array.Exists(Forbidden, one => Ascii.EqualsIgnoreCase(name.Span, one))
            ? DataCommands.NotFromScript
            : "ERR Unknown Redis command called from script";

    private static DataCommand Keyless(string name, int arity, Action<DataRun> run) =>
        new(name, arity, DataFlags.None, default, run) { FindKeys = static _ => default };

    private static void Ping(DataRun call)
    {
        if (call.Count == 1)
        {
            call.Reply.Status("PONG"u8);
        }
        else if (call.Count == 2)
        {
            call.Reply.Bytes(call[1].Span);
        }
        else
        {
            _ = call.FailForCount();
        }
    }

    // SCAN as the traces of old entries have it, whose batches have no ScriptGuard.
    // It returns all matching keys in one call, with the final cursor 0. So the cursor and COUNT are only validated.
    private static void Scan(DataRun call)
    {
        ReadOnlyMemory<byte> pattern = "*"u8.ToArray();
        string? type = null;
        var isValid = call.TryInteger(call[1], out _, "ERR invalid cursor");
        for (var at = 2; isValid && at < call.Count; at += 2)
        {
            var option = at + 1 < call.Count ? call.Option(at) : ""; // An option without a value is a syntax error.
            switch (option)
            {
                case "MATCH":
                    pattern = call[at + 1];
                    break;
                case "TYPE":
                    type = call.Option(at + 1);
                    break;
                case "COUNT":
                    isValid = call.TryInteger(call[at + 1], out _);
                    break;
                default:
                    isValid = call.Fail(DataErrors.Syntax);
                    break;
            }
        }

        if (isValid && DatabaseCommands.TryMatch(call, pattern, out var keys))
        {
            keys.RemoveAll(key => type is not null && HasOtherType(call, key, type));
            call.Reply.Array(2);
            call.Reply.Bytes("0"u8);
            call.Reply.Array(keys.Count);
            keys.ForEach(key => call.Reply.Bytes(key.Span));
        }
    }

    private static bool HasOtherType(DataRun call, ReadOnlyMemory<byte> key, string type) =>
        call.Records.TryFind(key, out var record)
        && !type.Equals(RecordTypes.NameOf(RecordTypes.Of(record.Value.Span)), StringComparison.OrdinalIgnoreCase);
}
