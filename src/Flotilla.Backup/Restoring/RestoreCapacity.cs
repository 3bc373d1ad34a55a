using Flotilla.Contracts.Http;
using Flotilla.Topology;

namespace Flotilla.Backup.Restoring;

/// <summary>Compares the minimum space that a restore needs on each node with the maximum that the node's disk can hold.</summary>
/// <param name="shards">The shards of the cluster.</param>
internal sealed class RestoreCapacity(IReadOnlyList<ShardDocument> shards)
{
    private readonly long[] _bytesBySlot = new long[Slot.Count];
    private readonly SortedDictionary<string, StorageDocument> _disks = new(StringComparer.Ordinal);

    /// <summary>
    /// Whether some shard lacks a majority of nodes with enough free space. Always false while slots move, because their final nodes are
    /// not known.
    /// </summary>
    public bool IsTooSmall => shards.All(static shard => shard.Moves is null or []) && shards.Any(LacksMajority);

    /// <summary>A warning for each node whose disk is too small for its share of the records.</summary>
    public IEnumerable<string> Shortages => _disks.Keys.Where(LacksSpace).Select(node =>
        $"{node} needs at least {NeededAt(node):N0} bytes for its records, but its disk can only hold {_disks[node].Room:N0}");

    /// <summary>Whether a record lives for at least another hour, so that it will probably still need space after the restore.</summary>
    public static bool OutlastsRestore(long expiresAtMs, long nowMs) =>
        expiresAtMs == 0 || expiresAtMs > nowMs + TimeSpan.MillisecondsPerHour;

    /// <summary>Records what a node reports about its disk. Nodes without a report are assumed to have enough space.</summary>
    public void AddDisk(string node, StorageDocument disk) => _disks[node] = disk;

    /// <summary>Adds the size of values in a slot. Keys are not counted, because a node stores their common prefixes only once.</summary>
    public void Add(Slot slot, long bytes) => _bytesBySlot[slot.Value] += bytes;

    /// <summary>Forgets all values that were added, so that they can be counted again.</summary>
    public void Clear() => Array.Clear(_bytesBySlot);

    /// <summary>The size of all values that are restored.</summary>
    public long Bytes => _bytesBySlot.Sum();

    /// <summary>
    /// The size of the backup's files. The nodes do not compress their records better, so the values need at least that much space, or
    /// else their own size.
    /// </summary>
    public long CompressedBytes { get; set; } = long.MaxValue;

    private bool LacksMajority(ShardDocument shard)
    {
        if (BytesOf(shard) <= 0)
        {
            return false;
        }

        var votersWithoutSpace = shard.Voters.Count(LacksSpace);
        return votersWithoutSpace > 0 && 2 * votersWithoutSpace >= shard.Voters.Count;
    }

    // The node's existing data counts as free space, because all of it may be overwritten or already deleted.
    private bool LacksSpace(string node) => _disks.TryGetValue(node, out var disk) && NeededAt(node) - disk.OnDisk > disk.Room;

    private long NeededAt(string node)
    {
        var uncompressed = shards.Where(shard => shard.Voters.Contains(node, StringComparer.Ordinal)).Sum(BytesOf);
        return CompressedBytes < Bytes ? (long)((double)uncompressed * CompressedBytes / Bytes) : uncompressed;
    }

    // A range is its first and its last slot.
    private long BytesOf(ShardDocument shard) => shard.Ranges.Sum(range => _bytesBySlot[range[0]..(range[1] + 1)].Sum());
}
