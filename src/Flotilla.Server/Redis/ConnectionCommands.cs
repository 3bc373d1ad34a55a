using System.Globalization;
using System.Text;
using Flotilla.Node;
using Flotilla.Node.Access;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Redis;

/// <summary>Commands about the connection itself.</summary>
internal static class ConnectionCommands
{
    /// <summary>Names stay as long as their connection, and their memory is not counted.</summary>
    private const int MaxNameBytes = 1024;

    private static readonly string[] Usual = ["noscript", "loading", "stale", "fast"];

    public static RedisCommand[] All { get; } =
    [
        new("ping", -1, ["fast"], Ping),
        new("echo", 2, Usual, static (client, command) => client.Say(command[1])),
        new("hello", -1, Usual, Hello) { IsOpen = true },
        new("auth", -2, Usual, Auth) { IsOpen = true },
        new("select", 2, Usual, Select),
        new("quit", -1, Usual, Quit) { IsOpen = true, IsControl = true },
        new("reset", 1, Usual, Reset) { IsOpen = true, IsControl = true },
        RedisCommand.Of(
            "client", ["noscript", "loading", "stale"],
            new("client|id", 2, Usual, static (client, _) => client.Say(client.Ends.Id)),
            new("client|getname", 2, Usual, GetName),
            new("client|setname", 3, Usual, SetName),
            new("client|setinfo", 4, Usual, SetInfo),
            new("client|info", 2, Usual, static (client, _) => client.SayText(LineOf(client) + "\n")),
            new("client|list", -2, Usual, List),
            new("client|kill", -3, Usual, Kill),
            new("client|no-evict", 3, Usual, Switch),
            new("client|no-touch", 3, Usual, Switch),
            new("client|reply", 3, Usual, SetReply)),
    ];

    private static ValueTask Ping(RedisClient client, RespCommand command)
    {
        if (command.Count > 2)
        {
            return client.Fail(RedisErrors.WrongCount("ping"));
        }

        if (client.Protocol == 2 && client.Subscriptions.Count > 0)
        {
            client.Reply.WriteArrayHeader(2);
            client.Reply.WriteBulkString("pong"u8);
            return client.Say(command.Count == 2 ? command[1] : default);
        }

        if (command.Count == 2)
        {
            return client.Say(command[1]);
        }

        client.Reply.WriteSimpleString("PONG"u8);
        return default;
    }

    private static ValueTask Quit(RedisClient client, RespCommand command)
    {
        client.IsLeaving = true;
        return client.SayOk();
    }

    private static ValueTask Reset(RedisClient client, RespCommand command)
    {
        client.Reset();
        client.Reply.WriteSimpleString("RESET"u8);
        return default;
    }

    private static ValueTask Select(RedisClient client, RespCommand command) =>
        !RespInteger.TryParse(command[1].Span, out var number) ? client.Fail(RedisErrors.NotInteger)
        : number == 0 ? client.SayOk()
        : client.Fail(client.Ends.IsCluster ? "ERR SELECT is not allowed in cluster mode" : "ERR DB index is out of range");

    private static ValueTask Auth(RedisClient client, RespCommand command) =>
        command.Count > 3 ? client.Fail(RedisErrors.Syntax)
        : SignIn(client, command.Count == 3 ? command[1] : default, command[^1]) is { } refusal ? client.Fail(refusal)
        : client.SayOk();

    /// <summary>
    /// A password is a token of a user, which names the user too. Where rights are not checked, any password of Redis's default user is
    /// right, so that programs can send one before rights are turned on.
    /// </summary>
    private static string? SignIn(RedisClient client, ReadOnlyMemory<byte> user, ReadOnlyMemory<byte> password)
    {
        const string wrong = "WRONGPASS invalid username-password pair or user is disabled.";
        var name = Encoding.UTF8.GetString(user.Span);
        if (client.Served.Gate is not { Mode: not AuthMode.Off } gate)
        {
            return user.IsEmpty
                ? "ERR AUTH <password> called without any password configured for the default user. "
                    + "Are you sure your configuration is correct?"
                : name == "default" ? null : wrong;
        }

        var token = Encoding.UTF8.GetString(password.Span);
        return (name is "" or "default" || token.StartsWith(name + ".", StringComparison.Ordinal)) && client.TrySignIn(gate, token) ? null
            : $"{wrong} The password is a token of flotilla user.";
    }

