using System.Diagnostics.Metrics;

namespace Flotilla.Extensions.Caching;

/// <summary>The counters of one cache. Thread-safe.</summary>
/// <param name="prefix">The prefix of the cache's records, which names the cache.</param>
internal sealed class CacheMetrics(string prefix)
{
    private static readonly Counter<long> Reads =
        Instruments.Meter.CreateCounter<long>("flotilla.cache.reads", "{read}", "Reads of a cache, as hits and misses.");

    private static readonly Counter<long> Outages = Instruments.Meter.CreateCounter<long>(
        "flotilla.cache.outages", "{outage}", "Times that a cache started to bypass the cluster because of an outage.");

    private static readonly Counter<long> Skipped = Instruments.Meter.CreateCounter<long>(
        "flotilla.cache.skipped", "{call}", "Reads and writes that a cache did not send during an outage.");

    private readonly KeyValuePair<string, object?> _name = new("flotilla.cache.name", prefix);

    public void CountRead(bool isHit) => Reads.Add(1, _name, new("flotilla.cache.result", isHit ? "hit" : "miss"));

    public void CountOutage() => Outages.Add(1, _name);

    public void CountSkipped() => Skipped.Add(1, _name);
}
