using Flotilla.Node;
using Flotilla.Server.Redis.Clients;
using Flotilla.Server.Redis.Commands;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Redis.Connection;

/// <summary>The checks that a well-formed command must pass before it is executed, or queued in a transaction.</summary>
internal static class CommandRefusals
{
    /// <summary>The error of the first check that refuses a command; null if the command passes all checks.</summary>
    public static string? Of(RedisClient client, RedisCommand entry, RespCommand command) =>
        OfAuthentication(client.State, entry)
        ?? UserLimits.Refusal(client.Served.Authorizer, client.State.LastCaller, entry, command)
        ?? EarlyPermissions.Refusal(client, entry, command)
        ?? (client.IsLoading && !entry.IsServedWhileLoading ? RedisErrors.Loading : null)
        ?? OfOverload(client, entry)
        ?? client.Subscriptions.Refusal(entry)
        ?? OfClusterPort(client, entry, command)
        ?? Patterns.Refusal(client, entry, command)
        ?? DataRefusals.Of(client, entry, command);

    private static string? OfAuthentication(ClientState client, RedisCommand entry)
    {
        if (client.Served.Authorizer is not { } authorizer || entry.IsNoAuth || client.Caller!.Identity is not null)
        {
            return null;
        }

        // The client has not authenticated. Authorizer.Check is called only to record that in the audit log. With --auth log nothing is
        // refused, so a command that needs a permission is recorded later, when that permission is checked.
        var caller = client.LastCaller!;
        var isCheckedLater = authorizer.Mode != AuthMode.On
            && (entry.QueriesShards || entry.Flags.Contains("pubsub") || entry.Flags.Contains("admin"));
        if (!isCheckedLater)
        {
            _ = authorizer.Check(caller, permission: null, entry.Name);
        }

        if (authorizer.Mode != AuthMode.On)
        {
            return null;
        }

        return "NOAUTH Authentication required." + (caller.Problem is { } problem ? $" {problem}" : "");
    }

    // MULTI is never refused because of load, since the commands after it would then be executed one by one.
    private static string? OfOverload(RedisClient client, RedisCommand entry)
    {
        if (client.Memory.IsWithinRequestLimit || !entry.QueriesShards)
        {
            return null;
        }

        client.Served.Reports?.Refuse();
        return $"TRYAGAIN {client.Server.Options.MaxInFlight} requests are under way here; nothing was written";
    }

    private static string? OfClusterPort(RedisClient client, RedisCommand entry, RespCommand command)
    {
        if (!client.Ends.IsCluster || client.IsLoading)
        {
            return null;
        }

        if (entry.QueriesShards && client.State.UserDatabase is { } database)
        {
            return $"ERR user {client.State.User} has the database {database.Name}, and the cluster port has only the sharded one: "
                + "use the port of --resp";
        }

        return ClusterCommands.Refusal(client, entry, command);
    }
}
