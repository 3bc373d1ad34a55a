using System.Runtime.InteropServices;
using Flotilla.Node;
using Flotilla.Redis;
using Flotilla.Server.Redis.Clients;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;

namespace Flotilla.Server.Redis.Pipeline;

/// <summary>
/// Distributes the answers to the requests of a round. Each command gets its reply or its error, or stays unanswered for a later round.
/// The <see cref="PipelineRetryPolicy"/> decides between the last two, for example after a leader change.
/// </summary>
internal sealed class RoundAnswers(ClientState client, RoundPlanner planner, PipelineMemory memory, KeyLookups lookups)
{
    /// <summary>The flags that say what a command demands of its shard.</summary>
    private const DataFlags Demands = DataFlags.Write | DataFlags.Grows;

    /// <summary>Ends a round, and clears its plan.</summary>
    /// <param name="plan">The plan of the round.</param>
    /// <param name="commands">The commands that were planned.</param>
    /// <param name="answers">The answer to each of the plan's <see cref="RoundPlan.Requests"/>.</param>
    /// <param name="spanning">The finished requests of the plan's multi-slot commands; null if it has none.</param>
    public void Take(RoundPlan plan, Span<QueuedCommand> commands, ReadOnlySpan<Answer> answers, SpanningRequests? spanning = null)
    {
        if (plan.FirstLacksMemory)
        {
            // The round had no memory for this multi-slot command. As a plain request it gets its own round, and waits for memory.
            commands[0].Retry(PipelineRetryPolicy.After(RefusalKind.NotRun, new RefusedRequest(SentAs.Spanning)));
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
        else if (answer.Result.Code == ResultCode.Ok && RedisBatch.TryTakeReply(ref subBatch.UntakenReplies, out var reply, out var found))
        {
            command.Answer(reply);
            lookups.Count(in command, found);
        }
        else
        {
            RetryOrFail(ref command, in subBatch, in answer, isFirst);
        }

        // Count the memory of the reply, unless it is a large value that is sent straight from its record. If there is no memory, only a
        // plain get fails: its reply had no limit, and it has certainly written nothing, as the error says.
        var isCopy = !command.IsValue || answer.HoldsValue || command.Reply.Length < Data.Record.LongBytes;
        var lacksMemory = isCopy && !memory.TryHold(ref command);
        if (lacksMemory && kind == CommandKind.Get)
        {
            command.Fail(ResultCode.Overloaded, $"OOM {RedisErrors.NoMemory}");
        }
    }

    // Handles a command without a reply: its sub-batch has failed, or the shard has stopped before the command.
    private void RetryOrFail(ref QueuedCommand command, in SubBatch subBatch, in Answer answer, bool isFirst)
    {
        var code = answer.Result.Code;
        var refusal = code == ResultCode.Ok ? RefusalKind.NotRun : PipelineRetryPolicy.RefusalOf(answer.Result);
        var request = new RefusedRequest(subBatch.Count > 1 ? SentAs.SharedSubBatch : SentAs.OwnSubBatch)
        {
            IsWrite = command.Data.IsWrite,
            IsFirstInRound = isFirst,
            HasPlainForm = PlainRequests.CanExpress(client, command.Data),
            NeedsLessThanSubBatch = (command.Data.Flags & Demands) != (subBatch.Flags & Demands),
            MayFitWithoutGrowing = refusal == RefusalKind.NoSpace && subBatch.Count > 1 && MayFitWithoutGrowing(in command),
        };
        switch (PipelineRetryPolicy.After(refusal, in request))
        {
            case NextStep.Report:
                var error = !command.Data.IsWrite && code.MayHaveWritten()
                    ? RedisErrors.Of(ResultCode.NoQuorum, "this command was batched with writes that got no response")
                    : RedisErrors.OfRedisBatch(client, in answer);
                command.Fail(code, error);
                command.IsBeyondLimit = refusal.IsDueToLimit();
                break;
            case NextStep.HalveSubBatch:
                planner.LimitSubBatches(subBatch.Count / 2);
                break;
            case var step:
                command.Retry(step);
                break;
        }
    }

    private static bool MayFitWithoutGrowing(in QueuedCommand command) =>
        command.Data.Flags.HasFlag(DataFlags.Grows) && !Growth.IsPossible(command.Data, command.Arguments(), exists: static _ => true);
}
