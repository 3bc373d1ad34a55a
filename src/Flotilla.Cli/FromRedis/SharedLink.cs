using System.Threading.Channels;
using Flotilla.Backup.Rebuild;
using Flotilla.Wire.Resp;

namespace Flotilla.Cli.FromRedis;

/// <summary>
/// Lets several tasks read collections from Redis concurrently, although a <see cref="RedisLink"/> allows only one caller at a time. The
/// tasks queue their commands, and one sender pipelines all that are waiting, which saves round trips.
/// </summary>
internal static class SharedLink
{
    /// <summary>Calls <paramref name="work"/> for each key, several at once. Nobody else may use the link meanwhile.</summary>
    public static async Task ForEachAsync(
        RedisLink link, IEnumerable<SourceKey> keys, Func<SourceKey, CollectionSource, CancellationToken, ValueTask> work,
        CancellationToken stop)
    {
        var waiting = Channel.CreateUnbounded<PendingCommand>();
        var sending = SendAsync(link, waiting.Reader);
        try
        {
            var options = new ParallelOptions { MaxDegreeOfParallelism = ClusterCollections.AtOnce, CancellationToken = stop };
            await Parallel.ForEachAsync(keys, options, (key, cancel) => work(key, SourceOf(key), cancel));
        }
        finally
        {
            waiting.Writer.Complete();
            await sending;
        }

        CollectionSource SourceOf(SourceKey key) =>
            new(key.Type, key.Key, CallAsync) { FieldClock = key.FieldTtls == FieldTtls.None ? null : link.Time };

        Task<RespReply> CallAsync(ReadOnlyMemory<byte>[] command)
        {
            var reply = new TaskCompletionSource<RespReply>(TaskCreationOptions.RunContinuationsAsynchronously);
            _ = waiting.Writer.TryWrite(new PendingCommand(Array.ConvertAll(command, static word => word.ToArray()), reply));
            return reply.Task;
        }
    }

    private static async Task SendAsync(RedisLink link, ChannelReader<PendingCommand> waiting)
    {
        var lastCall = Task.FromResult<RespReply[]>([]);
        while (await waiting.WaitToReadAsync())
        {
            var batch = await waiting.ReadAllAsync().Take(waiting.Count).ToListAsync();
            try
            {
                // After a failure the link may still hold old replies, so it is not used again. The failed call is then awaited once more
                // below, which gives all later commands the same exception.
                if (lastCall.IsCompletedSuccessfully)
                {
                    lastCall = link.CallAsync(batch.ConvertAll(static pending => pending.Command));
                }

                foreach (var (pending, reply) in batch.Zip(await lastCall))
                {
                    pending.Reply.SetResult(reply);
                }
            }
            catch (Exception problem)
            {
                batch.ForEach(pending => pending.Reply.SetException(problem));
            }
        }
    }

    private sealed record PendingCommand(byte[][] Command, TaskCompletionSource<RespReply> Reply);
}
