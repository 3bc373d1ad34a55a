using Flotilla.Client;
using Flotilla.Contracts.Http;
using Microsoft.Extensions.Caching.Distributed;

namespace Flotilla.Extensions.Caching;

/// <summary>The shared level of a hybrid cache. Tells <see cref="LocalCopies"/> which values this process reads and writes.</summary>
internal sealed class SharedEntries(FlotillaCache records, FlotillaBackplane backplane) : IDistributedCache
{
    /// <inheritdoc/>
    public async Task<byte[]?> GetAsync(string key, CancellationToken token = default)
    {
        var began = backplane.Copies.NowMs;
        var value = await records.GetAsync(key, token);

        // Of a tag, FusionCache also keeps that it has no record.
        if (value is not null || backplane.Tags?.IsTag(key) == true)
        {
            backplane.Copies.Saw(key, value is null ? null : ValueDigest.Of(value), began);
        }

        return value;
    }

    /// <inheritdoc/>
    public async Task SetAsync(string key, byte[] value, DistributedCacheEntryOptions options, CancellationToken token = default)
    {
        // Before the write, because its change may arrive before its answer.
        backplane.Copies.Saw(key, ValueDigest.Of(value), backplane.Copies.NowMs);
        try
        {
            await records.SetAsync(key, value, options, token);
        }
        catch (FlotillaException refusal) when (refusal.Code is "too_large" or "overloaded")
        {
            // The old value must not stay, and a full node still deletes.
            await RemoveAsync(key, token);
            throw;
        }
    }

    /// <inheritdoc/>
    public Task RefreshAsync(string key, CancellationToken token = default) => records.RefreshAsync(key, token);

    /// <inheritdoc/>
    public async Task RemoveAsync(string key, CancellationToken token = default)
    {
        // Others may have copies of an entry that has no record.
        if (!await records.DeleteAsync(key, token))
        {
            await backplane.AnnounceAsync(key, token);
        }
    }

    /// <inheritdoc/>
    public byte[]? Get(string key) => Detached.Wait(() => GetAsync(key));

    /// <inheritdoc/>
    public void Set(string key, byte[] value, DistributedCacheEntryOptions options) => Detached.Wait(() => SetAsync(key, value, options));

    /// <inheritdoc/>
    public void Refresh(string key) => records.Refresh(key);

    /// <inheritdoc/>
    public void Remove(string key) => Detached.Wait(() => RemoveAsync(key));
}
