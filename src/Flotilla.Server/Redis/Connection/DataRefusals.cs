using Flotilla.Primitives;
using Flotilla.Server.Redis.Clients;
using Flotilla.Server.Redis.PubSub;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Redis.Connection;

/// <summary>Refuses commands that must not be sent to a shard or to the other nodes.</summary>
internal static class DataRefusals
{
    /// <summary>The error for a command that the cluster cannot execute; null if the command may be sent.</summary>
    public static string? Of(RedisClient client, RedisCommand entry, RespCommand command) =>
        OfNewCommand(client, entry, command) ?? OfCopy(client, entry, command) ?? OfShardedMessage(client, entry);

    // SPUBLISH needs a finished upgrade. A node of an earlier release would show its message to the subscribers of patterns.
    private static string? OfShardedMessage(RedisClient client, RedisCommand entry) =>
        entry.Name == "spublish" && !client.IsLoading && !client.Served.Gateway.Status.Shards.Any(Publishing.HasReservedChannels)
            ? RedisErrors.NeedsLevel(entry.Name, FormatLevel.ReservedChannels)
            : null;

    // A leader of an earlier release would refuse all commands that travel with one that it does not know.
    private static string? OfNewCommand(RedisClient client, RedisCommand entry, RespCommand command) =>
        entry.Data is { Level: > FormatLevel.Collections and var level }
        && client.State.SlotOf(entry, command) is { } slot
        && client.Server.Context.CapabilitiesOf(slot) is { AcceptsSubBatches: true } shard && shard.Level < level
            ? RedisErrors.NeedsLevel(entry.Name, level)
            : null;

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
                && RespInteger.TryParse(command[i].Span, out var to) && to != client.State.DatabaseNumber)
            {
                return "ERR COPY stays within its database";
            }
        }

        return null;
    }
}
