namespace Flotilla.Shards.Drivers.Quotas;

/// <summary>
/// The marker records with which the .NET caches invalidate other records. Without them an invalid entry would be served again, so a
/// leader does not evict them like other records, whichever prefix a quota has.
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
        var id = key.EndsWith("}"u8) ? key.LastIndexOf("/{"u8) : -1;
        var tag = id < 0 ? -1 : key[..id].LastIndexOf((byte)'/');
        return tag >= 0 && key[..tag].EndsWith("tag"u8) ? [.. key[..(tag - "tag".Length)], .. "page"u8, .. key[id..]] : null;
    }
}
