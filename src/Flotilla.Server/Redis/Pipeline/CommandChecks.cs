using Flotilla.Redis;
using Flotilla.Server.Redis.Clients;
using Flotilla.Shards.Hosting;

namespace Flotilla.Server.Redis.Pipeline;

/// <summary>
/// Finds the commands that a shard or the gateway may refuse. Such a command must not share a request with other commands.
/// </summary>
internal static class CommandChecks
{
    /// <summary>
    /// Whether all keys of a command are valid, and each other argument could be stored as the value of a string: it is not too long, and
    /// its first bytes do not mark it as a record of another type.
    /// </summary>
    public static bool HasUsualSizes(this ClientState client, in QueuedCommand command)
    {
        var limits = client.Server.Limits;
        var prefixBytes = client.Prefix.Length;
        var count = command.Count;

        // The configured limit applies only to commands that may create a key. Existing keys may be longer, and must stay accessible.
        var longestKey = command.Data.MayAdd ? limits.MaxKeyBytes : ReplicaOptions.LongestKeyBytes;
        var keys = command.Positions;
        for (var i = 1; i < count; i++)
        {
            var argument = command[i];
            if (keys.Contains(i))
            {
                var keyBytes = prefixBytes + argument.Length;
                var isInternalKey = prefixBytes == 0 && Data.HiddenRange.Contains(argument.Span);
                if (keyBytes == 0 || keyBytes > longestKey || isInternalKey)
                {
                    return false;
                }
            }
            else if (argument.Length > limits.MaxValueBytes || RecordTypes.Of(argument.Span) != RecordType.String)
            {
                return false;
            }
        }

        return true;
    }

    /// <summary>Whether the client certainly has permission for a command. If not, the gateway decides, and writes the audit log.</summary>
    public static bool HasPermissions(this ClientState client, in QueuedCommand command)
    {
        var (authorizer, caller, data) = (client.Served.Authorizer, client.Caller, command.Data);
        if (authorizer is null || authorizer.HasPermission(caller, data.IsWrite, client.Prefix.Span))
        {
            return true;
        }

        var keys = command.Positions;
        for (var i = 0; i < keys.Count; i++)
        {
            if (!authorizer.HasPermission(caller, data.IsWrite, RedisDatabase.KeyOf(client.Prefix, command[keys[i]]).Span))
            {
                return false;
            }
        }

        // The permissions for the keys settle it, unless the command has no keys, or also reads records that it names by a pattern.
        return command.Positions.Count > 0 && data.FindPrefixes is null;
    }
}
