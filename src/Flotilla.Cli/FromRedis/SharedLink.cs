using System.Threading.Channels;
using Flotilla.Backup.Rebuild;
using Flotilla.Wire.Resp;

namespace Flotilla.Cli.FromRedis;

/// <summary>Reads several collections over one link. Pending commands are pipelined, which saves round trips.</summary>
internal static class SharedLink
{
    /// <summary>Works on some keys at a time. Nobody else may use the link meanwhile.</summary>
    public static async Task ForEachAsync(
        RedisLink link, IEnumerable<SourceKey> keys, Func<SourceKey, CollectionSource, CancellationToken, ValueTask> work,
        CancellationToken stop)
    {
        var waiting = Channel.CreateUnbounded<Question>();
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
            _ = waiting.Writer.TryWrite(new Question(Array.ConvertAll(command, static word => word.ToArray()), reply));
            return reply.Task;
        }
    }

    private static async Task SendAsync(RedisLink link, ChannelReader<Question> waiting)
    {
        var replies = Task.FromResult<RespReply[]>([]);
        while (await waiting.WaitToReadAsync())
        {
            var requested = await waiting.ReadAllAsync().Take(waiting.Count).ToListAsync();
            try
            {
                // After a failure the link may hold old replies, so all later commands fail too.
                replies = replies.IsCompletedSuccessfully ? link.CallAsync(requested.ConvertAll(static one => one.Command)) : replies;
                foreach (var (question, reply) in requested.Zip(await replies))
                {
                    question.Reply.SetResult(reply);
                }
            }
            catch (Exception problem)
            {
                requested.ForEach(question => question.Reply.SetException(problem));
            }
        }
    }

    private sealed record Question(byte[][] Command, TaskCompletionSource<RespReply> Reply);
}
