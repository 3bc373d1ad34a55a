using System.Collections.Concurrent;
using System.Text;
using Flotilla.Backup.Rebuild;
using Flotilla.Redis;
using Flotilla.Server.Requests;

namespace Flotilla.Cli.FromRedis.Following;

/// <summary>A stream whose consumer groups or counters differ between Redis and Flotilla.</summary>
/// <param name="Database">Its database in Redis.</param>
/// <param name="Key">Its key in Redis.</param>
/// <param name="HasChanged">Whether it has changed in Redis since the previous comparison.</param>
internal sealed record DifferingStream(int Database, byte[] Key, bool HasChanged);

/// <summary>
/// Compares the consumer groups and counters of all streams. Redis does not report the changes that commands such as <c>XREADGROUP</c>,
/// <c>XACK</c> and <c>XSETID</c> make. It does report changes of the entries, so those are not read.
/// </summary>
/// <param name="session">The session.</param>
/// <param name="source">An open source that nobody else uses.</param>
internal sealed class GroupComparison(SessionState session, RedisSource source)
{
    // The last digest of each stream in Redis, by its record key as a Latin-1 string.
    private readonly ConcurrentDictionary<string, UInt128> _digests = new(StringComparer.Ordinal);

    /// <summary>Returns the streams that differ, except those that have just expired on one side.</summary>
    public async Task<List<DifferingStream>> FindDifferingAsync()
    {
        await session.Progress.Databases.RefreshAsync(source);
        var retries = session.Retries;
        var differing = new ConcurrentBag<DifferingStream>();
        var streams = session.Notes.Streams.Where(stream => !session.Notes.IsAbsent(source.RecordKeyOf(stream.Database, stream.Key)));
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
                var (digest, _) = await KeyComparison.DigestOfAsync(inRedis);
                var name = Encoding.Latin1.GetString(recordKey);
                var hasChanged = _digests.GetValueOrDefault(name) != digest;
                _digests[name] = digest;

                // A digest of 0 means that Redis no longer has the stream, which the feed reports.
                if (digest != 0 && !await KeyComparison.HasSameElementsAsync(inFlotilla, inRedis, digest, retries)
                    && !await HasExpiredInFlotillaAsync(inRedis, inFlotilla))
                {
                    differing.Add(new DifferingStream(ofMaster.Key.Database, key.Key, hasChanged));
                }
            }
        }

        return [.. differing];
    }

    private async Task<bool> HasExpiredInFlotillaAsync(CollectionSource inRedis, CollectionSource inFlotilla)
    {
        var timeToLiveMs = (await inRedis.Call(ElementPage.Command("PTTL", inRedis.Key))).Integer;
        return timeToLiveMs != -1 && timeToLiveMs <= session.Options.ToleranceMs && await inFlotilla.StreamAsync() is null;
    }
}