    private static ValueTask Hello(RedisClient client, RespCommand command)
    {
        var protocol = client.Protocol;
        if (command.Count > 1)
        {
            if (!RespInteger.TryParse(command[1].Span, out var wanted))
            {
                return client.Fail("ERR Protocol version is not an integer or out of range");
            }

            if (wanted is not (2 or 3))
            {
                return client.Fail("NOPROTO unsupported protocol version");
            }

            protocol = (int)wanted;
        }

        string? name = null;
        for (var i = 2; i < command.Count; i++)
        {
            if (Is(command[i], "auth") && i + 2 < command.Count)
            {
                if (SignIn(client, command[i + 1], command[i + 2]) is { } refusal)
                {
                    return client.Fail(refusal);
                }

                i += 2;
            }
            else if (Is(command[i], "setname") && i + 1 < command.Count)
            {
                name = NameIn(command[++i]);
                if (name is null)
                {
                    return client.Fail(BadName);
                }
            }
            else
            {
                return client.Fail($"ERR Syntax error in HELLO option '{Encoding.UTF8.GetString(command[i].Span)}'");
            }
        }

        if (client.Served.Gate is { Mode: AuthMode.On } && client.Caller?.Identity is null)
        {
            return client.Fail(
                "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH <user> <pass> option "
                + "can be used to authenticate the client and select the RESP protocol version at the same time");
        }

        client.Protocol = protocol;
        client.Name = name ?? client.Name;
        var reply = client.Reply;
        reply.WriteMapHeader(7);
        reply.WriteBulkString("server"u8);
        reply.WriteBulkString("redis"u8);
        reply.WriteBulkString("version"u8);
        reply.WriteBulkString(ServerCommands.RedisVersion);
        reply.WriteBulkString("proto"u8);
        reply.WriteInteger(protocol);
        reply.WriteBulkString("id"u8);
        reply.WriteInteger(client.Ends.Id);
        reply.WriteBulkString("mode"u8);
        reply.WriteBulkString(client.Mode);
        reply.WriteBulkString("role"u8);
        reply.WriteBulkString("master"u8);
        reply.WriteBulkString("modules"u8);
        reply.WriteArrayHeader(0);
        return default;
    }

    private static ValueTask GetName(RedisClient client, RespCommand command)
    {
        if (client.Name.Length > 0)
        {
            client.Reply.WriteBulkString(client.Name);
        }
        else
        {
            client.Reply.WriteNull();
        }

        return default;
    }

    private static ValueTask SetName(RedisClient client, RespCommand command)
    {
        if (NameIn(command[2]) is not { } name)
        {
            return client.Fail(BadName);
        }

        client.Name = name;
        return client.SayOk();
    }

    private static ValueTask Switch(RedisClient client, RespCommand command) =>
        Is(command[2], "on") || Is(command[2], "off") ? client.SayOk() : client.Fail(RedisErrors.Syntax);

    private static ValueTask SetInfo(RedisClient client, RespCommand command)
    {
        var isName = Is(command[2], "lib-name");
        if (!isName && !Is(command[2], "lib-ver"))
        {
            return client.Fail($"ERR Unrecognized option '{Encoding.UTF8.GetString(command[2].Span)}'");
        }

        if (NameIn(command[3]) is not { } text)
        {
            return client.Fail($"ERR {(isName ? "lib-name" : "lib-ver")} cannot contain spaces, newlines or special characters.");
        }

        client.Library = isName ? client.Library with { Name = text } : client.Library with { Version = text };
        return client.SayOk();
    }

