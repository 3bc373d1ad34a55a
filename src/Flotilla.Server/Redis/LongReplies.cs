using Flotilla.Redis;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Redis;

/// <summary>Bounds the memory of replies with large values, which a client can request with a few bytes.</summary>
/// <remarks>
/// <list type="number">
/// <item>GET and MGET send a large value directly from its record, without a copy.</item>
/// <item>A sub-batch ends before a reply for which no memory is reserved (<see cref="PipelineMemory"/>).</item>
/// <item>A read for which no memory is free waits for a turn, in the same queue as the pages of listings.</item>
/// <item>The reply to a write can't be refused afterwards, and may hold the only copy of what was removed. So a write waits for that
/// memory before it runs, and its client is not disconnected for lack of it.</item>
/// <item>All other replies are accounted for while they wait for their client (<see cref="ClientStream.SendAsync"/>).</item>
/// </list>
/// </remarks>
internal static class LongReplies
{
    private const int PollIntervalMs = 1;

    private static readonly TimeSpan LongestWait = TimeSpan.FromSeconds(5);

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

    /// <summary>
    /// Reserves memory that a client may need, until its replies are sent. Half of the request memory is left for requests that can't wait.
    /// </summary>
    public static bool TryReserve(RedisClient client, long bytes) =>
        client.Server.Options.Memory is var memory && memory.Held + bytes <= memory.MaxBytes / 2 && client.TryHold(bytes);

    /// <summary>Waits until the given amount of memory is reserved for the reply to a write. False if that takes too long.</summary>
    public static async ValueTask<bool> TryReserveForWriteAsync(RedisClient client, long bytes)
    {
        var memory = client.Server.Options.Memory;
        bytes = Math.Min(bytes, MostForWrite(client));
        if (client.TryHoldWithin(bytes, memory.MaxBytes / 2))
        {
            return true;
        }

        // The third quarter of the memory is for writes that wait, in the order of their turns.
        var began = Machine.Current.GetTimestamp();
        using var turn = await memory.BeginPageAsync();
        while (turn is not null && Machine.Current.GetElapsedTime(began) < LongestWait)
        {
            if (client.TryHoldWithin(bytes, memory.MaxBytes / 4 * 3))
            {
                return true;
            }

            await Machine.Current.Delay(PollIntervalMs);
        }

        return false;
    }

    /// <summary>Whether a client's reserved memory covers replies of this size. Short replies before them need no reservation.</summary>
    public static bool Covers(RedisClient client, long reservedBytes, int replyBytes) =>
        2 * reservedBytes >= Math.Min(replyBytes, MostForWrite(client));

    /// <summary>Carries out one command, once there is memory for its reply. A transaction that writes reserves that by itself.</summary>
    public static ValueTask RunAsync(RedisClient client, RedisCommand entry, RespCommand command) =>
        entry.Name != "exec" || client.Transaction.Writes || client.Transaction.Values is not (> 0 and var values)
        || TryReserve(client, BytesOf(client, values))
            ? entry.Run(client, command)
            : RunInTurnAsync(client, entry, command);

    /// <summary>The size of a reply with the given number of values of the maximum size.</summary>
    public static int BytesOf(RedisClient client, int values) =>
        (int)Math.Min((long)values * client.Server.Options.MaxValueBytes, RedisBatch.MaxReplyBytes);

    // Without this cap, the largest reply would never fit into the memory of the smallest nodes.
    private static long MostForWrite(RedisClient client) => client.Server.Options.Memory.MaxBytes / 4;

    private static async ValueTask RunInTurnAsync(RedisClient client, RedisCommand entry, RespCommand command)
    {
        using var turn = await client.Server.Options.Memory.BeginPageAsync();
        await (turn is null ? client.Fail(client.Transaction.Refuse(command, $"OOM {RedisErrors.NoMemory}"))
            : entry.Run(client, command));
    }
}
