using Flotilla.Client;
using Flotilla.Contracts.Http;
using Microsoft.Extensions.Caching.Distributed;

namespace Flotilla.Extensions.Caching.Hybrid;

/// <summary>
/// The distributed cache that a hybrid cache gives to the library FusionCache. It tells <see cref="LocalCopies"/> which values this process
/// reads and writes, and makes its calls through <see cref="Outage"/>, which handles an unavailable cluster. Cancelling a write ends the
/// caller's wait, but not the write. Thread-safe.
/// <para>FusionCache stores the time at which a tag was last invalidated as an entry of its own. Such an entry is called a tag here.</para>
/// </summary>
internal sealed class SharedEntries(FlotillaCache records, FlotillaBackplane backplane, Outage outage) : IDistributedCache
{
    /// <inheritdoc/>
    public async Task<byte[]?> GetAsync(string key, CancellationToken token = default)
    {
        var began = backplane.Copies.NowMs;
        try
        {
            var value = await outage.ReadAsync(key, cancel => records.GetAsync(key, cancel), token);

            // For a tag, FusionCache also caches the absence of its record.
            if (value is not null || backplane.IsTag(key))
            {
                backplane.Copies.Saw(key, value is null ? null : ValueDigest.Of(value), began);
            }

            return value;
        }
        catch (Exception failure) when (backplane.IsTag(key))
        {
            // FusionCache treats a failed read as "this tag was never invalidated", and would cache that for an hour. A key that is in
            // doubt soon loses its local copy.
            backplane.Copies.Doubt(key);
            if (failure is FlotillaException { Outcome: not CallOutcome.Failed })
            {
                backplane.Copies.DoubtAll(); // Any copy may have this tag.
            }

            throw;
        }
    }

    /// <inheritdoc/>
    public Task SetAsync(string key, byte[] value, DistributedCacheEntryOptions options, CancellationToken token = default)
    {
        // Note the value before the write, because the watch may report the change before the write is answered.
        backplane.Copies.Saw(key, ValueDigest.Of(value), backplane.Copies.NowMs);
        return outage.WriteAsync(key, value, records.LifeOf(options), () => PutAsync(key, value, options, backplane.Closed))
            .Observed().WaitAsync(token);
    }

    /// <inheritdoc/>
    public Task RefreshAsync(string key, CancellationToken token = default) => records.RefreshAsync(key, token);

    /// <inheritdoc/>
    public Task RemoveAsync(string key, CancellationToken token = default) =>
        outage.WriteAsync(key, value: null, life: null, () => backplane.DeleteAsync(key, announces: true, backplane.Closed))
            .Observed().WaitAsync(token);

    /// <inheritdoc/>
    public byte[]? Get(string key) => Detached.Wait(() => GetAsync(key));

    /// <inheritdoc/>
    public void Set(string key, byte[] value, DistributedCacheEntryOptions options) => Detached.Wait(() => SetAsync(key, value, options));

    /// <inheritdoc/>
    public void Refresh(string key) => records.Refresh(key);

    /// <inheritdoc/>
    public void Remove(string key) => Detached.Wait(() => RemoveAsync(key));

    private async Task PutAsync(string key, byte[] value, DistributedCacheEntryOptions options, CancellationToken cancel)
    {
        try
        {
            await records.SetAsync(key, value, options, cancel);
        }
        catch (FlotillaException refusal) when (refusal.Code is "too_large" or "overloaded" && !backplane.IsTag(key))
        {
            if (refusal.Code is "overloaded")
            {
                // The copy has no record, so only an announcement could invalidate it, and that would be refused too.
                backplane.Copies.Doubt(key);
            }

            if (!FillScope.IsActive)
            {
                // The new value was refused, so delete the outdated one. Even a full node accepts deletes.
                await backplane.DeleteAsync(key, announces: refusal.Code is "too_large", cancel);
            }

            throw;
        }
    }
}
