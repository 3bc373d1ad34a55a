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
    /// <summary>Works on some keys at a time. Nobody else may use the link meanwhile.</summary>
    public static async Task ForEachAsync(
        RedisLink link, IEnumerable<SourceKey> keys, Func<SourceKey, CollectionSource, CancellationToken, ValueTask> work,
        CancellationToken stop)
    {
        var waiting = Channel.CreateUnbounded<PendingCommand>();
        var sending = SendAsync(link, waiting.Reader);
        try
        {
            var options = new ParallelOptions { MaxDegreeOfParallelism = ClusterCollections.AtOnce, CancellationToken = stop };
            await Parallel.ForEachAsync(keys, options, (key, cancel) => work(key, new(key.Type, key.Key, CallAsync), cancel));
        }
        finally
        {
            waiting.Writer.Complete();
            await sending;
        }

        Task<RespReply> CallAsync(ReadOnlyMemory<byte>[] command)
        {
            var reply = new TaskCompletionSource<RespReply>(TaskCreationOptions.RunContinuationsAsynchronously);
            _ = waiting.Writer.TryWrite(new PendingCommand(Array.ConvertAll(command, static word => word.ToArray()), reply));
            return reply.Task;
        }
    }

    private static async Task SendAsync(RedisLink link, ChannelReader<PendingCommand> waiting)
    {
        var replies = Task.FromResult<RespReply[]>([]);
        while (await waiting.WaitToReadAsync())
        {
            var requested = await waiting.ReadAllAsync().Take(waiting.Count).ToListAsync();
            try
            {
                // After a failure the link may hold old replies, so all later commands fail too.
                if (replies.IsCompletedSuccessfully)
                {
                    replies = link.CallAsync(requested.ConvertAll(static pending => pending.Command));
                }

                foreach (var (pending, reply) in requested.Zip(await replies))
                {
                    pending.Reply.SetResult(reply);
                }
            }
            catch (Exception problem)
            {
                requested.ForEach(pending => pending.Reply.SetException(problem));
            }
        }
    }

    private sealed record PendingCommand(byte[][] Command, TaskCompletionSource<RespReply> Reply);
}
