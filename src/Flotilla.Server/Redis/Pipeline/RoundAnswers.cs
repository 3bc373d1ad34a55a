using System.Runtime.InteropServices;
using Flotilla.Node;
using Flotilla.Redis;
using Flotilla.Server.Redis.Clients;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;

namespace Flotilla.Server.Redis.Pipeline;

/// <summary>
/// Distributes the answers to the requests of a round, which are the requests that a pipeline has sent together. Each command gets its
/// reply. If it has none, for example after a leader change, the <see cref="PipelineRetryPolicy"/> decides whether the command fails, or
/// stays unanswered and is sent again in a later round.
/// </summary>
internal sealed class RoundAnswers(ClientState client, RoundPlanner planner, PipelineMemory memory, KeyLookups lookups)
{
    /// <summary>The flags that say what a command demands of its shard.</summary>
    private const DataFlags DemandFlags = DataFlags.Write | DataFlags.Grows;

    /// <summary>The error of a command whose batch has failed.</summary>
    public static string ErrorOf(ClientState client, in QueuedCommand command, in Answer answer)
    {
        // A read must not report an uncertain write, even if the writes of its batch have an unknown outcome.
        return !command.Data.IsWrite && answer.Result.Code.MayHaveWritten()
            ? RedisErrors.Of(ResultCode.NoQuorum, "this command was batched with writes that got no response")
            : RedisErrors.OfRedisBatch(client, in answer);
    }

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

        switch (plan.Kind)
        {
            case RoundKind.Transaction:
                TakeTransaction(plan, commands, in answers[0]);
                break;
            case RoundKind.Reads:
                TakeReads(plan, commands, answers);
                break;
            default:
                TakeBySlot(plan, commands, answers);
                break;
        }

        spanning?.TakeAnswers(commands);
        memory.EndRound();
        plan.Clear();
    }

    private void TakeTransaction(RoundPlan plan, Span<QueuedCommand> commands, in Answer answer)
    {
        var refusal = PipelineRetryPolicy.RefusalOf(answer.Result);
        var step = PipelineRetryPolicy.After(refusal, new RefusedRequest(SentAs.Stretch));
        if (step != NextStep.Report)
        {
            planner.Choice.LimitStretches(step == NextStep.HalveSubBatch ? plan.Assignments.Count / 2 : 0);
            return;
        }

        var replies = answer.Result.Value;
        foreach (var (index, _) in CollectionsMarshal.AsSpan(plan.Assignments))
        {
            ref var command = ref commands[index];
            if (refusal == RefusalKind.None && RedisBatch.TryTakeReply(ref replies, out var reply, out var found))
            {
                TakeReply(ref command, reply, found);
            }
            else
            {
                command.Fail(answer.Result.Code, ErrorOf(client, in command, in answer));
            }
        }
    }

    // Gives replies to the reads up to the first one that must be sent again.
    private void TakeReads(RoundPlan plan, Span<QueuedCommand> commands, ReadOnlySpan<Answer> answers)
    {
        for (var request = 0; request < answers.Length; request++)
        {
            ref var reads = ref plan.SubBatchOf(request);
            if (answers[request].Result is { Code: ResultCode.Ok } result)
            {
                reads.UntakenReplies = result.Value;
                reads.UnchangedReplies = ReadStart.UnchangedIn(in result);
                client.Served.Probes?.NoteStartOfReads(reads.Start!.Value.After(in result));
            }
        }

        var order = default(ReadOrder);
        foreach (var (index, request) in CollectionsMarshal.AsSpan(plan.Assignments))
        {
            ref var command = ref commands[index];
            ref var reads = ref plan.SubBatchOf(request);
            var code = answers[request].Result.Code;
            var lacksReply = reads.UntakenReplies.IsEmpty;
            if (order.TryTakeReply(request, ref reads.UntakenReplies, ref reads.UnchangedReplies, out var reply, out var found))
            {
                TakeReply(ref command, reply, found);
                continue;
            }

            // The gateway has waited for the slot of a request's first command. Every other refusal gets its error or its retry alone.
            if (index == reads.First && PipelineRetryPolicy.RefusalOf(code) == RefusalKind.NoLeader)
            {
                command.Fail(code, RedisErrors.Of(in answers[request]));
            }
            else if (lacksReply)
            {
                command.Retry(index == reads.First ? NextStep.SendAlone : NextStep.SendAgain);
                memory.Note(in command);
            }

            return;
        }
    }

    private void TakeReply(ref QueuedCommand command, ReadOnlyMemory<byte> reply, int found)
    {
        command.Answer(reply);
        lookups.Count(in command, found);
        _ = memory.TryHold(ref command); // The round has already reserved this memory.
        memory.Note(in command);
    }

    private void TakeBySlot(RoundPlan plan, Span<QueuedCommand> commands, ReadOnlySpan<Answer> answers)
    {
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
            if (client.OwnWrites is { } own && answers[request].Result.Code == ResultCode.Ok)
            {
                NoteOwnWrite(own, in commands[index], requests[request].Kind, answers[request].Result, index == subBatch.First);
            }
        }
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
        // plain get fails. No limit had been set on the size of its reply, and it is safe to refuse, because it has written nothing.
        var isCopy = !command.IsValue || answer.HoldsValue || command.Reply.Length < Data.Record.LongBytes;
        var lacksMemory = isCopy && !memory.TryHold(ref command);
        if (lacksMemory && kind == CommandKind.Get)
        {
            command.Fail(ResultCode.Overloaded, $"OOM {RedisErrors.NoMemory}");
        }
    }

    private void NoteOwnWrite(OwnWrites own, in QueuedCommand command, CommandKind kind, CommandResult result, bool isFirstOfRequest)
    {
        if (isFirstOfRequest && kind is CommandKind.Put or CommandKind.PutIfAbsent)
        {
            own.NoteVersions(command.Slot, result.Version, count: 1);
        }
        else if (isFirstOfRequest && kind == CommandKind.RedisBatch && command.Dispatch != DispatchKind.Plain)
        {
            // Each command of a sub-batch that has run has taken one version, and has one reply.
            var replies = result.Value;
            var count = 0;
            while (RedisBatch.TryTakeReply(ref replies, out _, out _))
            {
                count++;
            }

            own.NoteVersions(command.Slot, result.Version, count);
        }

        if (command is { IsAnswered: true, Data.IsWrite: true })
        {
            own.NoteDeletes(client.Prefix, command.Data, command.Arguments(), command.Reply.Span, result.Version);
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
            NeedsLessThanSubBatch = (command.Data.Flags & DemandFlags) != (subBatch.Flags & DemandFlags),
            MayFitWithoutGrowing = refusal == RefusalKind.NoSpace && subBatch.Count > 1 && MayFitWithoutGrowing(in command),
        };
        switch (PipelineRetryPolicy.After(refusal, in request))
        {
            case NextStep.Report:
                command.Fail(code, ErrorOf(client, in command, in answer));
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

    // Whether a command that can grow the data needs no more space if all its keys exist already.
    private static bool MayFitWithoutGrowing(in QueuedCommand command) =>
        command.Data.Flags.HasFlag(DataFlags.Grows) && !Growth.IsPossible(command.Data, command.Arguments(), exists: static _ => true);
}
