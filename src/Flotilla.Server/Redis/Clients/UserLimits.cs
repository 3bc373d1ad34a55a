using Flotilla.Node;
using Flotilla.Node.Access;
using Flotilla.Redis;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Redis.Clients;

/// <summary>
/// Enforces two restrictions that a user can have: a list of the pub/sub channels that the user may use, and the backup-only role, which
/// forbids all commands except those that need no authentication. Both also apply to commands that need no permission.
/// </summary>
/// <remarks>A pattern is allowed if its text before the first wildcard is allowed, because it can then match no other channel.</remarks>
internal static class UserLimits
{
    /// <summary>Redis's error within <c>EXEC</c> for a channel that the user has lost access to since the command was queued.</summary>
    public const string ChangedSinceMulti =
        "NOPERM ACLs rules changed between the moment the transaction was accumulated and the EXEC call. This command is no longer "
        + "allowed for the following reason: no permission to access one of the channels used as arguments";

    /// <summary>The error for a command that the user's channel list or role forbids; null if the command is allowed.</summary>
    public static string? Refusal(Authorizer? authorizer, Caller? caller, CommandEntry entry, RespCommand command)
    {
        if (authorizer is null || caller?.User is not { Channels: not null } user || entry.IsNoAuth)
        {
            return null;
        }

        if (user.OnlyBacksUp)
        {
            return authorizer.RefusesBeyondLimit(caller, entry.Name, channel: null)
                ? $"NOPERM User {user.Name} has no permissions to run the '{entry.Name}' command"
                : null;
        }

        // The channels are the first arguments: one for PUBLISH, all for the commands that subscribe, and none for other commands.
        var channelCount = entry switch
        {
            { Name: "subscribe" or "psubscribe" or "ssubscribe" } => command.Count - 1,
            { Publishes: true } => 1,
            _ => 0,
        };
        for (var i = 1; i <= channelCount; i++)
        {
            if (!Covers(user, command[i], isPattern: entry.Name == "psubscribe"))
            {
                var isRefused = authorizer.RefusesBeyondLimit(caller, entry.Name, command[i].ToArray());
                return isRefused ? "NOPERM No permissions to access a channel" : null;
            }
        }

        return null;
    }

    /// <summary>Whether a client may use a channel or pattern now. Writes nothing into the audit log.</summary>
    public static bool Allow(ClientState client, ReadOnlyMemory<byte> name, bool isPattern = false)
    {
        if (client.Served.Authorizer is not { Mode: AuthMode.On })
        {
            return true;
        }

        if (client.Caller is not { } caller)
        {
            return false;
        }

        return caller.User is { } user ? Covers(user, name, isPattern) : caller.IsProcess;
    }

    private static bool Covers(AccessUser user, ReadOnlyMemory<byte> name, bool isPattern) =>
        user.MayUseChannels(isPattern ? Glob.PrefixOf(name) : name);
}
