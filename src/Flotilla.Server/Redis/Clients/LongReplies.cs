using Flotilla.Redis;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Redis.Clients;

/// <summary>
/// Estimates the size of replies with large values. A client can request such replies with a few bytes, so these rules bound their memory.
/// </summary>
/// <remarks>
/// <list type="number">
/// <item>GET and MGET send a large value directly from its record, without a copy.</item>
/// <item>A sub-batch ends before a reply for which no memory is reserved (<c>PipelineMemory</c>).</item>
/// <item>A read for which no memory is free waits for a turn, in the same queue as the pages of listings.</item>
/// <item>The reply to a write can't be refused afterwards, and may hold the only copy of what was removed. So a write waits for that
/// memory before it runs, and its client is not disconnected for lack of it.</item>
/// <item>All other replies are accounted for while they wait for their client (<c>ClientStream.SendAsync</c>).</item>
/// </list>
/// </remarks>
internal static class LongReplies
{
    /// <summary>Whether the reply to this command can be as long as a value.</summary>
    public static bool ReturnsValue(DataCommand data, RespCommand command)
    {
        var returnsValue = (data.Flags & DataFlags.Returns) != DataFlags.None;
        if (data.ReturnsWith is { } option)
        {
            // Some commands return a value only with an option, as in SET key value GET. Options follow the required arguments.
            var requiredArguments = Math.Abs(data.Arity);
            for (var i = requiredArguments; i < command.Count; i++)
            {
                returnsValue |= RespArguments.Is(command[i], option);
            }
        }

        return returnsValue;
    }

    /// <summary>The size of a reply with the given number of values of the maximum size.</summary>
    public static int BytesOf(RequestLimits limits, int values) =>
        (int)Math.Min((long)values * limits.MaxValueBytes, RedisBatch.MaxReplyBytes);
}
