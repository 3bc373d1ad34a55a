using ZiggyCreatures.Caching.Fusion;
using ZiggyCreatures.Caching.Fusion.Backplane;

namespace Flotilla.Extensions.Caching.Hybrid;

/// <summary>
/// Knows the internal entries in which FusionCache stores when each tag was last removed. Two special tags hold the times of the last
/// <c>Clear</c>. FusionCache reads these two only once, and then expects the backplane to tell it each new time. So dropping their local
/// copies is not enough.
/// </summary>
internal sealed class FusionTags(IFusionCache cache, FusionCacheOptions options)
{
    private readonly string[] _clearKeys =
    [
        options.InternalStrings.TagCacheKeyPrefix + options.InternalStrings.ClearRemoveTag,
        options.InternalStrings.TagCacheKeyPrefix + options.InternalStrings.ClearExpireTag,
    ];

    private readonly FusionCacheEntryOptions _bypassLocalCopies = new()
    {
        SkipMemoryCacheRead = true,
        SkipMemoryCacheWrite = true,
        ReThrowDistributedCacheExceptions = true,
    };

    /// <summary>Whether this is the key of a tag.</summary>
    public bool IsTag(string key) =>
        key.StartsWith(options.CacheKeyPrefix + options.InternalStrings.TagCacheKeyPrefix, StringComparison.Ordinal);

    /// <summary>Whether this is the key of a time of <c>Clear</c>.</summary>
    public bool IsClear(string key) => _clearKeys.Any(clearKey => key == options.CacheKeyPrefix + clearKey);

    /// <summary>Reads the times of the last <c>Clear</c>, and passes them on as the backplane messages that FusionCache expects.</summary>
    public async Task TellClearsAsync(string sender, Action<BackplaneMessage> notifyCache, CancellationToken cancel)
    {
        foreach (var key in _clearKeys)
        {
            var time = await cache.GetOrDefaultAsync(key, 0L, _bypassLocalCopies, cancel);
            if (time > 0)
            {
                notifyCache(BackplaneMessage.CreateForEntrySet(sender, options.CacheKeyPrefix + key, time));
            }
        }
    }
}
