using System.Buffers.Binary;
using System.Security.Cryptography;

namespace Flotilla.Shards.State.ExactlyOnce;

/// <summary>
/// Finds a key's location by its name: a hash table with linear probing, in 256 parts that grow and shrink separately, so no single write
/// moves all keys. A bucket has 32 bits of the hash, so only a lookup that succeeds reads a page. A key takes 10 to 13 bytes while the
/// table grows.
/// </summary>
/// <remarks>
/// The bucket of a name depends on numbers that are drawn when the process starts. Clients choose the keys, and must
/// not be able to put thousands into one bucket (hazard 64). This is the only use of randomness in the state machine,
/// and it has no effect on results: a lookup succeeds or not in any bucket, and the index is never enumerated.
/// </remarks>
internal sealed class KeyIndex(KeyPages pages)
{
    private const int Parts = 256;
    private const int SmallestPart = 8;

    // The shares of used buckets at which a part shrinks and grows, and the share afterwards.
    private const double MinLoad = 0.3;
    private const double MaxLoad = 0.8;
    private const double NewLoad = 0.6;

    private static readonly ulong Seed0 = Drawn();
    private static readonly ulong Seed1 = Drawn();

    // Empty until the first key, because a node may have many tables that are never used.
    private Part[] _parts = [];

    /// <summary>The location of the key with this name; below 0 if there is none.</summary>
    public int Find(UInt128 name)
    {
        var hash = HashOf(name, out var number);
        if (_parts.Length == 0 || _parts[number].Buckets is not { } buckets)
        {
            return -1;
        }

        for (var at = HomeOf(hash, buckets); !buckets[at].IsFree; at = After(at, buckets))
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
        if (_parts.Length == 0)
        {
            _parts = new Part[Parts];
        }

        var hash = HashOf(name, out var number);
        ref var part = ref _parts[number];
        part.Count++;
        if (part.Buckets is null || part.Count > part.Buckets.Length * MaxLoad)
        {
            part.Buckets = Resized(part);
        }

        Insert(new Bucket(hash, location), part.Buckets);
    }

    /// <summary>Removes the key at a location, if it is the one that <see cref="Find"/> returns.</summary>
    public void Remove(UInt128 name, int location)
    {
        var hash = HashOf(name, out var number);
        if (_parts.Length == 0 || _parts[number].Buckets is not { } buckets)
        {
            return;
        }

        var at = HomeOf(hash, buckets);
        while (!buckets[at].IsFree && buckets[at].Location != location)
        {
            at = After(at, buckets);
        }

        if (buckets[at].IsFree)
        {
            return;
        }

        Free(at, buckets);
        ref var part = ref _parts[number];
        if (--part.Count == 0)
        {
            part.Buckets = null;
        }
        else if (buckets.Length > SmallestPart && part.Count < buckets.Length * MinLoad)
        {
            part.Buckets = Resized(part);
        }
    }

    // A lookup stops at a free bucket. So each later key that the hole would separate from its home bucket is moved into the hole.
    private static void Free(int hole, Bucket[] buckets)
    {
        for (var at = After(hole, buckets); !buckets[at].IsFree; at = After(at, buckets))
        {
            if (Distance(HomeOf(buckets[at].Hash, buckets), at, buckets) >= Distance(hole, at, buckets))
            {
                buckets[hole] = buckets[at];
                hole = at;
            }
        }

        buckets[hole] = default;
    }

    private static Bucket[] Resized(Part part)
    {
        var buckets = new Bucket[Math.Max(SmallestPart, (int)(part.Count / NewLoad))];
        foreach (var bucket in part.Buckets ?? [])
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
            at = After(at, buckets);
        }

        buckets[at] = bucket;
    }

    // Multiply-shift hashing with secret odd factors. The upper bits are mixed best. The hash is odd, since 0 marks a free bucket.
    private static uint HashOf(UInt128 name, out int part)
    {
        var mixed = ((ulong)name * Seed0) + ((ulong)(name >> 64) * Seed1);
        part = (int)(mixed >> 56);
        return (uint)(mixed >> 24) | 1;
    }

    private static int HomeOf(uint hash, Bucket[] buckets) => (int)((hash * (ulong)buckets.Length) >> 32);

    private static int After(int at, Bucket[] buckets) => at + 1 < buckets.Length ? at + 1 : 0;

    private static int Distance(int from, int to, Bucket[] buckets) => to >= from ? to - from : to - from + buckets.Length;

    private static ulong Drawn() => BinaryPrimitives.ReadUInt64LittleEndian(RandomNumberGenerator.GetBytes(sizeof(ulong))) | 1;

    private readonly record struct Bucket(uint Hash, int Location)
    {
        public bool IsFree => Hash == 0;
    }

    private struct Part
    {
        /// <summary>Null without keys. At least one bucket is free.</summary>
        public Bucket[]? Buckets;

        /// <summary>The number of keys.</summary>
        public int Count;
    }
}
