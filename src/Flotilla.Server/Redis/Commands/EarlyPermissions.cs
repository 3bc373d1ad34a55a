using Flotilla.Node;
using Flotilla.Node.Access;
using Flotilla.Redis;
using Flotilla.Server.Redis.Clients;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Redis.Commands;

/// <summary>
/// Checks the permissions for a command on arrival, in three cases in which a refusal at execution would come too late. A transaction would
/// run without the refused command. The script of a refused <c>EVAL</c> would already be stored. A write that is split by key would already
/// have written some of its keys. The check at execution still happens, because permissions may be revoked in between.
/// </summary>
internal static class EarlyPermissions
{
    /// <summary>The error for a command whose user lacks a permission; null if the command may go on.</summary>
    public static string? Refusal(RedisClient client, RedisCommand entry, RespCommand command)
    {
        // A command with a Joining, such as MSET or DEL, is split into one request for each key in the leaderless modes.
        var isSplittableWrite = entry.Data is { IsWrite: true, Joining: not Joining.None };
        var needsEarlyCheck = client.Transaction.IsOpen || entry.Data is { IsScript: true } || isSplittableWrite;
        if (!needsEarlyCheck || client.Served.Authorizer is not { Mode: AuthMode.On } authorizer)
        {
            return null;
        }

        return Check(authorizer, client, entry, command) is { } refusal ? ErrorOf(refusal) : null;
    }

    /// <summary>A refusal as a Redis error.</summary>
    public static string ErrorOf(AuthRefusal refusal) => $"{Problems.Of(refusal.Code).Redis} {refusal.Detail}";

    private static AuthRefusal? Check(Authorizer authorizer, RedisClient client, RedisCommand entry, RespCommand command) => entry switch
    {
        { Data: { } data } =>
            GuardedGateway.CheckRedisCommand(authorizer, client.State.Caller, client.State.Prefix, data, RespArguments.Of(command)),
        { Name: "script|load" } => authorizer.CheckAnyKey(client.State.Caller, "script load"),
        { Name: "script|exists" } => ScriptCommands.CheckExists(client),
        { Name: "script|flush" or "client|list" or "client|kill" or "client|unblock" or "config|set" or "slowlog|reset" } =>
            authorizer.Check(client.State.Caller!, PermissionKind.Operate, entry.Name.Replace('|', ' ')),
        _ => null,
    };
}
