namespace Flotilla.Topology;

/// <summary>
/// Version 2 of the ring. The slots lie in order around it. So a shard owns a few ranges of slots, about one for each of its
/// virtual nodes.
/// </summary>
/// <remarks>
/// <para>Each virtual node takes the nearest slots on both sides, one after the other, until its
/// shard has 1.1 times its fair share. Remaining slots go to the next virtual node whose shard is below that limit. This is
/// consistent hashing with bounded loads (Mirrokni, Thorup, Zadimoghaddam, 2017), except for the second side.</para>
/// <para>With two sides, two neighbouring virtual nodes share the slots between them. So shares differ less, fewer shards reach
/// their limit, and fewer slots move between shards that stay. When a cluster grows to 100 shards, a new shard moves at most 1.20
/// times its share; with one side and as many ranges it would be 1.34 times.</para>
/// <para>A mixing function follows CRC32, because CRC32 is linear: points of similar names would keep fixed distances.</para>
/// </remarks>
internal static class ArcRing
{
    private const int SlotShift = 18; // 2^32 points, 2^14 slots.

    /// <summary>Assigns each slot to a shard.</summary>
    /// <param name="shards">The active shards, by number.</param>
    /// <param name="owners">Receives the owner of each slot. All are empty at the beginning.</param>
    public static void Assign(ShardId[] shards, ShardId[] owners)
    {
        if (shards.Length == 0)
        {
            return;
        }

        // Each virtual node advances by one slot per step, and the one that is nearest to its next slot comes first. So slots are
        // assigned in the order of their distances.
        var arms = ArmsOf(shards);
        var space = new int[shards.Length];
        Array.Fill(space, CapacityOf(shards.Length));
        var going = arms.Length;
        for (int step = 0, left = Slot.Count; left > 0; step++)
        {
            var kept = 0;
            for (var i = 0; i < going; i++)
            {
                var arm = arms[i];
                if (space[arm.Shard] == 0)
                {
                    continue;
                }

                ref var owner = ref owners[(arm.Slot + (arm.Way * step)) & (Slot.Count - 1)];
                if (owner == default)
                {
                    owner = shards[arm.Shard];
                    space[arm.Shard]--;
                    left--;
                }

                arms[kept++] = arm;
            }

            going = kept;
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
    private static int CapacityOf(int shards) => Math.Max((Slot.Count + shards - 1) / shards, Slot.Count * 11 / (shards * 10));

    private static Arm[] ArmsOf(ShardId[] shards)
    {
        var arms = new Arm[shards.Length * Ring.VirtualNodes * 2];
        var order = new ulong[arms.Length];
        var at = 0;
        for (var shard = 0; shard < shards.Length; shard++)
        {
            var name = ShardName.Of(shards[shard]);
            for (var i = 0; i < Ring.VirtualNodes; i++)
            {
                var point = Mix(name.ChecksumOf(i));
                var before = point >> SlotShift;
                var distance = point - (before << SlotShift);
                Add(new Arm(shard, (int)before, -1), distance);
                Add(new Arm(shard, (int)before + 1, 1), (1u << SlotShift) - distance);
            }
        }

        Array.Sort(order, arms);
        return arms;

        // If distances are equal, the shard with the lower number comes first.
        void Add(Arm arm, uint distance)
        {
            order[at] = ((ulong)distance << 32) | (uint)at;
            arms[at++] = arm;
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
    /// <param name="Way">The direction: 1 clockwise, -1 counterclockwise.</param>
    private readonly record struct Arm(int Shard, int Slot, int Way);
}
