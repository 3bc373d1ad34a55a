using System.Buffers.Binary;
using System.Security.Cryptography;

namespace Flotilla.Shards.State.ExactlyOnce;

/// <summary>
/// The hash index of an <see cref="IdempotencyTable"/>. It maps the 128-bit hash of an idempotency key (its <em>name</em>) to the page and
/// offset at which the key is stored (its <em>location</em>).
/// <para>The index uses linear probing. It is split into 256 partitions that grow and shrink separately, so no single write rehashes all
/// keys. A bucket has 32 bits of the hash, so usually only a lookup that succeeds reads a page. A key takes 10 to 13 bytes while the index
/// grows.</para>
/// </summary>
/// <remarks>
/// The bucket of a name depends on numbers that are drawn when the process starts. Clients choose the keys, and must
/// not be able to put thousands into one bucket, which would make every lookup slow (hash flooding).
/// This is the only use of randomness in the state machine, and it has no effect on results: a lookup succeeds or not in any bucket, and
/// the index is never enumerated.
/// </remarks>
internal sealed class KeyIndex(KeyPages pages)
{
    private const int PartitionCount = 256;
    private const int MinBuckets = 8;

    // The load factors at which a partition shrinks and grows, and the load factor afterwards.
    private const double MinLoad = 0.3;
    private const double MaxLoad = 0.8;
    private const double NewLoad = 0.6;

    private static readonly ulong LowFactor = RandomOddNumber();
    private static readonly ulong HighFactor = RandomOddNumber();

    // Empty until the first key, because a node may have many tables that are never used.
    private Partition[] _partitions = [];

    /// <summary>The location of the key with this name; below 0 if there is none.</summary>
    public int Find(UInt128 name)
    {
        var hash = HashOf(name, out var partitionNumber);
        if (_partitions.Length == 0 || _partitions[partitionNumber].Buckets is not { } buckets)
        {
            return -1;
        }

        for (var at = HomeOf(hash, buckets); !buckets[at].IsFree; at = NextBucket(at, buckets))
        {
            var location = buckets[at].Location;
            if (buckets[at].Hash == hash && pages[location].Is(KeyPages.OffsetOf(location), name))
            {
                return location;
            }
        }

        return -1;
    }

    /// <summary>Adds a key whose name is not there.</summary>
    public void Add(UInt128 name, int location)
    {
        if (_partitions.Length == 0)
        {
            _partitions = new Partition[PartitionCount];
        }

        var hash = HashOf(name, out var partitionNumber);
        ref var partition = ref _partitions[partitionNumber];
        partition.Count++;
        if (partition.Buckets is null || partition.Count > partition.Buckets.Length * MaxLoad)
        {
            partition.Buckets = Resized(partition);
        }

        Insert(new Bucket(hash, location), partition.Buckets);
    }

    /// <summary>Removes the key at a location, if it is the one that <see cref="Find"/> returns.</summary>
    public void Remove(UInt128 name, int location)
    {
        var hash = HashOf(name, out var partitionNumber);
        if (_partitions.Length == 0 || _partitions[partitionNumber].Buckets is not { } buckets)
        {
            return;
        }

        var at = HomeOf(hash, buckets);
        while (!buckets[at].IsFree && buckets[at].Location != location)
        {
            at = NextBucket(at, buckets);
        }

        if (buckets[at].IsFree)
        {
            return;
        }

        FreeBucket(at, buckets);
        ref var partition = ref _partitions[partitionNumber];
        partition.Count--;
        if (partition.Count == 0)
        {
            partition.Buckets = null;
        }
        else if (buckets.Length > MinBuckets && partition.Count < buckets.Length * MinLoad)
        {
            partition.Buckets = Resized(partition);
        }
    }

    // A lookup stops at a free bucket. So each later key that the hole would separate from its home bucket is moved into the hole.
    private static void FreeBucket(int hole, Bucket[] buckets)
    {
        for (var at = NextBucket(hole, buckets); !buckets[at].IsFree; at = NextBucket(at, buckets))
        {
            var home = HomeOf(buckets[at].Hash, buckets);
            var probesThroughHole = Distance(home, at, buckets) >= Distance(hole, at, buckets);
            if (probesThroughHole)
            {
                buckets[hole] = buckets[at];
                hole = at;
            }
        }

        buckets[hole] = default;
    }

    private static Bucket[] Resized(Partition partition)
    {
        var buckets = new Bucket[Math.Max(MinBuckets, (int)(partition.Count / NewLoad))];
        foreach (var bucket in partition.Buckets ?? [])
        {
            if (!bucket.IsFree)
            {
                Insert(bucket, buckets);
            }
        }

        return buckets;
    }

    private static void Insert(Bucket bucket, Bucket[] buckets)
    {
        var at = HomeOf(bucket.Hash, buckets);
        while (!buckets[at].IsFree)
        {
            at = NextBucket(at, buckets);
        }

        buckets[at] = bucket;
    }

    // Multiply-shift hashing with secret odd factors. The upper bits are mixed best. The hash is odd, since 0 marks a free bucket.
    private static uint HashOf(UInt128 name, out int partition)
    {
        var mixed = ((ulong)name * LowFactor) + ((ulong)(name >> 64) * HighFactor);
        partition = (int)(mixed >> 56); // the top 8 bits
        return (uint)(mixed >> 24) | 1; // the next 32 bits
    }

    // The bucket at which the probing for a hash begins. The multiplication scales the hash to the number of buckets.
    private static int HomeOf(uint hash, Bucket[] buckets) => (int)((hash * (ulong)buckets.Length) >> 32);

    private static int NextBucket(int at, Bucket[] buckets) => at + 1 < buckets.Length ? at + 1 : 0;

    private static int Distance(int from, int to, Bucket[] buckets) => to >= from ? to - from : to - from + buckets.Length;

    private static ulong RandomOddNumber() => BinaryPrimitives.ReadUInt64LittleEndian(RandomNumberGenerator.GetBytes(sizeof(ulong))) | 1;

    private readonly record struct Bucket(uint Hash, int Location)
    {
        public bool IsFree => Hash == 0;
    }

    private struct Partition
    {
        /// <summary>Null without keys. At least one bucket is free.</summary>
        public Bucket[]? Buckets;

        /// <summary>The number of keys.</summary>
        public int Count;
    }
}
