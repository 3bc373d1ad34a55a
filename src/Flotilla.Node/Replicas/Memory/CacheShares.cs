using Flotilla.Node.Replicas.Loops;

namespace Flotilla.Node.Replicas.Memory;

/// <summary>Divides a node's cache among its replicas: in equal shares, but what a small one does not need goes to the others.</summary>
internal static class CacheShares
{
    /// <summary>Sets the limits of all caches, and wakes those that must evict or can warm up.</summary>
    /// <param name="replicas">The replicas.</param>
    /// <param name="bytes">The limit of all caches together.</param>
    /// <param name="longBytes">The limit of their long values.</param>
    public static void Assign(HostedReplica[] replicas, long bytes, long longBytes)
    {
        var needs = Array.ConvertAll(replicas, static hosted => Math.Max(hosted.Cache.WholeBytes, hosted.Cache.CachedBytes) / 8 * 9);
        var (shares, spare) = Divide(bytes, needs);
        var (longShares, longSpare) = Divide(longBytes, Array.ConvertAll(replicas, static hosted => hosted.Cache.LongBytes / 8 * 9));
        for (var i = 0; i < replicas.Length; i++)
        {
            var cache = replicas[i].Cache;
            cache.MaxBytes = shares[i] + (spare / replicas.Length);

            // Nobody knows which replica has long values on its disk. So each may grow to an equal share until the next division.
            cache.MaxLongBytes = Math.Max(longShares[i] + longSpare, longBytes / replicas.Length);
            var mustEvict = cache.CachedBytes > cache.MaxBytes || cache.LongBytes > cache.MaxLongBytes;
            if (mustEvict || (shares[i] == needs[i] && !cache.IsWarm))
            {
                replicas[i].Loop.Inbox.Post(LoopInput.ForHost(replicas[i]));
            }
        }
    }

    private static (long[] Shares, long Spare) Divide(long bytes, long[] needs)
    {
        var shares = new long[needs.Length];
        var waiting = needs.Length;
        foreach (var i in Enumerable.Range(0, needs.Length).OrderBy(i => needs[i]))
        {
            shares[i] = Math.Min(needs[i], bytes / waiting);
            bytes -= shares[i];
            waiting--;
        }

        return (shares, bytes);
    }
}
