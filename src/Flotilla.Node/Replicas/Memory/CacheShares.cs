using Flotilla.Node.Replicas.Loops;
using Flotilla.Node.Replicas.Records;

namespace Flotilla.Node.Replicas.Memory;

/// <summary>
/// Divides a node's memory for cached records among its replicas. Each gets an equal share, but what a small replica does not need goes to
/// the others (max-min fairness). Long values, which the cache keeps as separate objects on the heap, have a second limit.
/// That limit is divided in the same way.
/// </summary>
internal sealed class CacheShares
{
    /// <summary>The most bytes that one redistribution evicts, because all replicas evict in the same pass of their loop.</summary>
    private const long MaxEvictedBytes = 16 << 20;

    /// <summary>Even an empty replica gets 1/32 of an equal share, for the records that arrive before the next redistribution.</summary>
    private const int MinShareDivisor = 32;

    /// <summary>Whether a cache still holds more than its share, so that the next redistribution must follow soon.</summary>
    public bool AreShrinking { get; private set; }

    /// <summary>Sets the limits of all caches, and wakes those that must evict or can warm up.</summary>
    /// <param name="replicas">The replicas.</param>
    /// <param name="bytes">The limit of all caches together.</param>
    /// <param name="longBytes">The limit of their long values.</param>
    public void Assign(HostedReplica[] replicas, long bytes, long longBytes)
    {
        var needs = Array.ConvertAll(replicas, hosted => Math.Max(NeedOf(hosted.Cache), bytes / replicas.Length / MinShareDivisor));
        var (shares, spare) = Divide(bytes, needs);

        var longNeeds = Array.ConvertAll(replicas, static hosted => WithHeadroom(hosted.Cache.LongBytes));
        var (longShares, longSpare) = Divide(longBytes, longNeeds);

        // A cache's goal is its share, plus an equal part of the memory that no replica needs.
        var goals = Array.ConvertAll(shares, share => share + (spare / replicas.Length));
        var cachesOverGoal = replicas.Where((hosted, i) => hosted.Cache.CachedBytes > goals[i]).Count();
        var shrinkStepBytes = MaxEvictedBytes / Math.Max(1, cachesOverGoal);
        AreShrinking = false;
        for (var i = 0; i < replicas.Length; i++)
        {
            var cache = replicas[i].Cache;

            // A cache that is over its goal shrinks by one step at a time.
            var bytesAfterStep = Math.Min(cache.MaxBytes, cache.CachedBytes) - shrinkStepBytes;
            cache.MaxBytes = Math.Max(goals[i], bytesAfterStep);
            AreShrinking |= cache.MaxBytes > goals[i];

            // Nobody knows which replica has long values on its disk. So each may take all that is spare until the next division.
            cache.MaxLongBytes = Math.Max(longShares[i] + longSpare, longBytes / replicas.Length);
            var mustEvict = cache.CachedBytes > cache.MaxBytes || cache.LongBytes > cache.MaxLongBytes;

            // To warm up, a cache loads its records from the disk ahead of requests. That is useful only if they all fit.
            var getsAllItNeeds = shares[i] == needs[i];
            var canWarmUp = getsAllItNeeds && !cache.IsWarm && !IsAtLongLimit(cache);
            if (mustEvict || canWarmUp)
            {
                // This input has no effect of its own. It makes the loop flush the replica, which then applies the new limits.
                replicas[i].Loop.Inbox.Post(LoopInput.ForHost(replicas[i]));
            }
        }
    }

    /// <summary>The memory that a cache asks for: usually enough to hold all records of its replica.</summary>
    private static long NeedOf(CacheGauge cache)
    {
        // Long values beyond their limit can't be cached, so such a replica asks only for a little more than it has.
        var bytesForAllRecords = IsAtLongLimit(cache) ? 0 : cache.WholeBytes;
        return WithHeadroom(Math.Max(bytesForAllRecords, cache.CachedBytes));
    }

    /// <summary>Adds an eighth, so that a cache can grow until the next redistribution.</summary>
    private static long WithHeadroom(long bytes) => bytes / 8 * 9;

    /// <summary>Whether the long values take more than seven eighths of their limit.</summary>
    private static bool IsAtLongLimit(CacheGauge cache) => cache.LongBytes > cache.MaxLongBytes / 8 * 7;

    /// <summary>Serves the smallest needs first, each with at most an equal part of what is left. Returns the rest as spare.</summary>
    private static (long[] Shares, long Spare) Divide(long bytes, long[] needs)
    {
        var shares = new long[needs.Length];
        var unserved = needs.Length;
        foreach (var i in Enumerable.Range(0, needs.Length).OrderBy(i => needs[i]))
        {
            shares[i] = Math.Min(needs[i], bytes / unserved);
            bytes -= shares[i];
            unserved--;
        }

        return (shares, bytes);
    }
}
