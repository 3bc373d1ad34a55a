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
        var isLarge = batch.Value.Length > RedisBatch.MaxBytes;
        return client.Options with { TimeoutMs = (int)timeoutMs * (isLarge ? 2 : 1) };
    }

    /// <summary>
    /// Sends a batch that allows the largest possible replies, and retries for up to 5 s while the shard does not run it. A shard stores
    /// the replies to this node's writes in a session, to answer retries. It runs no further batch while that session holds too many large
    /// replies, and each new request frees the replies that this node has already received. A script is also retried if the data that it
    /// read has changed before its commit.
    /// </summary>
    public static async ValueTask<Answer> SendWithLargestReplyAsync(ClientState client, Command batch)
    {
        var began = Machine.Current.GetTimestamp();
        var request = new RefusedRequest(SentAs.WithLargestReply);
        while (true)
        {
            var answer = await client.Served.Gateway.ExecuteAsync(batch, OptionsFor(client, in batch));

            // Only a Redis batch that goes through the log can come back as not run. Check the kind, because the empty result of a plain
            // put would also be classified as not run, although the put has been executed.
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
