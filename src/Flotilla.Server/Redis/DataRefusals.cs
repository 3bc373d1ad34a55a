using Flotilla.Node;
using Flotilla.Primitives;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Redis;

/// <summary>Refuses commands that must not be sent to a shard or to the other nodes.</summary>
internal static class DataRefusals
{
    /// <summary>Why a command is refused; null if it is not.</summary>
    public static string? Of(RedisClient client, RedisCommand entry, RespCommand command) =>
        OfNewCommand(client, entry, command) ?? OfCopy(client, entry, command) ?? OfShardedMessage(client, entry);

    /// <summary>Whether a shard has reached the format level for reserved channels, which implies that all nodes support them.</summary>
    public static bool HasReservedChannels(ShardStatus shard) => shard.Level >= FormatLevel.ReservedChannels;

    /// <summary>The error for something that earlier releases do not have.</summary>
    public static string NeedsLevel(string what, int level) =>
        $"ERR {what.ToUpperInvariant()} needs format level {level}: finish the upgrade first, with flotilla upgrade finish";

    // A node of an earlier release would show such a message to the subscribers of patterns.
    private static string? OfShardedMessage(RedisClient client, RedisCommand entry) =>
        entry.Name == "spublish" && !client.IsLoading && !client.Served.Gateway.Status.Shards.Any(HasReservedChannels)
            ? NeedsLevel(entry.Name, FormatLevel.ReservedChannels)
            : null;

    // A leader of an earlier release would refuse all commands that travel with one that it does not know.
    private static string? OfNewCommand(RedisClient client, RedisCommand entry, RespCommand command) =>
        entry.Data is { Level: > FormatLevel.Collections and var level }
        && client.SlotOf(entry, command) is { } slot
        && client.LevelOf(slot) is >= FormatLevel.RedisDatabases and var present && present < level
            ? NeedsLevel(entry.Name, level)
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
