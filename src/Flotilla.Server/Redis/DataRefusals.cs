using Flotilla.Primitives;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Redis;

/// <summary>Refuses commands for records that must not be sent to a shard.</summary>
internal static class DataRefusals
{
    /// <summary>Why a command is refused; null if it is not.</summary>
    public static string? Of(RedisClient client, RedisCommand entry, RespCommand command) =>
        OfNewCommand(client, entry, command) ?? OfCopy(client, entry, command);

    // A leader of an earlier release would refuse all commands that travel with one that it does not know.
    private static string? OfNewCommand(RedisClient client, RedisCommand entry, RespCommand command) =>
        entry.Data is { Level: > FormatLevel.Collections and var level }
        && client.SlotOf(entry, command) is { } slot
        && client.LevelOf(slot) is >= FormatLevel.RedisDatabases and var present && present < level
            ? $"ERR {entry.Name.ToUpperInvariant()} needs format level {level}: finish the upgrade first, with flotilla upgrade finish"
            : null;

    private static string? OfCopy(RedisClient client, RedisCommand entry, RespCommand command)
    {
        for (var i = 4; entry.Name == "copy" && client.Database is not null && i < command.Count; i++)
        {
            if (ConnectionCommands.Is(command[i - 1], "db")
                && RespInteger.TryParse(command[i].Span, out var to) && to != client.DatabaseNumber)
            {
                return "ERR COPY stays within its database";
            }
        }

        return null;
    }
}
