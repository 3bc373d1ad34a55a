namespace Flotilla.Data.Cache;

/// <summary>Operations on several keys of a <see cref="RecordCache"/>.</summary>
public static class RecordCacheExtensions
{
    /// <summary>Whether all these keys are known. If not, the others are requested, and the known ones stay meanwhile.</summary>
    public static bool Fetch(this RecordCache cache, IReadOnlyList<ReadOnlyMemory<byte>> keys)
    {
        ArgumentNullException.ThrowIfNull(cache);
        ArgumentNullException.ThrowIfNull(keys);
        var areAllKnown = true;
        for (var i = 0; i < keys.Count; i++)
        {
            areAllKnown &= cache.Fetch(keys[i].Span);
        }

        cache.Keep(!areAllKnown && keys.Count > 1 ? keys : []); // A single key needs no pin, because it is used as soon as it arrives.
        return areAllKnown;
    }

    /// <summary>Pins the records of these keys in memory until the next disk read completes.</summary>
    public static void Keep(this RecordCache cache, IEnumerable<ReadOnlyMemory<byte>> keys)
    {
        ArgumentNullException.ThrowIfNull(cache);
        foreach (var key in keys.Where(static key => key.Length <= RecordCache.MaxKeyBytes))
        {
            cache.Keep(key.Span);
        }
    }
}