    private static ValueTask SetReply(RedisClient client, RespCommand command)
    {
        var how = command[2];
        if (Is(how, "on"))
        {
            client.Silence = ReplySilence.None;
            return client.SayOk();
        }

        if (!Is(how, "off") && !Is(how, "skip"))
        {
            return client.Fail(RedisErrors.Syntax);
        }

        client.Silence = Is(how, "off") ? ReplySilence.All : client.Silence == ReplySilence.None ? ReplySilence.Next : client.Silence;
        return default;
    }

    private static ValueTask List(RedisClient client, RespCommand command)
    {
        if (Refuses(client, "client list"))
        {
            return default;
        }

        var text = new StringBuilder();
        foreach (var other in client.Server.Clients.Values.OrderBy(static other => other.Ends.Id))
        {
            text.Append(LineOf(other)).Append('\n');
        }

        return client.SayText(text.ToString());
    }

    /// <summary>Either the old form, an address, or filters, of which ID and ADDR are known here.</summary>
    private static ValueTask Kill(RedisClient client, RespCommand command)
    {
        if (Refuses(client, "client kill"))
        {
            return default;
        }

        if (command.Count == 3)
        {
            var address = Encoding.UTF8.GetString(command[2].Span);
            return End(client, other => $"{other.Ends.From}" == address) > 0 ? client.SayOk() : client.Fail("ERR No such client");
        }

        var value = command[3];
        if (command.Count != 4 || (!Is(command[2], "id") && !Is(command[2], "addr")))
        {
            return client.Fail(RedisErrors.Syntax);
        }

        var id = 0L;
        if (Is(command[2], "id") && !RespInteger.TryParse(value.Span, out id))
        {
            return client.Fail("ERR client-id should be greater than 0");
        }

        var from = Encoding.UTF8.GetString(value.Span);
        return client.Say(End(client, other => Is(command[2], "id") ? other.Ends.Id == id : $"{other.Ends.From}" == from));
    }

    private static int End(RedisClient client, Func<RedisClient, bool> isMeant)
    {
        var meant = client.Server.Clients.Values.Where(isMeant).ToArray();
        foreach (var other in meant)
        {
            if (other == client)
            {
                client.IsLeaving = true;
            }
            else
            {
                other.Abort();
            }
        }

        return meant.Length;
    }

    /// <summary>Answers with an error if the client may not do something that concerns the whole cluster.</summary>
    internal static bool Refuses(RedisClient client, string what, RightKind? right = RightKind.Operate)
    {
        if (client.Served.Gate is not { } gate || gate.Check(client.Caller!, right, what) is not { } refusal)
        {
            return false;
        }

        client.Reply.WriteError($"NOPERM {refusal.Detail}");
        return true;
    }

    private static string LineOf(RedisClient client)
    {
        var age = (long)(TimeProvider.System.GetUtcNow() - client.Since).TotalSeconds;
        return string.Create(
            CultureInfo.InvariantCulture,
            $"id={client.Ends.Id} addr={client.Ends.From} laddr={client.Ends.To} name={client.Name} age={age} db=0 "
            + $"cmd={client.LastCommand} resp={client.Protocol} lib-name={client.Library.Name} lib-ver={client.Library.Version}");
    }

    private const string BadName = "ERR Client names cannot contain spaces, newlines or special characters.";

    /// <summary>A text of visible ASCII characters without spaces, as Redis wants names; null for any other. Cuts a long one.</summary>
    private static string? NameIn(ReadOnlyMemory<byte> text) => text.Span.ContainsAnyExceptInRange((byte)'!', (byte)'~') ? null
        : Encoding.ASCII.GetString(text.Span[..Math.Min(text.Length, MaxNameBytes)]);

    internal static bool Is(ReadOnlyMemory<byte> text, string word) => Ascii.EqualsIgnoreCase(text.Span, word);
}
