using Flotilla.Node.Access;
using Flotilla.Redis;
using Flotilla.Scripts;
using Flotilla.Server.Redis.Clients;
using Flotilla.Server.Redis.PubSub;
using Flotilla.Shards.Requests.Scripting;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Redis.Commands;

/// <summary><c>SCRIPT</c>, and the steps on the client's node before and after the leader runs a script.</summary>
internal static class ScriptCommands
{
    private static readonly string[] UsualFlags = ["noscript"];

    public static RedisCommand Command { get; } = RedisCommand.Of(
        "script", [],
        new("script|load", 3, UsualFlags, LoadAsync),
        new("script|exists", -3, UsualFlags, ExistsAsync),
        // IsListing keeps SCRIPT SHOW out of transactions, where nothing would bound the size of its replies.
        new("script|show", 3, UsualFlags, ShowAsync) { IsListing = true },
        new("script|flush", -2, UsualFlags, FlushAsync),
        new("script|kill", 2, UsualFlags, static (client, _) => client.Fail("NOTBUSY No scripts in execution right now.")),
        new("script|debug", 3, UsualFlags, static (client, command) =>
            RespArguments.Is(command[2], "no") ? client.ReplyOk() : client.Fail("ERR Flotilla has no debugger for scripts")));

    /// <summary>Finds or compiles the script of <c>EVAL</c> or one of its variants. Returns an error if the script can't run.</summary>
    public static async ValueTask<(Script? Script, string? Error)> AdmitAsync(RedisClient client, DataCommand variant, RespCommand command)
    {
        if (RefusalOfKeyCount(command) is { } refusal)
        {
            return (null, refusal);
        }

        var (script, error) = variant.Name is "eval" or "eval_ro"
            ? await client.Server.Scripts.AddAsync(client, command[1], isLoaded: false)
            : await client.Server.Scripts.FindAsync(client, command[1]);
        return script switch
        {
            { Writes: true } when !variant.IsWrite => (null, "ERR Can not execute a script with write flag using *_ro command."),
            { RefusesCluster: true } when client.Ends.IsCluster => (null, "ERR Can not run script on cluster, 'no-cluster' flag is set."),
            _ => (script, error),
        };
    }

    /// <summary>Writes the result in a <see cref="ScriptReply"/> to the client.</summary>
    public static void Reply(RedisClient client, DataCommand variant, RespCommand command, ReadOnlyMemory<byte> reply)
    {
        var keys = ScriptReply.TakeKeys(ref reply);
        client.Reply.WriteEncoded(reply.Span);
        client.Tracking.AfterScript(variant, command, keys);
    }

    /// <summary>
    /// Checks the permission for <c>SCRIPT EXISTS</c>, which is open to users who may manage scripts or run them. Null if it is granted.
    /// </summary>
    public static AuthRefusal? CheckExists(RedisClient client) =>
        client.State.Caller is { User: { } user } caller && user.Has(PermissionKind.Operate)
            ? client.Served.Authorizer?.Check(caller, PermissionKind.Operate, "script exists")
            : client.Served.Authorizer?.CheckAnyKey(client.State.Caller, "script exists");

    // The command has the form EVAL script numkeys key... argument...
    private static string? RefusalOfKeyCount(RespCommand command)
    {
        if (!RespInteger.TryParse(command[2].Span, out var keys))
        {
            return DataErrors.NotInteger;
        }

        if (keys > command.Count - 3)
        {
            return "ERR Number of keys can't be greater than number of args";
        }

        return keys < 0 ? "ERR Number of keys can't be negative" : null;
    }

    private static async ValueTask LoadAsync(RedisClient client, RespCommand command)
    {
        if (client.Served.Authorizer?.CheckAnyKey(client.State.Caller, "script load") is { } refusal)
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
        if (!client.RefuseIfForbidden("script show"))
        {
            var (script, error) = await client.Server.Scripts.FindAsync(client, command[2]);
            await (script is null ? client.Fail(error!) : client.Replies.SendValueAsync(script.Text));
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
        var hasOption = RespArguments.Is(command[^1], "sync") || RespArguments.Is(command[^1], "async");
        if (command.Count != (hasOption ? 3 : 2))
        {
            client.Reply.WriteError("ERR SCRIPT FLUSH only support SYNC|ASYNC option");
        }
        else if (!client.RefuseIfForbidden("script flush"))
        {
            var error = await client.Server.Scripts.FlushAsync(client);
            await (error is null ? client.ReplyOk() : client.Fail(error));
        }
    }
}
