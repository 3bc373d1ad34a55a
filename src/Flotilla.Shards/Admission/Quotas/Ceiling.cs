namespace Flotilla.Shards.Admission.Quotas;

/// <summary>
/// The size at which writes to a cache (a quota that evicts) must wait for eviction. Usually that is the cache's limit. But after the limit
/// is lowered, evicting down to it may take minutes, and writers should not wait that long. The ceiling then starts at the cache's size,
/// and falls by half of the bytes that are freed. Writers may use the other half.
/// </summary>
internal sealed class Ceiling
{
    private long _lastLimit = -1;
    private long _lastUse;
    private long _ceilingBytes;

    /// <summary>Takes note of the cache's present limit and size, and returns the ceiling.</summary>
    public long Follow(long limit, long use)
    {
        var freedBytes = Math.Max(0, _lastUse - use);
        var hasNewLimit = limit != _lastLimit;
        var lowered = hasNewLimit ? use : _ceilingBytes - (freedBytes / 2);
        _ceilingBytes = Math.Max(limit, lowered);
        _lastLimit = limit;
        _lastUse = use;
        return _ceilingBytes;
    }
}
