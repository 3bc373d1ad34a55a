using Flotilla.Primitives;
using Flotilla.Redis;
using Flotilla.Server.Redis.Clients;
using Flotilla.Server.Redis.PubSub;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Redis.Connection;

/// <summary>Refuses commands that must not be sent to a shard.</summary>
internal static class DataRefusals
{
    /// <summary>The error for a command that the cluster cannot execute; null if the command may be sent.</summary>
    public static string? Of(RedisClient client, RedisCommand entry, RespCommand command) =>
        OfKeys(client, entry, command) ?? OfNewCommand(client, entry, command) ?? OfCopy(client, entry, command);

    // All databases share one key space, so a key of the sharded database that has the prefix of another would name a record there.
    private static string? OfKeys(RedisClient client, RedisCommand entry, RespCommand command)
    {
        var namesRecords = entry.Data is not null || entry.Name == "watch";
        if (!namesRecords || client.State.Database is not null)
        {
            return null;
        }

        // Some commands must be parsed to find their keys, so that is done only if an argument has such a prefix.
        KeyPositions? keys = null;
        for (var i = 1; i < command.Count; i++)
        {
            if (RedisDatabase.PrefixLength(command[i].Span) == 0)
            {
                continue;
            }

            keys ??= entry.KeysIn(command);
            if (keys.Value.Contains(i))
            {
                return $"ERR {RedisDatabase.RefusalOf(command[i].Span)}";
            }
        }

        return null;
    }

    // Refuses a command that is newer than its shard's format level. A leader of an earlier release does not know the command, and would
    // refuse the whole batch, including the other commands in it.
    private static string? OfNewCommand(RedisClient client, RedisCommand entry, RespCommand command)
    {
        if (entry.Data is not { Level: > FormatLevel.Oldest } data || client.State.SlotOf(entry, command) is not { } slot)
        {
            return null;
        }

        var shard = client.Server.Context.CapabilitiesOf(slot);
        return shard.UsesLog && shard.Level < data.Level ? RedisErrors.NeedsLevel(entry.Name, data.Level) : null;
    }

    private static string? OfCopy(RedisClient client, RedisCommand entry, RespCommand command)
    {
        if (entry.Name != "copy" || client.State.Database is null)
        {
            return null;
        }

        // The command is COPY source destination [DB number] [REPLACE], so the number is argument 4 or a later one.
        for (var i = 4; i < command.Count; i++)
        {
            if (RespArguments.Is(command[i - 1], "db")
                && RespInteger.TryParse(command[i].Span, out var targetDatabase) && targetDatabase != client.State.DatabaseNumber)
            {
                return "ERR COPY stays within its database";
            }
        }

        return null;
    }
}
