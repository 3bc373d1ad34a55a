using System.Buffers.Binary;

namespace Flotilla.Topology;

/// <summary>
/// Version 1 of the consistent-hash ring, which decides the shard that should own each slot. Only clusters that started with it use it; new
/// clusters start with <see cref="ArcRing"/>. It must never change, because a replica without a snapshot replays its log, starting from the
/// slots that this ring assigned at the bootstrap.
/// </summary>
/// <remarks>
/// Each slot lies at the CRC32 of its two bytes, so a shard owns some hundreds to two thousand ranges of slots. A slot belongs to
/// the first virtual node at or after its point (Karger et al., "Consistent hashing and random trees", 1997). CRC32 is linear:
/// similar names give points with a few fixed distances, and some shards would get far more than their share. So each shard
/// number up to 100 has its own number of virtual nodes. These numbers are chosen so that a shard takes at most 1.12 times its fair share
/// when it joins the shards with lower numbers.
/// </remarks>
internal static class ScatteredRing
{
    private const int DefaultVirtualNodes = 560;
    private const int BucketShift = 18;

    // All slots, sorted by their points on the ring.
    private static readonly (uint Point, ushort Slot)[] SlotPoints = MakeSlotPoints();

    // An index into SlotPoints. The ring is divided into 16384 equal buckets, and this is the number of slots before each bucket.
    private static readonly int[] SlotsBeforeBucket = MakeSlotsBeforeBucket();

    // The number of virtual nodes of shards 1 to 100.
    private static ReadOnlySpan<ushort> VirtualNodesByShard =>
    [
        560, 560, 560, 560, 560, 560, 511, 560, 560, 560, 560, 560, 560, 560, 560, 560, 560, 560, 560, 464,
        526, 394, 410, 465, 492, 530, 545, 560, 560, 467, 528, 505, 477, 507, 545, 522, 549, 560, 560, 443,
        496, 460, 499, 560, 560, 511, 472, 521, 466, 560, 560, 560, 560, 560, 560, 560, 560, 560, 560, 523,
        547, 556, 502, 560, 560, 560, 512, 560, 560, 535, 560, 513, 501, 560, 560, 544, 477, 560, 560, 560,
        560, 560, 560, 560, 560, 560, 560, 560, 560, 560, 560, 539, 376, 487, 536, 540, 546, 560, 560, 560,
    ];

    /// <summary>Assigns each slot to a shard.</summary>
    /// <param name="shards">The active shards, by number.</param>
    /// <param name="owners">Receives the owner of each slot. All are empty at the beginning.</param>
    /// <remarks>
    /// Each virtual node takes the slots before it, counterclockwise, until it meets a slot that has a nearer virtual node. That
    /// node is also nearer to all slots further on. So there is no need to sort all virtual nodes. If points are equal, the shard
    /// with the lower number wins, because it comes first here.
    /// </remarks>
    public static void Assign(ShardId[] shards, ShardId[] owners)
    {
        // For each slot, the distance to the nearest virtual node so far. Indexed like SlotPoints, and not by slot number.
        var ownerDistances = new ulong[Slot.Count];
        Array.Fill(ownerDistances, ulong.MaxValue);
        foreach (var shard in shards)
        {
            var name = ShardName.Of(shard);
            var count = shard.Value <= VirtualNodesByShard.Length ? VirtualNodesByShard[shard.Value - 1] : DefaultVirtualNodes;
            for (var i = 0; i < count; i++)
            {
                TakeNearestSlots(name.ChecksumOf(i), shard, ownerDistances, owners);
            }
        }
    }

    /// <summary>Gives a virtual node's shard the slots at or before its point, until it meets a slot with a nearer virtual node.</summary>
    private static void TakeNearestSlots(uint point, ShardId shard, ulong[] ownerDistances, ShardId[] owners)
    {
        // Find the first slot after the point. The search starts at the beginning of the point's bucket.
        var position = SlotsBeforeBucket[point >> BucketShift];
        while (position < SlotPoints.Length && SlotPoints[position].Point <= point)
        {
            position++;
        }

        // Walk counterclockwise from there, at most once around the ring.
        for (var visited = 0; visited < SlotPoints.Length; visited++)
        {
            position = position == 0 ? SlotPoints.Length - 1 : position - 1;
            var distance = point - SlotPoints[position].Point; // Modulo 2^32, because the ring is round.
            if (distance >= ownerDistances[position])
            {
                return;
            }

            ownerDistances[position] = distance;
            owners[SlotPoints[position].Slot] = shard;
        }
    }

    private static (uint Point, ushort Slot)[] MakeSlotPoints()
    {
        var points = new (uint Point, ushort Slot)[Slot.Count];
        Span<byte> bytes = stackalloc byte[2];
        for (var i = 0; i < points.Length; i++)
        {
            BinaryPrimitives.WriteUInt16BigEndian(bytes, (ushort)i);
            points[i] = (Crc32.Compute(bytes), (ushort)i);
        }

        Array.Sort(points);
        return points;
    }

    private static int[] MakeSlotsBeforeBucket()
    {
        var before = new int[1 << (32 - BucketShift)];
        var position = 0;
        for (var bucket = 0; bucket < before.Length; bucket++)
        {
            while (position < SlotPoints.Length && SlotPoints[position].Point < (uint)bucket << BucketShift)
            {
                position++;
            }

            before[bucket] = position;
        }

        return before;
    }
}
