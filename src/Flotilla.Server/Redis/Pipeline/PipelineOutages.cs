using Flotilla.Server.Redis.Clients;
using Flotilla.Shards.Requests;
using Flotilla.Topology;

namespace Flotilla.Server.Redis.Pipeline;

/// <summary>
/// Bounds the time that an ordered pipeline spends on an outage. Its rounds run one after the other, so each could wait for the whole
/// request timeout again. Once a request has timed out, the later commands that would meet the same outage therefore fail at once.
/// </summary>
internal static class PipelineOutages
{
    private const string NotSent = "an earlier command of this pipeline has waited for this key's shard in vain; nothing was written";

    /// <summary>Whether a request has ended with this code because its shard did not respond in time.</summary>
    public static bool IsTimeout(ResultCode code) =>
        PipelineRetryPolicy.RefusalOf(code) is RefusalKind.NoLeader or RefusalKind.OutcomeUnknown;

    /// <summary>Fails the unanswered commands whose shard does not respond, or whose slot has had the timeout.</summary>
    /// <param name="shards">Knows which shards do not respond.</param>
    /// <param name="commands">The pipeline, from the first command of the round that has timed out.</param>
    /// <param name="isOfOneSlot">Whether that round was only for the slot of its first command.</param>
    public static void FailLaterCommands(IShardDirectory shards, Span<QueuedCommand> commands, bool isOfOneSlot)
    {
        var first = commands[0];
        Slot? timedOut = isOfOneSlot && !first.Spans ? first.Slot : null;
        var code = first.Code == ResultCode.SlotMoving ? ResultCode.SlotMoving : ResultCode.NoQuorum;
        var error = RedisErrors.Of(code, NotSent);
        foreach (ref var command in commands)
        {
            if (!command.IsAnswered && ((!command.Spans && command.Slot == timedOut) || MayWait(shards, in command)))
            {
                command.Fail(code, error);
            }
        }
    }

    private static bool MayWait(IShardDirectory shards, in QueuedCommand command)
    {
        var keys = command.Positions;
        for (var i = 0; i < keys.Count; i++)
        {
            if (shards.MayWait(command[keys[i]].Span))
            {
                return true;
            }
        }

        return false;
    }
}
