using Flotilla.Node;
using Flotilla.Server.Redis.Clients;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;

namespace Flotilla.Server.Redis.Pipeline;

/// <summary>Sends batches of Redis commands to shards. Pipelines, transactions and blocking commands share this code.</summary>
internal static class DataRequests
{
    private static readonly TimeSpan RetryTime = TimeSpan.FromSeconds(5);

    /// <summary>The answer when a page of records has waited too long for its turn.</summary>
    public static ScanAnswer TooManyPages { get; } = new(ResultCode.Overloaded, [], null, default, default, null, RedisErrors.NoMemory);

    /// <summary>The answer when this node has no memory for a reply.</summary>
    public static Answer NoMemory { get; } = new(CommandResult.Of(ResultCode.Overloaded), default, default, null, RedisErrors.NoMemory);

    /// <summary>Whether a shard has refused a batch because it exceeds a limit.</summary>
    public static bool ExceedsLimit(in CommandResult result) =>
        result.Code is ResultCode.BadRequest or ResultCode.TooLarge || result.Reason is Reason.TooManyRecords;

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
    /// Executes a batch that allows the largest possible replies, and retries while the shard does not run it. That happens while this
    /// node's session stores too many large replies; each new request frees those that were already answered. A script is also retried if
    /// the data that it read has changed before its commit.
    /// </summary>
    public static async ValueTask<Answer> ExecuteAsync(ClientState client, Command batch)
    {
        var began = Machine.Current.GetTimestamp();
        while (true)
        {
            var answer = await client.Served.Gateway.ExecuteAsync(batch, OptionsFor(client, in batch));
            if (batch.Kind != CommandKind.RedisBatch || answer.Result.ReasonOfBatch is not Reason.NotRun notRun)
            {
                return answer;
            }

            if (Machine.Current.GetElapsedTime(began) >= RetryTime)
            {
                return RefusalAfter(in answer, notRun.Cause, in batch);
            }
        }
    }

    private static Answer RefusalAfter(in Answer notRun, NotRunCause cause, in Command batch)
    {
        if (cause == NotRunCause.Script || (cause == NotRunCause.Unknown && RedisBatch.Decode(in batch).Head.HasScripts))
        {
            var outdated = new Reason.Busy(BusyCause.OutdatedScript);
            return notRun with { Result = CommandResult.Of(outdated), Detail = outdated.Text };
        }

        return NoMemory;
    }
}
