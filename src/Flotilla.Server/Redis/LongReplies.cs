using Flotilla.Node.Replicas.Memory;
using Flotilla.Shards.Redis;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Redis;

/// <summary>
/// Bounds the memory of replies with long values, for which a client can ask with a few bytes.
/// <list type="number">
/// <item>GET and MGET send such a value from its record, without a copy.</item>
/// <item>A piece ends before a reply for which no memory is reserved (<see cref="PipelineMemory"/>).</item>
/// <item>A transaction copies the values that it returns. It can't be refused afterwards, because it has written. So it gets the memory
/// for the longest values before it runs, or waits for one of the turns of pages.</item>
/// <item>All other replies count while they wait for their client (<see cref="ClientStream.SendAsync"/>).</item>
/// </list>
/// </summary>
internal static class LongReplies
{
    /// <summary>Whether the reply to this command can be as long as a value.</summary>
    public static bool ReturnsValue(DataCommand data, RespCommand command)
    {
        var returns = (data.Flags & DataFlags.Returns) != DataFlags.None;
        for (var i = Math.Abs(data.Arity); data.ReturnsWith is not null && i < command.Count; i++)
        {
            returns |= ConnectionCommands.Is(command[i], data.ReturnsWith);
        }

        return returns;
    }

    /// <summary>Reserves memory that a client may need, until its replies are sent. Leaves half of it to what can't wait.</summary>
    public static bool TryReserve(RedisClient client, long bytes) =>
        client.Server.Options.Memory is var memory && memory.Held + bytes <= memory.MaxBytes / 2 && client.TryHold(bytes);

    /// <summary>Carries out one command, once there is memory for its reply.</summary>
    public static ValueTask RunAsync(RedisClient client, RedisCommand entry, RespCommand command) =>
        entry.Name != "exec" || client.Transaction.Values is not (> 0 and var values)
        || TryReserve(client, Math.Min((long)values * client.Server.Options.MaxValueBytes, RedisBatch.MaxReplyBytes))
            ? entry.Run(client, command)
            : RunInTurnAsync(client, entry, command);

    private static async ValueTask RunInTurnAsync(RedisClient client, RedisCommand entry, RespCommand command)
    {
        using var turn = await client.Server.Options.Memory.BeginPageAsync();
        await (turn is null ? client.Fail(client.Transaction.Refuse(command, $"OOM {RedisErrors.NoMemory}"))
            : entry.Run(client, command));
    }
}
