using System.Collections.Concurrent;
using Flotilla.Backup.Rebuild;
using Flotilla.Redis;

namespace Flotilla.Cli.FromRedis.Following;

/// <summary>
/// Compares the consumer groups and counters of all streams. Redis does not report the changes that commands such as <c>XREADGROUP</c>,
/// <c>XACK</c> and <c>XSETID</c> make. It does report changes of the entries, so those are not read.
/// </summary>
internal static class GroupComparison
{
    /// <summary>Returns the keys of the streams that differ.</summary>
    public static async Task<List<byte[]>> FindDifferingAsync(SessionState session, RedisSource source)
    {
        await session.Progress.Databases.RefreshAsync(source);
        var retries = session.Retries;
        var differing = new ConcurrentBag<byte[]>();
        var streams = session.Notes.Streams.Where(stream => !session.Notes.HasLoss(source.RecordKeyOf(stream.Database, stream.Key)));
        foreach (var ofMaster in streams.GroupBy(stream => source.OwnerOf(stream.Database, stream.Key)))
        {
            var keys = ofMaster.Select(static stream => new SourceKey(stream.Key, [], Type: RecordType.Stream));
            await SharedLink.ForEachAsync(ofMaster.Key, keys, CompareAsync, retries.Stop);

            async ValueTask CompareAsync(SourceKey key, CollectionSource stream, CancellationToken stop)
            {
                var cluster = new ClusterCollections(session.Options.Client.SendRedisAsync, retries.NewBudget("read"));
                var recordKey = source.RecordKeyOf(ofMaster.Key.Database, key.Key);
                var inFlotilla = cluster.Open(RecordType.Stream, recordKey, stop) with { SkipsElements = true };
                var inRedis = stream with { SkipsElements = true };
                if (!await Comparison.HasSameElementsAsync(inFlotilla, inRedis, (await inRedis.DigestAsync()).Digest, retries))
                {
                    differing.Add(key.Key);
                }
            }
        }

        return [.. differing];
    }
}
