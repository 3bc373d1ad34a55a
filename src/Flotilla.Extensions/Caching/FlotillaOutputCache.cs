using Flotilla.Client;
using Flotilla.Contracts.Http;
using Microsoft.AspNetCore.OutputCaching;

namespace Flotilla.Extensions.Caching;

/// <summary>
/// Keeps each page in <c>page/{digest of its key}</c>, and an empty record <c>tag/TAG/{digest}</c> for each of its tags. They share a
/// slot and are written atomically, so an eviction finds every page that was stored before it began.
/// </summary>
internal sealed class FlotillaOutputCache(IFlotillaDatabase database, string prefix) : IOutputCacheStore
{
    private const int EvictedTogether = 32;

    /// <inheritdoc/>
    public async ValueTask<byte[]?> GetAsync(string key, CancellationToken cancellationToken) =>
        (await database.GetAsync(Page(IdOf(key)), cancellationToken))?.PlainValue().ToArray();

    /// <inheritdoc/>
    public async ValueTask SetAsync(string key, byte[] value, string[]? tags, TimeSpan validFor, CancellationToken cancellationToken)
    {
        var (id, life) = (IdOf(key), FlotillaCache.Life(Math.Max(1, validFor.TotalMilliseconds)));
        var batch = new AtomicBatch().Put(Page(id), value, life);
        foreach (var tag in tags ?? [])
        {
            batch.Put(Tag(tag) + id, "", life);
        }

        await database.CommitAsync(batch, cancellationToken);
    }

    /// <inheritdoc/>
    public async ValueTask EvictByTagAsync(string tag, CancellationToken cancellationToken)
    {
        var start = Tag(tag);
        await Parallel.ForEachAsync(
            database.ScanAsync(start, cancellationToken),
            new ParallelOptions { MaxDegreeOfParallelism = EvictedTogether, CancellationToken = cancellationToken },
            async (mark, cancel) =>
                await database.CommitAsync(new AtomicBatch().Delete(Page(mark.Key.ToString()[start.Length..])).Delete(mark.Key), cancel));
    }

    // The key of a page contains its URL and headers, which may be longer than a key may be.
    private static string IdOf(FlotillaBytes key) => $"{{{ValueDigest.Of(key.Memory.Span)}}}";

    private string Page(string id) => $"{prefix}page/{id}";

    private string Tag(string tag) => $"{prefix}tag/{Uri.EscapeDataString(tag)}/";
}
