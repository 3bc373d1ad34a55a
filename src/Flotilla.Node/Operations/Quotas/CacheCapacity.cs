using Flotilla.Data;
using Flotilla.Machines.Disk;
using Flotilla.Node.Replicas;
using Flotilla.Shards.Drivers.Quotas;
using Flotilla.Topology.Gossip;

namespace Flotilla.Node.Operations.Quotas;

/// <summary>
/// Computes how large the caches on a node may be, so that its disk does not run out of space. A cache here is a key prefix with a quota
/// that evicts records. The result is a size limit, and not a number of bytes to remove. Deletes free disk space only after a compaction,
/// so a number of bytes would be evicted again and again until then.
/// </summary>
internal static class CacheCapacity
{
    /// <summary>The size limits of a cache and of a checkpoint are never lower than this, however small the disk is.</summary>
    private const long MinLimitBytes = 1 << 20;

    /// <summary>The files of all records should stay within this fraction of their disk capacity.</summary>
    private const double UsableFraction = 0.9;

    /// <summary>
    /// Caches get this fraction of the space that other records leave. The rest holds evicted records until a compaction.
    /// </summary>
    private const double FractionForCaches = 2.0 / 3;

    /// <summary>
    /// How many checkpoints should fit into the space that live records leave. Writes are throttled for compactions before there are that
    /// many.
    /// </summary>
    private const int CheckpointsThatFit = 32;

    /// <summary>
    /// Adapts a node with caches to its disk space, in three steps. It limits the size of checkpoints (the batches of changes that are
    /// written to the record files), starts a compaction if space is short, and computes the size limit of the caches.
    /// </summary>
    /// <param name="node">The replicas and their disk.</param>
    /// <param name="recordSpace">The disk space that the records and their compactions may share.</param>
    /// <returns>The limit in bytes for each cache in each local replica, so that the largest caches shrink first; 0 for no limit.</returns>
    public static long AdaptToDisk(LocalReplicas node, long recordSpace)
    {
        var replicas = node.Host.Replicas.Select(static hosted => hosted.Status).ToList();
        var caches = replicas.SelectMany(static replica => replica.Quotas).Where(static quota => quota.Quota.Evicts).ToList();
        if (caches.Count == 0)
        {
            node.Records.MaxCheckpointBytes = long.MaxValue;
            return 0;
        }

        var maxFileBytes = MaxRecordFileBytes(recordSpace - node.LogGrowthBytes, node.Disk.CopyShare);
        LimitCheckpoints(node, maxFileBytes);
        node.Records.CompactIfShortOfSpace();
        if (node.Disk.IsFull)
        {
            return 0; // A full disk can't store evictions either, so they would only empty the caches of the other nodes.
        }

        return DivideAmong(caches, QuotaBytesThatFit(node, replicas, caches, maxFileBytes));
    }

    /// <summary>
    /// The limit that a shard's leader heeds: the lowest one of its voters. A disk that other programs have mostly filled counts only if
    /// the shard needs it for a majority. Otherwise a stray file on one node would empty the cache on all nodes.
    /// </summary>
    /// <param name="voters">The traits of the shard's live voters.</param>
    /// <param name="majority">How many voters make a majority of the shard.</param>
    public static long LimitOf(IReadOnlyList<NodeTraits> voters, int majority)
    {
        var ofUnsharedDisks = voters.Where(static voter => !voter.IsDiskShared).Select(Limit);
        var ofLargestMajority = voters.Select(Limit).OrderDescending().Take(majority);
        return ofUnsharedDisks.Concat(ofLargestMajority).DefaultIfEmpty(long.MaxValue).Min();

        static long Limit(NodeTraits voter) => voter.CacheBytes > 0 ? voter.CacheBytes : long.MaxValue;
    }

    /// <summary>How large the record files may become on this much disk space, which must also hold a compaction and a copy.</summary>
    private static long MaxRecordFileBytes(long diskBytes, double copyShare) =>
        Math.Max(diskBytes / 2, (long)((diskBytes - IRecordDisk.CompactionBytes) / (1 + copyShare)));

    private static void LimitCheckpoints(LocalReplicas node, long maxFileBytes)
    {
        // The checkpoints of all event loops may go into one file, so each loop gets an equal part.
        var bytesPerCheckpoint = (maxFileBytes - node.Records.LiveBytesOnDisk) / CheckpointsThatFit;
        node.Records.MaxCheckpointBytes = Math.Max(MinLimitBytes, bytesPerCheckpoint / node.Host.LoopsInUse);
    }

    /// <summary>How much all caches together may hold, in the unit of quotas: the bytes of keys and values.</summary>
    private static double QuotaBytesThatFit(LocalReplicas node, List<ReplicaStatus> replicas, List<QuotaUse> caches, long maxFileBytes)
    {
        // Besides its key and value, each record has an overhead on the disk.
        var cachedBytes = caches.Sum(static cache => cache.Use?.Bytes ?? 0);
        var cachedWithOverhead = caches.Sum(static cache => RecordMemory.Of(cache.Use?.Bytes ?? 0, cache.Use?.Keys ?? 0));
        var otherRecordBytes = replicas.Sum(static replica => RecordMemory.Of(replica.Bytes, replica.Keys)) - cachedWithOverhead;

        // The records outside caches may be compressed, so they take no more than the files do.
        var otherBytesOnDisk = Math.Clamp(otherRecordBytes, 0, node.Disk.RecordBytes);
        var diskBytesForCaches = FractionForCaches * ((UsableFraction * maxFileBytes) - otherBytesOnDisk);

        // Take the overhead out again, at the ratio that the caches have now.
        return cachedBytes > 0 && cachedWithOverhead > 0 ? diskBytesForCaches * cachedBytes / cachedWithOverhead : diskBytesForCaches;
    }

    // Returns the common size limit, or 0 if all caches fit at their full quotas. Each small cache keeps enough space to double, and the
    // larger caches get equal parts of the rest.
    private static long DivideAmong(List<QuotaUse> caches, double bytesLeft)
    {
        if (caches.Sum(static cache => (double)cache.ShareBytes) <= bytesLeft || caches.Count == 0)
        {
            return 0;
        }

        var cachesLeft = caches.Count;

        // Go from the smallest cache to the largest, until twice a cache's size is more than an equal part of what is left.
        foreach (var bytes in caches.Select(static cache => cache.Use?.Bytes ?? 0).Order().SkipLast(1))
        {
            if (2.0 * bytes * cachesLeft > bytesLeft)
            {
                break;
            }

            bytesLeft -= 2.0 * bytes;
            cachesLeft--;
        }

        return Math.Max(MinLimitBytes, (long)(bytesLeft / cachesLeft));
    }
}
