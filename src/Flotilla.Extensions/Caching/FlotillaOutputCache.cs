using Flotilla.Client;
using Flotilla.Contracts.Http;
using Microsoft.AspNetCore.OutputCaching;
using Microsoft.Extensions.Logging;

namespace Flotilla.Extensions.Caching;

/// <summary>
/// The store of ASP.NET Core's output cache, whose entries are rendered pages.
/// <para>It keeps each page in <c>page/{digest of its key}</c>, and an empty record <c>tag/TAG/{digest}</c> for each of its tags. These
/// records share a slot and are written atomically, so an eviction by tag finds every page that was stored before it began.</para>
/// <para>In an outage, reads miss and pages are not stored, but an eviction throws, since its caller must know. A write that timed out may
/// still take effect after an eviction. The same is true of any page whose request ends after the eviction.</para>
/// </summary>
internal sealed class FlotillaOutputCache(IFlotillaDatabase database, string prefix, ILogger logger) : IOutputCacheStore
{
    private const int MaxConcurrentEvictions = 32;

    private readonly CircuitBreaker _breaker = new(database, prefix + "page/", logger, CancellationToken.None)
    {
        Metrics = new CacheMetrics(prefix),
    };

    /// <inheritdoc/>
    public async ValueTask<byte[]?> GetAsync(string key, CancellationToken cancellationToken)
    {
        var id = IdOf(key);
        var page = await CallUnlessOutageAsync(id, isWrite: false, cancel => database.GetAsync(PageKeyOf(id), cancel), cancellationToken);
        _breaker.Metrics?.CountRead(isHit: page is not null);
        return page?.PlainValue().ToArray();
    }

    /// <inheritdoc/>
    public async ValueTask SetAsync(string key, byte[] value, string[]? tags, TimeSpan validFor, CancellationToken cancellationToken)
    {
        var id = IdOf(key);
        var life = FlotillaCache.Life(Math.Max(1, validFor.TotalMilliseconds));
        var batch = new AtomicBatch().Put(PageKeyOf(id), value, life);
        foreach (var tag in tags ?? [])
        {
            batch.Put(TagPrefixOf(tag) + id, "", life);
        }

        await CallUnlessOutageAsync(id, isWrite: true, cancel => database.CommitAsync(batch, cancel), cancellationToken);
    }

    /// <inheritdoc/>
    public async ValueTask EvictByTagAsync(string tag, CancellationToken cancellationToken)
    {
        var tagPrefix = TagPrefixOf(tag);
        await Parallel.ForEachAsync(
            database.ScanAsync(tagPrefix, cancellationToken),
            new ParallelOptions { MaxDegreeOfParallelism = MaxConcurrentEvictions, CancellationToken = cancellationToken },
            async (tagRecord, cancel) =>
            {
                var id = tagRecord.Key.ToString()[tagPrefix.Length..];
                await database.CommitAsync(new AtomicBatch().Delete(PageKeyOf(id)).Delete(tagRecord.Key), cancel);
            });
    }

    // The cache key of a page contains its URL and headers, and may be too long for a record's key, so a digest replaces it. The braces
    // make the digest a hash tag, which puts the page and its tag records into one slot.
    private static string IdOf(FlotillaBytes key) => $"{{{ValueDigest.Of(key.Memory.Span)}}}";

    private async Task<T?> CallUnlessOutageAsync<T>(
        string id, bool isWrite, Func<CancellationToken, ValueTask<T>> call, CancellationToken cancel)
    {
        using var retries = CancellationTokenSource.CreateLinkedTokenSource(cancel);
        try
        {
            return await _breaker.CallAsync(id, isWrite, () => call(retries.Token).AsTask());
        }
        catch (FlotillaException failure) when (failure.Outcome != CallOutcome.Failed)
        {
            await retries.CancelAsync(); // A late retry could bring back an evicted page.
            return default;
        }
    }

    private string PageKeyOf(string id) => $"{prefix}page/{id}";

    private string TagPrefixOf(string tag) => $"{prefix}tag/{Uri.EscapeDataString(tag)}/";
}
