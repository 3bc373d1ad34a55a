using System.Runtime.InteropServices;
using Flotilla.Node;
using Flotilla.Redis;
using Flotilla.Server.Redis.Clients;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;

namespace Flotilla.Server.Redis.Pipeline;

/// <summary>
/// Distributes the answers to the requests of a round. Each command gets its reply or its error, or stays unanswered for a later round.
/// </summary>
internal sealed class RoundAnswers(ClientState client, RoundPlanner planner, PipelineMemory memory, KeyLookups lookups)
{
    /// <summary>Ends a round, and clears its plan.</summary>
    /// <param name="plan">The plan of the round.</param>
    /// <param name="commands">The commands that were planned.</param>
    /// <param name="answers">The answer to each of the plan's <see cref="RoundPlan.Requests"/>.</param>
    /// <param name="spanning">The finished requests of the plan's multi-slot commands; null if it has none.</param>
    public void Take(RoundPlan plan, Span<QueuedCommand> commands, ReadOnlySpan<Answer> answers, SpanningRequests? spanning = null)
    {
        if (plan.FirstLacksMemory)
        {
            commands[0].Dispatch = DispatchKind.Plain;
        }

        var requests = CollectionsMarshal.AsSpan(plan.Requests);
        foreach (var (index, request) in CollectionsMarshal.AsSpan(plan.Assignments))
        {
            ref var subBatch = ref plan.SubBatchOf(request);
            if (index == subBatch.First)
            {
                subBatch.UntakenReplies = answers[request].Result.Value;
            }

            Take(ref commands[index], ref subBatch, requests[request].Kind, in answers[request], isFirst: index == 0);
            memory.Note(in commands[index]);
        }

        spanning?.TakeAnswers(commands);
        memory.EndRound();
        plan.Clear();
    }

    private void Take(ref QueuedCommand command, ref SubBatch subBatch, CommandKind kind, in Answer answer, bool isFirst)
    {
        if (command.Dispatch == DispatchKind.Plain || kind is not (CommandKind.RedisBatch or CommandKind.RedisRead))
        {
            PlainRequests.Take(client, lookups, ref command, kind, in answer);
        }
        else if (answer.Result.Code != ResultCode.Ok)
        {
            Refuse(ref command, in subBatch, in answer);
        }
        else if (RedisBatch.TryTakeReply(ref subBatch.UntakenReplies, out var reply, out var found))
        {
            command.Answer(reply);
            lookups.Count(in command, found);
        }
        else if (isFirst)
        {
            command.Dispatch = DispatchKind.Long;
        }

        // A plain get has no limit on its reply. Only a get may be refused this late, because the error says that nothing was written.
        var isCopy = !command.IsValue || answer.HoldsValue || command.Reply.Length < Data.Record.LongBytes;
        if (isCopy && !memory.TryHold(ref command) && kind == CommandKind.Get)
        {
            command.Fail(ResultCode.Overloaded, $"OOM {RedisErrors.NoMemory}");
        }
    }

    private void Refuse(ref QueuedCommand command, in SubBatch subBatch, in Answer answer)
    {
        var (code, mayBePlain) = (answer.Result.Code, PlainRequests.CanExpress(client, command.Data));
        var isUnfit = code is ResultCode.TooLarge or ResultCode.BadRequest or ResultCode.Forbidden
            || answer.Result.Reason is Reason.TooManyRecords;
        if (subBatch.Count > 1 && answer.Result.Reason is Reason.TooManyRecords)
        {
            planner.LimitSubBatches(subBatch.Count / 2);
        }
        else if (subBatch.Count > 1 && (isUnfit || MayPassAlone(in command, answer.Result)))
        {
            command.Dispatch = DispatchKind.Alone;
        }
        else if (mayBePlain && (code is ResultCode.NeedsUpgrade or ResultCode.UnsupportedInMode
            || (isUnfit && code != ResultCode.Forbidden && !command.Data.IsWrite)))
        {
            command.Dispatch = DispatchKind.Plain;
        }
        else if (code is not (ResultCode.Overloaded or ResultCode.ReplicaUnavailable)
            || NeedOf(command.Data.Flags) == NeedOf(subBatch.Flags))
        {
            command.Fail(code, !command.Data.IsWrite && code.MayHaveWritten()
                ? RedisErrors.Of(ResultCode.NoQuorum, "this command was batched with writes that got no response")
                : RedisErrors.OfRedisBatch(client, in answer));
            command.IsBeyondLimit = DataRequests.ExceedsLimit(answer.Result);
        }
    }

    // Only the leader can tell whether a script or an increment needs more space, and which keys a quota covers.
    private static bool MayPassAlone(in QueuedCommand command, in CommandResult refusal) => refusal.Reason is Reason.OverQuota
        || (refusal.Code == ResultCode.Overloaded && refusal.Reason is not Reason.Busy && command.Data.Flags.HasFlag(DataFlags.Grows)
            && !Growth.IsPossible(command.Data, command.Arguments(), exists: static _ => true));

    // A shard that refuses to grow may still delete, and one that refuses all writes may still read.
    private static DataFlags NeedOf(DataFlags flags) => flags & (DataFlags.Write | DataFlags.Grows);
}
