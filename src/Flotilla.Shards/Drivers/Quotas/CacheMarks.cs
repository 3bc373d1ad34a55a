namespace Flotilla.Shards.Drivers.Quotas;

/// <summary>
/// Recognizes the keys of the marker records that the .NET cache libraries store to invalidate cached entries by tag. If a marker were
/// evicted too early, an invalidated entry would be served again. So eviction treats markers specially, under any quota.
/// </summary>
internal static class CacheMarks
{
    /// <summary>Whether a key stores the time at which a tag of a hybrid cache was removed. FusionCache uses two key formats.</summary>
    public static bool IsRemovedTag(ReadOnlySpan<byte> key) => key.IndexOf("__fc:t:"u8) >= 0 || key.IndexOf("__fc-t-"u8) >= 0;

    /// <summary>
    /// For the key <c>…tag/TAG/{ID}</c>, by which an output cache finds a page: the key <c>…page/{ID}</c>. Null for others.
    /// </summary>
    public static byte[]? PageOf(ReadOnlySpan<byte> key)
    {
        var idStart = key.EndsWith("}"u8) ? key.LastIndexOf("/{"u8) : -1;
        if (idStart < 0)
        {
            return null;
        }

        var slashBeforeTag = key[..idStart].LastIndexOf((byte)'/');
        if (slashBeforeTag < 0 || !key[..slashBeforeTag].EndsWith("tag"u8))
        {
            return null;
        }

        var cachePrefix = key[..(slashBeforeTag - "tag".Length)];
        return [.. cachePrefix, .. "page"u8, .. key[idStart..]];
    }
}
