using System.Collections.Concurrent;
using Flotilla.Backup.Rebuild;
using Flotilla.Redis;

namespace Flotilla.Cli.FromRedis;

/// <summary>
/// Finds what applications would lose in Flotilla: keys that can't be copied, and features of copied keys that do not work.
/// </summary>
internal static class Losses
{
    /// <summary>Returns the keys that have a loss, each with its description. Nobody else may use the link meanwhile.</summary>
    public static async Task<List<(string Loss, SourceKey Key)>> FindAsync(RedisLink link, List<SourceKey> keys, CancellationToken stop)
    {
        var losses = new ConcurrentQueue<(string, SourceKey)>();
        foreach (var key in keys)
        {
            if (key.Refusal is { } refusal)
            {
                losses.Enqueue((refusal, key));
            }
            else if (IsGarnetHyperLogLog(key.Value))
            {
                losses.Enqueue(("HyperLogLog in the format of Garnet", key));
            }
        }

        var streams = keys.Where(static key => key is { Type: RecordType.Stream, Refusal: null });
        await SharedLink.ForEachAsync(link, streams, ExamineAsync, stop);
        return [.. losses];

        async ValueTask ExamineAsync(SourceKey key, CollectionSource stream, CancellationToken cancel)
        {
            if (await NewerStreams.FindLossAsync(stream) is { } loss)
            {
                losses.Enqueue((loss, key));
            }
        }
    }

    // TYPE reports Garnet's HyperLogLog as a string. Its bytes are copied, but PFADD and PFCOUNT know only the format of Redis.
    private static bool IsGarnetHyperLogLog(byte[] value) =>
        value is { Length: >= 16 } and [0, 0, 0, 0 or 1, (byte)'L', (byte)'L', (byte)'Y', (byte)'H', ..];
}
