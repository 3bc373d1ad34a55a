using System.Text;
using Flotilla.Redis;
using Flotilla.Server.Redis.Clients;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Redis.Commands;

/// <summary><c>COMMAND</c>, which describes the supported commands to clients.</summary>
internal static class Introspection
{
    private static readonly string[] UsualFlags = ["loading", "stale"];

    public static RedisCommand Command { get; } = RedisCommand.Of(
        "command", UsualFlags,
        new("command|count", 2, UsualFlags, Count),
        new("command|docs", -2, UsualFlags, NoDocs),
        new("command|list", -2, UsualFlags, List),
        new("command|info", -2, UsualFlags, Describe),
        new("command|getkeys", -4, UsualFlags, KeysOf)) with
    {
        Arity = -1,
        Run = DescribeAll,
    };

    private static bool Is(ReadOnlyMemory<byte> text, string word) => RespArguments.Is(text, word);

    /// <summary>Finds a command by its name, or a subcommand by its full name, such as <c>client|list</c>.</summary>
    private static RedisCommand? Find(ReadOnlyMemory<byte> name)
    {
        var separator = name.Span.IndexOf((byte)'|');
        if (separator <= 0)
        {
            return RedisCommand.Find(name.Span);
        }

        var parent = RedisCommand.Find(name.Span[..separator]);
        return parent?.Subcommands.FirstOrDefault(sub => Is(name, sub.Name));
    }

    private static ValueTask Count(RedisClient client, RespCommand command)
    {
        client.Reply.WriteInteger(RedisCommand.All.Count);
        return default;
    }

    /// <summary><c>COMMAND DOCS</c>, with an empty reply. Clients use the docs for hints while the user types.</summary>
    private static ValueTask NoDocs(RedisClient client, RespCommand command)
    {
        client.Reply.WriteMapHeader(0);
        return default;
    }

    private static ValueTask List(RedisClient client, RespCommand command)
    {
        var isSelected = FilterOf(command);
        if (isSelected is null)
        {
            return client.Fail(DataErrors.Syntax);
        }

        if (command[^1].Length > ServerCommands.MaxPatternBytes)
        {
            return client.Fail(ServerCommands.LongPattern);
        }

        var found = RedisCommand.WithSubcommands.Where(isSelected).ToList();
        client.Reply.WriteArrayHeader(found.Count);
        found.ForEach(entry => client.Reply.WriteBulkString(entry.Name));
        return default;
    }

    // The filter of COMMAND LIST [FILTERBY kind value]; null after a syntax error.
    private static Func<RedisCommand, bool>? FilterOf(RespCommand command)
    {
        if (command.Count == 2)
        {
            return static _ => true;
        }

        if (command.Count != 5 || !Is(command[2], "filterby"))
        {
            return null;
        }

        if (Is(command[3], "module"))
        {
            return static _ => false;
        }

        if (Is(command[3], "aclcat"))
        {
            return entry => CategoriesOf(entry).Any(category => Is(command[4], category));
        }

        return Is(command[3], "pattern") ? entry => ServerCommands.Matches(command[4], entry.Name) : null;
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
            WriteInfo(client.Reply, Find(command[i]));
        }

        return default;
    }

    // COMMAND GETKEYS. The command to examine begins at argument 2, so all its positions are shifted by 2.
    private static ValueTask KeysOf(RedisClient client, RespCommand command)
    {
        var count = command.Count - 2;
        if (RedisCommand.Find(command[2].Span) is not { } entry)
        {
            return client.Fail("ERR Invalid command specified");
        }

        entry = entry.FindSubcommand(command[3]) ?? entry;
        if (entry is { FirstKey: 0, FindKeys: null })
        {
            return client.Fail("ERR The command has no key arguments");
        }

        if (!entry.Accepts(count))
        {
            return client.Fail("ERR Invalid number of arguments specified for command");
        }

        var keyPositions = entry.KeysAmong(RespArguments.Of(command)[2..]);
        var indexes = Enumerable.Range(1, count - 1).Where(keyPositions.Contains).ToArray();
        client.Reply.WriteArrayHeader(indexes.Length);
        foreach (var index in indexes)
        {
            client.Reply.WriteBulkString(command[index + 2].Span);
        }

        return default;
    }

    /// <summary>The categories that Redis gives the command for access control.</summary>
    private static IEnumerable<string> CategoriesOf(RedisCommand entry)
    {
        // The group is the category that says what the command is about, such as "hash" or "connection"; null if it has none.
        var group = entry.Name.Split('|')[0] switch
        {
            "client" when entry.Subcommands.Count > 0 => null, // Only the subcommands of CLIENT have a group.
            "client" or "command" or "ping" or "echo" or "hello" or "auth" or "select" or "quit" or "reset" or "wait" or "asking"
                or "readonly" or "readwrite" => "connection",
            "multi" or "exec" or "discard" or "watch" or "unwatch" => "transaction",
            "script" when entry.Subcommands.Count == 0 => "scripting",
            var name => entry.Data?.Group ?? (entry.IsListing && name != "cluster" ? "keyspace" : null),
        };
        var (isAdmin, isFast) = (entry.Flags.Contains("admin"), entry.Flags.Contains("fast"));

        // The order is that of the reply.
        (string Name, bool Applies)[] all =
        [
            ("keyspace", group == "keyspace"),
            ("read", entry.Flags.Contains("readonly")),
            ("write", entry.Flags.Contains("write")),
            (group!, entry.Data is not null && group != "keyspace"), // The group of any other data command, such as "hash".
            ("pubsub", entry.Flags.Contains("pubsub")),
            ("admin", isAdmin),
            ("fast", isFast),
            ("slow", !isFast),
            ("dangerous", isAdmin || entry.Name is "keys" or "flushdb" or "flushall" or "info"),
            ("connection", group == "connection"),
            ("transaction", group == "transaction"),
            ("scripting", group == "scripting" && entry.Data is null),
        ];
        return all.Where(static category => category.Applies).Select(static category => category.Name);
    }

    private static void WriteInfo(RespWriter reply, RedisCommand? entry)
    {
        if (entry is null)
        {
            reply.WriteNull();
            return;
        }

        reply.WriteArrayHeader(10);
        reply.WriteBulkString(entry.Name);
        reply.WriteInteger(entry.Arity);
        WriteWords(entry.Flags);
        reply.WriteInteger(entry.FirstKey);
        reply.WriteInteger(entry.LastKey);
        reply.WriteInteger(entry.KeyStep);
        WriteWords([.. CategoriesOf(entry).Select(static category => $"@{category}")]);
        WriteWords([]); // Command tips.
        WriteWords([]); // Key specifications.
        reply.WriteArrayHeader(entry.Subcommands.Count);
        foreach (var sub in entry.Subcommands)
        {
            WriteInfo(reply, sub);
        }

        void WriteWords(string[] words)
        {
            reply.WriteSetHeader(words.Length);
            Array.ForEach(words, word => reply.WriteSimpleString(Encoding.ASCII.GetBytes(word)));
        }
    }
}
