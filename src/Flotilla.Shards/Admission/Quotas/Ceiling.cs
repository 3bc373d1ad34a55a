namespace Flotilla.Shards.Admission.Quotas;

/// <summary>
/// The size at which the writers of a cache wait. Usually that is its limit. But a lowered limit may lie minutes of evictions below the
/// cache. The ceiling then begins at the size of the cache, and sinks by half of what goes. Writers get the other half.
/// </summary>
internal sealed class Ceiling
{
    private long _limit = -1;
    private long _use;
    private long _bytes;

    /// <summary>Takes note of the cache's present limit and size, and returns the ceiling.</summary>
    public long Follow(long limit, long use)
    {
        var gone = Math.Max(0, _use - use);
        _bytes = Math.Max(limit, limit == _limit ? _bytes - (gone / 2) : use);
        _limit = limit;
        _use = use;
        return _bytes;
    }
}
