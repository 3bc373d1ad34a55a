using Flotilla.Node;
using Flotilla.Redis;
using Flotilla.Server.Redis.Clients;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;

namespace Flotilla.Server.Redis.Pipeline;

/// <summary>Sends the requests of a <see cref="SpanningPlan"/>, and gives their answers to the commands. Used for one round.</summary>
internal sealed class SpanningRequests(SpanningPlan plan, ClientState client, PipelineMemory memory, KeyLookups lookups)
{
    private static readonly byte[] Zero = ":0\r\n"u8.ToArray();
    private static readonly byte[] One = ":1\r\n"u8.ToArray();

    private Answer[] _answers = []; // The answers to the writes.
    private ScanAnswer? _page; // The records of all reads; null if there are no reads.

    /// <summary>
    /// Sends all requests at once. After its first await this method does not use the client, so the sub-batches may run meanwhile.
    /// </summary>
    public async Task RunAsync(CallOptions options)
    {
        var gateway = client.Served.Gateway;
        var writes = Task.WhenAll(plan.Writes.Select(write => gateway.ExecuteAsync(write.Request, options).AsTask()));
        _page = plan.HasReads ? await gateway.GetManyAsync(plan.ReadKeys, options) : null;
        _answers = await writes;
    }

    /// <summary>Gives the commands their replies or errors. A command that is to be sent again stays unanswered.</summary>
    public void TakeAnswers(Span<QueuedCommand> commands)
    {
        for (var i = 0; i < plan.Writes.Count; i++)
        {
            TakeWrite(ref commands[plan.Writes[i].Index], in _answers[i]);
        }

        if (_page is null)
        {
            return;
        }

        var records = new FetchedRecords(_page.Records, nowMs: 0);
        var (isRefused, bytes) = (AllowsSplit(_page.Code, isWrite: false) || (_page.Code != ResultCode.Ok && plan.Reads.Count > 1), 0);
        foreach (var index in plan.Reads)
        {
            ref var command = ref commands[index];
            var reply = _page.Code == ResultCode.Ok && !isRefused ? records.Read(command.Arguments()) : default;

            // A key may be named many times, so replies can be large. Once a read falls back, later reads must not overtake it.
            isRefused |= _page.Code == ResultCode.Ok && (reply.IsEmpty || (bytes += reply.Length) > RedisBatch.MaxReplyBytes / 2);
            if (isRefused)
            {
                command.Dispatch = DispatchKind.Plain;
            }
            else if (_page.Code != ResultCode.Ok)
            {
                command.Fail(_page.Code, RedisErrors.Of(_page));
            }
            else
            {
                command.Answer(reply);
                lookups.Count(in command, records.Found);
                _ = memory.TryHold(ref command); // The round has already reserved this memory.
            }
        }
    }

    /// <summary>
    /// Whether a refused command may be retried key by key. On shards that support transactions, a write within the documented size limits
    /// is either atomic or refused.
    /// </summary>
    public static bool AllowsSplit(ResultCode refusal, bool isWrite) =>
        refusal is ResultCode.NeedsUpgrade or ResultCode.UnsupportedInMode
        || (!isWrite && refusal is ResultCode.TooLarge or ResultCode.BadRequest);

    private void TakeWrite(ref QueuedCommand command, in Answer answer)
    {
        var code = answer.Result.Code;
        if (code is ResultCode.Ok or ResultCode.VersionMismatch)
        {
            command.Answer(code != ResultCode.Ok ? Zero : command.Data.Name == "msetnx" ? One : RedisBatch.RepliesOf(answer.Result)[0]);
        }
        else if (command.Data.Joining != Joining.None && AllowsSplit(code, isWrite: true))
        {
            command.Dispatch = DispatchKind.Plain;
        }
        else
        {
            command.Fail(code, RedisErrors.OfRedisBatch(client, in answer));
        }
    }
}
