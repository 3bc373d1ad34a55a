namespace Flotilla.Topology;

/// <summary>
/// Version 2 of the consistent-hash ring, which decides the shard that should own each slot. The slots lie in order around the ring, and
/// each shard has virtual nodes at hashed points. So a shard owns a few ranges of slots, about one for each of its virtual nodes. A shard's
/// <i>fair share</i> is the number of slots divided by the number of shards.
/// </summary>
/// <remarks>
/// <para>Each virtual node takes the nearest slots on both sides, one after the other, until its
/// shard has 1.1 times its fair share. Remaining slots go to the next virtual node whose shard is below that limit. This is
/// consistent hashing with bounded loads (Mirrokni, Thorup, Zadimoghaddam, 2017), but there a node extends to one side only.</para>
/// <para>With two sides, two neighbouring virtual nodes share the slots between them. So shares differ less, fewer shards reach
/// their limit, and fewer slots move between shards that stay. When a cluster grows to 100 shards, a new shard moves at most 1.20
/// times its share; with one side and as many ranges it would be 1.34 times.</para>
/// <para>A mixing function follows CRC32, because CRC32 is linear: points of similar names would keep fixed distances.</para>
/// </remarks>
internal static class ArcRing
{
    private const int SlotShift = 18; // The ring has 2^32 points and 2^14 slots, so this shift turns a point into its slot.

    /// <summary>Assigns each slot to a shard.</summary>
    /// <param name="shards">The active shards, by number.</param>
    /// <param name="owners">Receives the owner of each slot. All are empty at the beginning.</param>
    public static void Assign(ShardId[] shards, ShardId[] owners)
    {
        if (shards.Length == 0)
        {
            return;
        }

        // Each virtual node has two arms, one in each direction. In each step, every arm tries to take its next slot. The arms are sorted
        // by the distance to their first slot, so each slot goes to the nearest virtual node whose shard still has capacity.
        var arms = ArmsOf(shards);
        var capacityLeft = new int[shards.Length];
        Array.Fill(capacityLeft, CapacityOf(shards.Length));
        var activeArms = arms.Length;
        var unassigned = Slot.Count;
        for (var step = 0; unassigned > 0; step++)
        {
            // The arms of full shards are dropped, and the others move to the front of the array.
            var kept = 0;
            for (var i = 0; i < activeArms; i++)
            {
                var arm = arms[i];
                if (capacityLeft[arm.Shard] == 0)
                {
                    continue;
                }

                var slot = (arm.Slot + (arm.Direction * step)) & (Slot.Count - 1); // The mask wraps around the ring.
                ref var owner = ref owners[slot];
                if (owner == default)
                {
                    owner = shards[arm.Shard];
                    capacityLeft[arm.Shard]--;
                    unassigned--;
                }

                arms[kept++] = arm;
            }

            activeArms = kept;
        }
    }

    /// <summary>The slots at which a shard's virtual nodes are, in order.</summary>
    public static IReadOnlyList<int> SlotsOf(ShardId shard)
    {
        var name = ShardName.Of(shard);
        return [.. Enumerable.Range(0, Ring.VirtualNodes).Select(i => (int)(Mix(name.ChecksumOf(i)) >> SlotShift)).Order()];
    }

    /// <summary>
    /// The maximum number of slots of a shard: 1.1 times its fair share. It is never below the fair share, so that all slots
    /// find an owner.
    /// </summary>
    private static int CapacityOf(int shardCount)
    {
        var fairShareRoundedUp = (Slot.Count + shardCount - 1) / shardCount;
        var fairShareWithMargin = Slot.Count * 11 / (shardCount * 10);
        return Math.Max(fairShareRoundedUp, fairShareWithMargin);
    }

    /// <summary>Both arms of all virtual nodes, sorted by the distance from the node's point to the arm's first slot.</summary>
    private static Arm[] ArmsOf(ShardId[] shards)
    {
        var arms = new Arm[shards.Length * Ring.VirtualNodes * 2];
        var sortKeys = new ulong[arms.Length];
        var armCount = 0;
        for (var shard = 0; shard < shards.Length; shard++)
        {
            var name = ShardName.Of(shards[shard]);
            for (var i = 0; i < Ring.VirtualNodes; i++)
            {
                var point = Mix(name.ChecksumOf(i));

                // The virtual node lies between two slots: the one at or before its point, and the next one. Each starts one arm.
                var slotBefore = point >> SlotShift;
                var distance = point - (slotBefore << SlotShift);
                Add(new Arm(shard, (int)slotBefore, -1), distance);
                Add(new Arm(shard, (int)slotBefore + 1, 1), (1u << SlotShift) - distance);
            }
        }

        Array.Sort(sortKeys, arms);
        return arms;

        // The sort key is the distance, followed by the order of adding. So at equal distances, the lower shard number comes first.
        void Add(Arm arm, uint distance)
        {
            sortKeys[armCount] = ((ulong)distance << 32) | (uint)armCount;
            arms[armCount++] = arm;
        }
    }

    /// <summary>The 32-bit finalizer of MurmurHash3, a bijection that mixes all bits.</summary>
    private static uint Mix(uint hash)
    {
        hash = (hash ^ (hash >> 16)) * 0x85EBCA6B;
        hash = (hash ^ (hash >> 13)) * 0xC2B2AE35;
        return hash ^ (hash >> 16);
    }

    /// <summary>One side of a virtual node.</summary>
    /// <param name="Shard">The index of its shard.</param>
    /// <param name="Slot">The nearest slot on that side.</param>
    /// <param name="Direction">The direction: 1 clockwise, -1 counterclockwise.</param>
    private readonly record struct Arm(int Shard, int Slot, int Direction);
}
