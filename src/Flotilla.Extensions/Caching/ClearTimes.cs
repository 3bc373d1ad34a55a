using ZiggyCreatures.Caching.Fusion;
using ZiggyCreatures.Caching.Fusion.Backplane;

namespace Flotilla.Extensions.Caching;

/// <summary>
/// FusionCache keeps the time of the last <c>Clear</c> in two entries. A process reads them once, and then expects the backplane to
/// tell it each new time. Dropping their copies is not enough.
/// </summary>
internal sealed class ClearTimes(IFusionCache cache, FusionCacheOptions options)
{
    private readonly string[] _keys =
    [
        options.InternalStrings.TagCacheKeyPrefix + options.InternalStrings.ClearRemoveTag,
        options.InternalStrings.TagCacheKeyPrefix + options.InternalStrings.ClearExpireTag,
    ];

    private readonly FusionCacheEntryOptions _fromRecords = new()
    {
        SkipMemoryCacheRead = true,
        SkipMemoryCacheWrite = true,
        ReThrowDistributedCacheExceptions = true,
    };

    /// <summary>Whether this is the key of such an entry.</summary>
    public bool Has(string key) => _keys.Any(own => key == options.CacheKeyPrefix + own);

    /// <summary>Reads the times, as the messages that FusionCache expects.</summary>
    public async Task TellAsync(string sender, Action<BackplaneMessage> tell, CancellationToken cancel)
    {
        foreach (var key in _keys)
        {
            if (await cache.GetOrDefaultAsync(key, 0L, _fromRecords, cancel) is > 0 and var time)
            {
                tell(BackplaneMessage.CreateForEntrySet(sender, options.CacheKeyPrefix + key, time));
            }
        }
    }
}
