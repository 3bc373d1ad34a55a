using System.Text;
using Flotilla.Node;
using Flotilla.Node.Access;
using Flotilla.Redis;
using Flotilla.Scripts;
using Flotilla.Shards.Requests.Scripting;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Redis;

/// <summary><c>SCRIPT</c>, and what the client's node does before and after the leader runs a script.</summary>
internal static class ScriptRequests
{
    private static readonly string[] Usual = ["noscript"];
    private static readonly byte[] Eval = "eval"u8.ToArray();
    private static readonly byte[] EvalReadOnly = "eval_ro"u8.ToArray();

    public static RedisCommand Command { get; } = RedisCommand.Of(
        "script", [],
        new("script|load", 3, Usual, LoadAsync),
        new("script|exists", -3, Usual, ExistsAsync),
        // Marked as a listing, because nothing would bound its replies in a transaction.
        new("script|show", 3, Usual, ShowAsync) { IsListing = true },
        new("script|flush", -2, Usual, FlushAsync),
        new("script|kill", 2, Usual, static (client, _) => client.Fail("NOTBUSY No scripts in execution right now.")),
        new("script|debug", 3, Usual, static (client, command) =>
            ConnectionCommands.Is(command[2], "no") ? client.ReplyOk() : client.Fail("ERR Flotilla has no debugger for scripts")));

    /// <summary>The script of <c>EVAL</c> or one of its forms, or why it can't run.</summary>
    public static async ValueTask<(Script? Script, string? Error)> AdmitAsync(RedisClient client, DataCommand form, RespCommand command)
    {
        var (script, error) = !RespInteger.TryParse(command[2].Span, out var keys) ? (null, DataErrors.NotInteger)
            : keys > command.Count - 3 ? (null, "ERR Number of keys can't be greater than number of args")
            : keys < 0 ? (null, "ERR Number of keys can't be negative")
            : form.Name is "eval" or "eval_ro" ? await client.Server.Scripts.AddAsync(client, command[1], isLoaded: false)
            : await client.Server.Scripts.FindAsync(client, command[1]);
        return script switch
        {
            { Writes: true } when !form.IsWrite => (null, "ERR Can not execute a script with write flag using *_ro command."),
            { RefusesCluster: true } when client.Ends.IsCluster => (null, "ERR Can not run script on cluster, 'no-cluster' flag is set."),
            _ => (script, error),
        };
    }

    /// <summary>The arguments of a command, with the full text of its script (if any), for a leader that may not know the script.</summary>
    public static ReadOnlyMemory<byte>[] WithText(ReadOnlyMemory<byte>[] arguments, DataCommand form, Script? script) =>
        script is null ? arguments : [form.IsWrite ? Eval : EvalReadOnly, script.Text, .. arguments.AsSpan(2)];

    /// <summary>Wraps one command in a script that runs it and returns its reply.</summary>
    public static ReadOnlyMemory<byte>[] Around(DataCommand command, ReadOnlyMemory<byte>[] arguments) =>
        [command.IsWrite ? Eval : EvalReadOnly, "return redis.pcall(unpack(ARGV))"u8.ToArray(), "0"u8.ToArray(), .. arguments];

    /// <summary>The <see cref="ScriptPermissions"/> of a client.</summary>
    public static ReadOnlyMemory<byte> PermissionsOf(RedisClient client)
    {
        var caller = client.Caller;
        if (client.Served.Authorizer is not { Mode: AuthMode.On } authorizer
            || (caller?.User?.Channels is null && authorizer.HasPermission(caller, isWrite: true, client.Prefix.Span)))
        {
            return default;
        }

        var permissions = (caller?.User?.Permissions ?? [])
            .Where(static permission => permission.Kind is PermissionKind.Read or PermissionKind.Write)
            .Select(static permission =>
                (MayWrite: permission.Kind == PermissionKind.Write, Prefix: Encoding.UTF8.GetBytes(permission.Prefix)));
        var channels = caller?.User is { } user ? user.Channels : [];
        return ScriptPermissions.Of(
            [.. permissions.Where(permission => authorizer.HasPermission(caller, permission.MayWrite, permission.Prefix))], channels);
    }

    /// <summary>Publishes the messages of a <see cref="ScriptReply"/>, and writes the rest.</summary>
    public static async ValueTask ReplyAsync(RedisClient client, ReadOnlyMemory<byte> reply)
    {
        Publishing? messages = null;
        while (ScriptReply.TryTakeMessage(ref reply, out var channel, out var message))
        {
            (messages ??= new Publishing(client)).Add(channel, message);
            if (!messages.HasCapacity)
            {
                _ = await messages.SendAsync();
                messages = null;
            }
        }

        _ = messages is null ? null : await messages.SendAsync();
        client.Reply.WriteEncoded(reply.Span);
    }

    /// <summary>Why a client may not ask which scripts exist; null if it may, because it may run or manage them.</summary>
    public static AuthRefusal? CheckExists(RedisClient client) =>
        client.Caller is { User: { } user } caller && user.Has(PermissionKind.Operate)
            ? client.Served.Authorizer?.Check(caller, PermissionKind.Operate, "script exists")
            : client.Served.Authorizer?.CheckAnyKey(client.Caller, "script exists");

    private static async ValueTask LoadAsync(RedisClient client, RespCommand command)
    {
        if (client.Served.Authorizer?.CheckAnyKey(client.Caller, "script load") is { } refusal)
        {
            client.Reply.WriteError(EarlyPermissions.ErrorOf(refusal));
            return;
        }

        var (script, error) = await client.Server.Scripts.AddAsync(client, command[2], isLoaded: true);
        await (script is null ? client.Fail(error!) : client.ReplyWith(script.Sha));
    }

    // SCRIPT SHOW, as in Valkey. It is useful because the slow log has only a script's SHA-1.
    private static async ValueTask ShowAsync(RedisClient client, RespCommand command)
    {
        if (!ConnectionCommands.Refuses(client, "script show"))
        {
            var (script, error) = await client.Server.Scripts.FindAsync(client, command[2]);
            await (script is null ? client.Fail(error!) : client.SendValueAsync(script.Text));
        }
    }

    private static async ValueTask ExistsAsync(RedisClient client, RespCommand command)
    {
        if (CheckExists(client) is { } refusal)
        {
            client.Reply.WriteError(EarlyPermissions.ErrorOf(refusal));
            return;
        }

        var found = new List<bool>();
        for (var i = 2; i < command.Count; i++)
        {
            var (script, error) = await client.Server.Scripts.FindAsync(client, command[i]);
            if (error is not (null or KnownScripts.NoScript))
            {
                client.Reply.WriteError(error);
                return;
            }

            found.Add(script is not null);
        }

        client.Reply.WriteArrayHeader(found.Count);
        found.ForEach(exists => client.Reply.WriteInteger(exists ? 1 : 0));
    }

    private static async ValueTask FlushAsync(RedisClient client, RespCommand command)
    {
        var hasOption = ConnectionCommands.Is(command[^1], "sync") || ConnectionCommands.Is(command[^1], "async");
        if (command.Count != (hasOption ? 3 : 2))
        {
            client.Reply.WriteError("ERR SCRIPT FLUSH only support SYNC|ASYNC option");
        }
        else if (!ConnectionCommands.Refuses(client, "script flush"))
        {
            await (await client.Server.Scripts.FlushAsync(client) is { } error ? client.Fail(error) : client.ReplyOk());
        }
    }
}
