using Flotilla.Node;
using Flotilla.Server.Redis.Clients;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;

namespace Flotilla.Server.Redis.Pipeline;

/// <summary>Sends batches of Redis commands to shards. Pipelines, transactions and blocking commands share this code.</summary>
internal static class BatchSender
{
    private static readonly TimeSpan RetryTime = TimeSpan.FromSeconds(5);

    /// <summary>The answer when this node has no memory for a reply.</summary>
    public static Answer NoMemory { get; } = new(CommandResult.Of(ResultCode.Overloaded), default, default, null, RedisErrors.NoMemory);

    /// <summary>
    /// The call options for a batch. A batch with scripts gets at least twice the script time limit, because replicas repeat a script's
    /// writes. For a large batch, the timeout is doubled.
    /// </summary>
    public static CallOptions OptionsFor(ClientState client, in Command batch)
    {
        var server = client.Server;
        var hasScripts = batch.Kind == CommandKind.RedisBatch && RedisBatch.HasScripts(in batch);
        var timeoutMs = Math.Max(server.RequestTimeout.TotalMilliseconds, hasScripts ? 2 * server.ScriptTimeLimitMs : 0);
        return client.Options with { TimeoutMs = (int)timeoutMs * (batch.Value.Length > RedisBatch.MaxBytes ? 2 : 1) };
    }

    /// <summary>
    /// Sends a batch that allows the largest possible replies, and retries for up to 5 s while the shard does not run it. That happens
    /// while this node's session stores too many large replies; each new request frees those that were already answered. A script is also
    /// retried if the data that it read has changed before its commit.
    /// </summary>
    public static async ValueTask<Answer> SendWithLargestReplyAsync(ClientState client, Command batch)
    {
        var began = Machine.Current.GetTimestamp();
        var request = new RefusedRequest(SentAs.WithLargestReply);
        while (true)
        {
            var answer = await client.Served.Gateway.ExecuteAsync(batch, OptionsFor(client, in batch));

            // Only a batch in the log can be left out. The empty result of a plain put would look the same, although the put has run.
            if (batch.Kind != CommandKind.RedisBatch
                || PipelineRetryPolicy.After(PipelineRetryPolicy.RefusalOf(answer.Result), in request) != NextStep.SendAgain)
            {
                return answer;
            }

            if (Machine.Current.GetElapsedTime(began) >= RetryTime)
            {
                return FinalError(in answer, in batch);
            }
        }
    }

    // The error for a batch that the shard has still not run when the time for retries is over.
    private static Answer FinalError(in Answer notRun, in Command batch)
    {
        var cause = (notRun.Result.ReasonOfBatch as Reason.NotRun)?.Cause;
        if (cause == NotRunCause.Script || (cause == NotRunCause.Unknown && RedisBatch.Decode(in batch).Head.HasScripts))
        {
            var outdated = new Reason.Busy(BusyCause.OutdatedScript);
            return notRun with { Result = CommandResult.Of(outdated), Detail = outdated.Text };
        }

        return NoMemory;
    }
}
