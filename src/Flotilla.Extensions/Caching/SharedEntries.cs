using Flotilla.Contracts.Http;
using Microsoft.Extensions.Caching.Distributed;

namespace Flotilla.Extensions.Caching;

/// <summary>The shared level of a hybrid cache. Tells <see cref="LocalCopies"/> which values this process reads and writes.</summary>
internal sealed class SharedEntries(FlotillaCache records, LocalCopies copies) : IDistributedCache
{
    /// <inheritdoc/>
    public async Task<byte[]?> GetAsync(string key, CancellationToken token = default)
    {
        var began = copies.NowMs;
        var value = await records.GetAsync(key, token);
        if (value is not null)
        {
            copies.Saw(key, ValueDigest.Of(value), began);
        }

        return value;
    }

    /// <inheritdoc/>
    public Task SetAsync(string key, byte[] value, DistributedCacheEntryOptions options, CancellationToken token = default)
    {
        // Before the write, because its change may arrive before its answer.
        copies.Saw(key, ValueDigest.Of(value), copies.NowMs);
        return records.SetAsync(key, value, options, token);
    }

    /// <inheritdoc/>
    public Task RefreshAsync(string key, CancellationToken token = default) => records.RefreshAsync(key, token);

    /// <inheritdoc/>
    public Task RemoveAsync(string key, CancellationToken token = default) => records.RemoveAsync(key, token);

    /// <inheritdoc/>
    public byte[]? Get(string key) => Detached.Wait(() => GetAsync(key));

    /// <inheritdoc/>
    public void Set(string key, byte[] value, DistributedCacheEntryOptions options) => Detached.Wait(() => SetAsync(key, value, options));

    /// <inheritdoc/>
    public void Refresh(string key) => records.Refresh(key);

    /// <inheritdoc/>
    public void Remove(string key) => records.Remove(key);
}
