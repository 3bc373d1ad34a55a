using Flotilla.Node;
using Flotilla.Redis;
using Flotilla.Server.Redis.Clients;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;

namespace Flotilla.Server.Redis.Pipeline;

/// <summary>
/// Sends the requests for the commands with keys in several slots (a <see cref="SpanningPlan"/>), and gives their answers to the commands.
/// An instance serves one round of a pipeline.
/// </summary>
internal sealed class SpanningRequests(SpanningPlan plan, ClientState client, PipelineMemory memory, KeyLookups lookups)
{
    private static readonly byte[] Zero = ":0\r\n"u8.ToArray();
    private static readonly byte[] One = ":1\r\n"u8.ToArray();

    private Answer[] _writeAnswers = [];
    private ScanAnswer? _readAnswer; // The records of all reads; null if there are no reads.

    /// <summary>
    /// Sends all requests at once. After its first await this method does not use the client, so the sub-batches may run meanwhile.
    /// </summary>
    public async Task RunAsync(CallOptions options)
    {
        var gateway = client.Served.Gateway;
        var writes = Task.WhenAll(plan.Writes.Select(write => gateway.ExecuteAsync(write.Request, options).AsTask()));
        _readAnswer = plan.HasReads ? await gateway.GetManyAsync(plan.ReadKeys, options with { IsNoTouch = !plan.ReadsAreUses }) : null;
        _writeAnswers = await writes;
    }

    /// <summary>Gives the commands their replies or errors. A command that is to be sent again stays unanswered.</summary>
    public void TakeAnswers(Span<QueuedCommand> commands)
    {
        for (var i = 0; i < plan.Writes.Count; i++)
        {
            TakeWrite(ref commands[plan.Writes[i].Index], in _writeAnswers[i]);
        }

        if (_readAnswer is { Code: ResultCode.Ok })
        {
            TakeReads(commands, _readAnswer);
        }
        else if (_readAnswer is not null)
        {
            RefuseReads(commands, _readAnswer);
        }
    }

    private void TakeWrite(ref QueuedCommand command, in Answer answer)
    {
        var code = answer.Result.Code;
        if (code == ResultCode.VersionMismatch)
        {
            command.Answer(Zero); // Only MSETNX has a condition: one of its keys exists.
            return;
        }

        if (code == ResultCode.Ok)
        {
            command.Answer(command.Data.Name == "msetnx" ? One : RedisBatch.RepliesOf(answer.Result)[0]);
            return;
        }

        var request = new RefusedRequest(SentAs.Spanning) { IsWrite = true, HasPlainForm = command.Data.Joining != Joining.None };
        var step = PipelineRetryPolicy.After(PipelineRetryPolicy.RefusalOf(code), in request);
        if (step == NextStep.Report)
        {
            command.Fail(code, RedisErrors.OfRedisBatch(client, in answer));
        }
        else
        {
            command.Retry(step);
        }
    }

    private void TakeReads(Span<QueuedCommand> commands, ScanAnswer page)
    {
        var records = new FetchedRecords(page.Records, nowMs: 0);
        var replyBytes = 0;
        var fits = true;
        foreach (var index in plan.Reads)
        {
            // A key may be named many times, so replies can be large. An empty reply means that it would be too long. Once a reply does not
            // fit, all later reads are retried too, so that they do not overtake that read.
            ref var command = ref commands[index];
            var reply = fits ? records.Read(command.Arguments()) : default;
            replyBytes += reply.Length;
            fits = !reply.IsEmpty && replyBytes <= RedisBatch.MaxReplyBytes / 2;
            if (fits)
            {
                command.Answer(reply);
                lookups.Count(in command, records.Found);
                _ = memory.TryHold(ref command); // The round has already reserved this memory.
            }
            else
            {
                command.Retry(StepOfReads(RefusalKind.NotRun));
            }
        }
    }

    private void RefuseReads(Span<QueuedCommand> commands, ScanAnswer page)
    {
        var step = StepOfReads(PipelineRetryPolicy.RefusalOf(page.Code));
        foreach (var index in plan.Reads)
        {
            if (step == NextStep.Report)
            {
                commands[index].Fail(page.Code, RedisErrors.Of(page));
            }
            else
            {
                commands[index].Retry(step);
            }
        }
    }

    private NextStep StepOfReads(RefusalKind refusal)
    {
        var request = new RefusedRequest(plan.Reads.Count > 1 ? SentAs.SharedSpanningRead : SentAs.Spanning) { HasPlainForm = true };
        return PipelineRetryPolicy.After(refusal, in request);
    }
}
