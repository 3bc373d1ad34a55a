using Flotilla.Data.Pages;

namespace Flotilla.Data.Cache;

/// <summary>
/// Evicts records from a cache by the clock algorithm (Corbató, 1968). A cursor, the <i>hand</i>, cycles through the keys in small steps
/// called <i>sweeps</i>. A record that was fetched by its key is marked, and a sweep then removes only the mark. So a scan does not
/// displace the records in use. Long values have a lower limit, and a hand of their own.
/// </summary>
/// <param name="cache">The cache, with its size and limits.</param>
/// <param name="tree">The cached records.</param>
/// <param name="known">The ranges in which the tree has every record.</param>
/// <param name="pinned">The ranges that must not be evicted.</param>
internal sealed class Eviction(RecordCache cache, BTree tree, RangeSet known, RangeSet pinned)
{
    /// <summary>The most known ranges that one sweep covers. A sweep also covers one leaf at most.</summary>
    private const int RangesPerSweep = 64;

    /// <summary>The values of one leaf may be larger than a small cache. So a sweep ends after it has evicted this much.</summary>
    private const int BytesPerSweep = 64 << 10;

    private const int SweepsPerCall = 256;

    /// <summary>A cache may exceed its limit by the limit divided by this number while the hand searches for unused records.</summary>
    private const int ExcessDivisor = 256;

    /// <summary>
    /// The smallest cache that keeps its empty tail range known. In a smaller one, the page for that range costs too much.
    /// </summary>
    private const int LeastBytesForTail = 32 << 10;

    /// <summary>Holes that total less than the limit divided by this number are not worth a compaction.</summary>
    private const int HarmlessHolesDivisor = 256;

    private byte[] _hand = [];
    private double _capacityRatioAtEviction;

    /// <summary>Some records were evicted, and the cache is too small to hold them all.</summary>
    public bool IsUnavoidable => !cache.IsWhole && CapacityRatio < 1;

    /// <summary>
    /// All records would probably fit. The estimate may be too low, so after an eviction this requires more capacity than at that time.
    /// Otherwise a cache that warms up would read and evict without end.
    /// </summary>
    public bool IsUnlikely => CapacityRatio > Math.Max(1, _capacityRatioAtEviction) * 17 / 16;

    // How many times all records would fit, by the estimate.
    private double CapacityRatio => cache.MaxBytes / (cache.WholeBytes + 1.0);

    /// <summary>
    /// Whether the cache's owner will call again without being asked: if ranges are pinned, a disk read is pending, and its completion
    /// triggers the next eviction. An eviction that has used up its sweeps then need not report that it has stopped early.
    /// </summary>
    private bool IsNextCallCertain => !pinned.IsEmpty;

    /// <summary>Evicts, and compacts the memory of the records and of the known ranges. Returns false if it has stopped early.</summary>
    public bool Run(Arena recordPages, Arena rangePages)
    {
        if (cache.CachedBytes > cache.MaxBytes || cache.LongBytes > cache.MaxLongBytes)
        {
            _capacityRatioAtEviction = CapacityRatio;
        }

        var isDone = EvictLongValues(recordPages.LongValues);
        isDone &= EvictRecords();
        isDone &= recordPages.Compact(cache.MaxBytes / HarmlessHolesDivisor);
        isDone &= rangePages.Compact(cache.MaxBytes / HarmlessHolesDivisor);
        return isDone;
    }

    /// <summary>Evicts until the cache is within its limit, or has only pinned records. Returns false if it has stopped early.</summary>
    private bool EvictRecords()
    {
        // Remember that no record follows the last one, so that ascending keys, as in a restore, are written without a read.
        var willEvict = cache.CachedBytes > cache.MaxBytes;
        var emptyTail = willEvict && cache.MaxBytes >= LeastBytesForTail ? EmptyTail() : null;
        var isDone = MoveHand();
        if (emptyTail is { } range)
        {
            known.Add(range);
        }

        return isDone;
    }

    /// <summary>Evicts long values until they are within their limit, or all are pinned. Returns false if it has stopped early.</summary>
    private bool EvictLongValues(LongValues longValues)
    {
        // One round through the values clears their marks, and a second round evicts the values that were marked.
        var maxSweeps = 2 * longValues.Count;
        for (var sweeps = 0; sweeps < maxSweeps && longValues.Bytes > cache.MaxLongBytes; sweeps++)
        {
            if (sweeps == SweepsPerCall)
            {
                return IsNextCallCertain;
            }

            var key = longValues.NextKey();
            if (pinned.Around(key) is null)
            {
                Sweep(KeyRange.Of(key), sparesUsed: true);
            }
        }

        return true;
    }

    // The range behind the last cached record, as far as it is known to have no records; null if the end of the key space is not known.
    private KeyRange? EmptyTail()
    {
        var afterLastRecord = tree.KeyAfterLast();
        if (known.AtOrAfter(afterLastRecord) is not { To: null } lastRange)
        {
            return null;
        }

        var beginsAfterRecords = lastRange.From.AsSpan().SequenceCompareTo(afterLastRecord) > 0;
        return beginsAfterRecords ? lastRange : lastRange with { From = afterLastRecord };
    }

    private bool MoveHand()
    {
        // The rest of this round, one round that clears all marks, and one that evicts the records that were marked.
        var roundsLeft = 3;
        var sweeps = 0;
        while (roundsLeft > 0 && cache.CachedBytes > cache.MaxBytes)
        {
            if (sweeps == SweepsPerCall)
            {
                return IsNextCallCertain;
            }

            byte[]? nextKey;
            if (pinned.Around(_hand) is { } pinnedRange)
            {
                nextKey = pinnedRange.To;
            }
            else
            {
                // A round through a large cache takes many calls. If all records are in use, writes would fill the cache faster than
                // the hand finds unused records. So a cache that stays far over its limit evicts marked records too.
                var isFarOverLimit = cache.CachedBytes - cache.MaxBytes > cache.MaxBytes / ExcessDivisor;
                var isUrgent = sweeps >= SweepsPerCall / 2 && isFarOverLimit;
                var untilNextPinned = new KeyRange(_hand, pinned.AtOrAfter(_hand)?.From);
                nextKey = Sweep(untilNextPinned, sparesUsed: !isUrgent);
                sweeps++;
            }

            if (nextKey is null)
            {
                // The hand has passed the last key, and starts again at the first.
                roundsLeft--;
                _hand = [];
            }
            else
            {
                _hand = nextKey;
            }
        }

        return true;
    }

    // Sweeps the first records of a range, and returns the key at which it stopped.
    private byte[]? Sweep(KeyRange range, bool sparesUsed)
    {
        var passed = tree.Sweep(known.Clip(range, RangesPerSweep), BytesPerSweep, sparesUsed);
        known.Remove(passed);
        return passed.To;
    }
}
