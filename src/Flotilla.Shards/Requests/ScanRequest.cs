using Flotilla.Redis;
using Flotilla.Topology;

namespace Flotilla.Shards.Requests;

/// <summary>Bounds of one page of an ordered scan of one shard, or the keys to read together.</summary>
/// <param name="From">The first key (inclusive); empty for the beginning.</param>
/// <param name="Prefix">Only keys with this prefix; empty for all.</param>
/// <param name="Limit">The most records, 1 to 10,000.</param>
/// <param name="MaxBytes">The page ends after about this many bytes of keys and values. It has at least one record.</param>
public readonly record struct ScanRequest(ReadOnlyMemory<byte> From, ReadOnlyMemory<byte> Prefix, int Limit, int MaxBytes)
{
    /// <summary>The most <see cref="Keys"/>.</summary>
    public const int MaxKeys = 1000;

    /// <summary>
    /// Reads only these 1 to <see cref="MaxKeys"/> keys, all from one state and in this order. Between nodes they are distinct and
    /// sorted. Missing records are left out. <c>From</c> and <c>Prefix</c> are then ignored. Null for a scan.
    /// </summary>
    public IReadOnlyList<ReadOnlyMemory<byte>>? Keys { get; init; }

    /// <summary>Eviction does not count the read of <see cref="Keys"/> as a use of their records.</summary>
    public bool IsNoTouch { get; init; }

    /// <summary>Also asks for <see cref="ScanPage.Count"/>. If <c>Prefix</c> is that of a Redis database, only its records count.</summary>
    public bool Counts { get; init; }

    /// <summary>The count leaves out the records of Redis databases.</summary>
    public bool CountsNoDatabases { get; init; }

    /// <summary>
    /// Only the keys and types of the range are needed, so its records bypass the cache, and values may be truncated after their first
    /// bytes.
    /// </summary>
    public bool OmitsValues { get; init; }

    /// <summary>Also asks for <see cref="ScanPage.Moment"/>.</summary>
    public bool TellsMoment { get; init; }

    /// <summary>A request that matches no key, because its range begins after all keys with its prefix.</summary>
    public static ScanRequest Nothing { get; } = new(From: new byte[] { 1 }, Prefix: new byte[] { 0 }, Limit: 1, MaxBytes: 1);

    /// <summary>False if the scan certainly neither reads nor counts any record of this slot.</summary>
    internal bool MayRead(Slot slot)
    {
        if (Keys is { } keys)
        {
            return keys.Any(key => Slot.Of(key.Span) == slot);
        }

        // All keys of a Redis database with a prefix are in one slot. Any other range may have keys in every slot.
        var isInOneDatabase = RedisDatabase.PrefixLength(Prefix.Span) != 0;
        return !isInOneDatabase || Slot.Of(Prefix.Span) == slot;
    }
}
