using Flotilla.Contracts.Http;

namespace Flotilla.Server.Insight;

/// <summary>
/// Reports the hot keys, the busiest clients and the slow requests of one process, and merges such reports for the cluster. A request that
/// is forwarded to another node counts only at the process that received it from the client. Thread-safe.
/// </summary>
internal sealed class Traffic
{
    /// <summary>The most rows of a list.</summary>
    public const int MaxRows = 500;

    /// <summary>The minimum number of samples of a hot key. Among many cold keys, some are sampled a few times by chance.</summary>
    private const int MinHotKeySamples = 8;

    public RequestSamples Samples { get; } = new();

    public SlowLog Slow { get; } = new();

    /// <summary>Adds up the reports of several processes.</summary>
    public static TrafficDocument Merge(IReadOnlyList<TrafficDocument> parts, int limit) => new(
        parts.Sum(static part => part.Requests),
        parts.Any(static part => part.IsEstimate),
        [.. Rank(parts.SelectMany(static part => part.Keys)).Where(IsSignificant).Take(limit)],
        [.. Rank(parts.SelectMany(static part => part.Clients)).Take(limit)],
        [.. parts.SelectMany(static part => part.Slow).OrderByDescending(static slow => slow.TimeMs).Take(limit)],
        [.. parts.SelectMany(static part => part.Missing)]);

    /// <summary>
    /// The report of this process. It lists more keys and clients than the limit, because the ranking depends on the sums over all
    /// processes.
    /// </summary>
    public TrafficDocument Report(string node, VisiblePrefixes visible, int limit)
    {
        // The weight of a sample is the number of requests that it stands for.
        var samples = Samples.Read(Machine.Current.GetTimestamp())
            .FindAll(entry => visible.Counts(entry.Sample.Key, entry.Sample.Client));
        var keys = samples.Where(static entry => entry.Sample.Key.Length > 0).Select(static entry => new HotKey(
            Shown.Text(entry.Sample.Key), Shown.Base64(entry.Sample.Key),
            Requests: entry.Weight, Writes: entry.Sample.IsWrite ? entry.Weight : 0, Samples: 1));
        var clients = samples.Where(entry => visible.Shows(entry.Sample.Client))
            .Select(static entry => new BusyClient(entry.Sample.Client, entry.Weight, entry.Sample.IsWrite ? entry.Weight : 0));
        var slow = Slow.Read(visible).Take(limit)
            .Select(entry => entry.Request with { Node = node, Key = Shown.Text(entry.Key), KeyBase64 = Shown.Base64(entry.Key) });
        var hottest = Rank(keys).Take(MaxRows).ToList();
        var busiest = Rank(clients).Take(MaxRows).ToList();
        var mayBeTruncated = hottest.Count == MaxRows || busiest.Count == MaxRows;
        var isEstimate = samples.Exists(static entry => entry.Weight > 1) || mayBeTruncated;
        return new(samples.Sum(static entry => entry.Weight), isEstimate, hottest, busiest, [.. slow], []);
    }

    // A key is listed if it was sampled often enough, or if its count is exact because each sample stands for one request.
    private static bool IsSignificant(HotKey key) => key.Samples >= MinHotKeySamples || key.Samples == key.Requests;

    private static IEnumerable<HotKey> Rank(IEnumerable<HotKey> keys) => keys
        .GroupBy(static key => (key.Key, key.KeyBase64))
        .Select(static group => group.Aggregate(
            static (a, b) => a with { Requests = a.Requests + b.Requests, Writes = a.Writes + b.Writes, Samples = a.Samples + b.Samples }))
        .OrderByDescending(static key => key.Requests);

    private static IEnumerable<BusyClient> Rank(IEnumerable<BusyClient> clients) => clients
        .GroupBy(static busy => busy.Client)
        .Select(static group => new BusyClient(group.Key, group.Sum(static row => row.Requests), group.Sum(static row => row.Writes)))
        .OrderByDescending(static busy => busy.Requests);
}
