using System.Text;
using Flotilla.Node;
using Flotilla.Redis;
using Flotilla.Server.Redis.Clients;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Redis.Commands;

/// <summary>Commands about the connection itself.</summary>
internal static class ConnectionCommands
{
    private static readonly string[] UsualFlags = ["loading", "stale", "fast"];
    private static readonly string[] NoAuthFlags = ["noscript", "loading", "stale", "fast", "no_auth"];

    public static RedisCommand[] All { get; } =
    [
        new("ping", -1, ["fast"], Ping),
        new("echo", 2, UsualFlags, static (client, command) => client.ReplyWith(command[1])),
        new("hello", -1, NoAuthFlags, Hello) { IsNoAuth = true },
        new("auth", -2, NoAuthFlags, Auth) { IsNoAuth = true },
        new("select", 2, UsualFlags, Select),
        new("quit", -1, NoAuthFlags, Quit) { IsNoAuth = true, IsControl = true },
        new("reset", 1, NoAuthFlags, Reset) { IsNoAuth = true, IsControl = true },
    ];

    private static ValueTask Ping(RedisClient client, RespCommand command)
    {
        if (command.Count > 2)
        {
            return client.Fail(DataErrors.WrongCount("ping"));
        }

        // In RESP2 a subscriber expects only arrays, so Redis answers it in the form of a message.
        if (client.State.Protocol == 2 && client.Subscriptions.Count > 0)
        {
            client.Reply.WriteArrayHeader(2);
            client.Reply.WriteBulkString("pong"u8);
            return client.ReplyWith(command.Count == 2 ? command[1] : default);
        }

        if (client.Subscriptions.Count == 0 && client.Served.Probes is { CanServe: false })
        {
            return client.Fail("CLUSTERDOWN no shard answers this node; use another one");
        }

        if (command.Count == 2)
        {
            return client.ReplyWith(command[1]);
        }

        client.Reply.WriteSimpleString("PONG"u8);
        return default;
    }

    private static ValueTask Quit(RedisClient client, RespCommand command)
    {
        client.IsLeaving = true;
        return client.ReplyOk();
    }

    private static ValueTask Reset(RedisClient client, RespCommand command)
    {
        client.Reset();
        client.Reply.WriteSimpleString("RESET"u8);
        return default;
    }

    private static ValueTask Select(RedisClient client, RespCommand command)
    {
        if (DatabaseChoice.Parse(client.State, command[1].Span, out var error) is not { } choice)
        {
            return client.Fail(error);
        }

        client.State.Select(choice);
        client.Tracking.AfterSelect();
        return client.ReplyOk();
    }

    // AUTH [user] password
    private static ValueTask Auth(RedisClient client, RespCommand command)
    {
        if (command.Count > 3)
        {
            return client.Fail(DataErrors.Syntax);
        }

        var user = command.Count == 3 ? command[1] : default;
        return Authenticate(client, user, password: command[^1]) is { } refusal ? client.Fail(refusal) : client.ReplyOk();
    }

    /// <summary>
    /// Authenticates a client. The password is a user's token, which also identifies the user. While access control is off, any password is
    /// accepted for Redis's default user, so that programs can start sending one before access control is turned on.
    /// Returns the error, or null after a success.
    /// </summary>
    private static string? Authenticate(RedisClient client, ReadOnlyMemory<byte> user, ReadOnlyMemory<byte> password)
    {
        const string wrongPassword = "WRONGPASS invalid username-password pair or user is disabled.";
        var name = Encoding.UTF8.GetString(user.Span);
        if (client.Served.Authorizer is not { Mode: not AuthMode.Off } authorizer)
        {
            if (user.IsEmpty)
            {
                return "ERR AUTH <password> called without any password configured for the default user. "
                    + "Are you sure your configuration is correct?";
            }

            return name == "default" ? null : wrongPassword;
        }

        var token = Encoding.UTF8.GetString(password.Span);
        if (client.State.Authenticate(authorizer, name is "" or "default" ? null : name, token) is not { } reason)
        {
            return null;
        }

        client.NoteRefusal("auth", reason);
        return $"{wrongPassword} Use a token from flotilla user as the password.";
    }

    // HELLO [protocol [AUTH user password] [SETNAME name]]
    private static ValueTask Hello(RedisClient client, RespCommand command)
    {
        var protocol = client.State.Protocol;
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
            if (RespArguments.Is(command[i], "auth") && i + 2 < command.Count)
            {
                if (Authenticate(client, command[i + 1], command[i + 2]) is { } refusal)
                {
                    return client.Fail(refusal);
                }

                i += 2;
            }
            else if (RespArguments.Is(command[i], "setname") && i + 1 < command.Count)
            {
                name = ClientCommands.NameIn(command[++i]);
                if (name is null)
                {
                    return client.Fail(ClientCommands.BadName);
                }
            }
            else
            {
                return client.Fail($"ERR Syntax error in HELLO option '{Encoding.UTF8.GetString(command[i].Span)}'");
            }
        }

        if (client.Served.Authorizer is { Mode: AuthMode.On } && client.State.Caller?.Identity is null)
        {
            client.NoteRefusal("hello", "The client sent HELLO without a token before it had authenticated.");
            return client.Fail(
                "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH <user> <pass> option "
                + "can be used to authenticate the client and select the RESP protocol version at the same time");
        }

        client.UseProtocol(protocol);
        client.Name = name ?? client.Name;
        WriteHelloReply(client, protocol);
        return default;
    }

    private static void WriteHelloReply(RedisClient client, int protocol)
    {
        var reply = client.Reply;
        reply.WriteMapHeader(7);
        reply.WriteBulkString("server"u8);
        reply.WriteBulkString("redis"u8);
        reply.WriteBulkString("version"u8);
        reply.WriteBulkString(ServerCommands.RedisVersion);
        reply.WriteBulkString("proto"u8);
        reply.WriteInteger(protocol);
        reply.WriteBulkString("id"u8);
        reply.WriteInteger(client.Id);
        reply.WriteBulkString("mode"u8);
        reply.WriteBulkString(client.Mode);
        reply.WriteBulkString("role"u8);
        reply.WriteBulkString(ReplicationRole.NameOf(client));
        reply.WriteBulkString("modules"u8);
        reply.WriteArrayHeader(0);
    }
}
