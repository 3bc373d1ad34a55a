namespace Flotilla.Shards.Admission.Quotas;

/// <summary>
/// The size at which writes to a cache must wait. Usually that is the cache's limit. But after the limit is lowered, evicting down to it
/// may take minutes. The ceiling then starts at the cache's size, and falls by half of the bytes freed. Writers get the other half.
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
