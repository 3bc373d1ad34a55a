using System.Buffers.Binary;
using System.Security.Cryptography;

namespace Flotilla.Shards.State.ExactlyOnce;

/// <summary>
/// Finds a key's location by its name. The buckets are in 256 parts that grow and shrink separately, so no single write
/// moves all keys. Chains of keys use the links in the pages. With many keys, a key takes 4 to 8 bytes besides its link.
/// </summary>
/// <remarks>
/// The bucket of a name depends on numbers that are drawn when the process starts. Clients choose the keys, and must
/// not be able to put thousands into one bucket (hazard 64). This is the only use of randomness in the state machine,
/// and it has no effect on results: a lookup succeeds or not in any bucket, and the index is never enumerated.
/// </remarks>
internal sealed class KeyIndex(KeyPages pages)
{
    private const int Parts = 256;
    private const int SmallestPart = 16;

    private static readonly ulong Seed0 = Drawn();
    private static readonly ulong Seed1 = Drawn();

    // Empty until the first key, because a node may have many tables that are never used.
    private Buckets[] _parts = [];

    /// <summary>The location of the key with this name; below 0 if there is none.</summary>
    public int Find(UInt128 name)
    {
        var bucket = BucketOf(name);
        if (_parts.Length == 0 || _parts[Part(bucket)].First is not { } part)
        {
            return -1;
        }

        var location = part[In(part, bucket)] - 1;
        while (location >= 0 && !pages[location].Is(KeyPages.OffsetOf(location), name))
        {
            location = pages[location].Links[KeyPages.OffsetOf(location)] - 1;
        }

        return location;
    }

    /// <summary>Adds a key whose name is not there.</summary>
    public void Add(UInt128 name, int location)
    {
        if (_parts.Length == 0)
        {
            _parts = new Buckets[Parts];
        }

        var bucket = BucketOf(name);
        ref var part = ref _parts[Part(bucket)];
        part.First ??= new int[SmallestPart];
        if (part.Count == part.First.Length)
        {
            part.First = Moved(part.First, part.First.Length * 2);
        }

        Link(part.First, bucket, location);
        part.Count++;
    }

    /// <summary>Removes the key at a location, if it is the one that <see cref="Find"/> returns.</summary>
    public void Remove(UInt128 name, int location)
    {
        if (_parts.Length == 0)
        {
            return;
        }

        var bucket = BucketOf(name);
        ref var part = ref _parts[Part(bucket)];
        if (part.First is null)
        {
            return;
        }

        ref var link = ref part.First[In(part.First, bucket)];
        while (link != 0)
        {
            var at = link - 1;
            ref var next = ref pages[at].Links[KeyPages.OffsetOf(at)];
            if (at == location)
            {
                link = next;
                part.Count--;
                part.First = part.Count == 0 ? null
                    : part.First.Length > SmallestPart && part.Count < part.First.Length / 4 ? Moved(part.First, part.First.Length / 2)
                    : part.First;
                return;
            }

            link = ref next;
        }
    }

    private int[] Moved(int[] from, int length)
    {
        var to = new int[length];
        foreach (var first in from)
        {
            for (var location = first - 1; location >= 0;)
            {
                var page = pages[location];
                var offset = KeyPages.OffsetOf(location);
                var next = page.Links[offset] - 1;
                Link(to, BucketOf(page.NameOf(offset)), location);
                location = next;
            }
        }

        return to;
    }

    private void Link(int[] part, ulong bucket, int location)
    {
        ref var first = ref part[In(part, bucket)];
        pages[location].Links[KeyPages.OffsetOf(location)] = first;
        first = location + 1;
    }

    // Multiply-shift hashing with secret odd factors. The upper bits are mixed best.
    private static ulong BucketOf(UInt128 name) => ((ulong)name * Seed0) + ((ulong)(name >> 64) * Seed1);

    private static int Part(ulong bucket) => (int)(bucket >> 56);

    private static int In(int[] part, ulong bucket) => (int)((bucket >> 24) & (uint)(part.Length - 1));

    private static ulong Drawn() => BinaryPrimitives.ReadUInt64LittleEndian(RandomNumberGenerator.GetBytes(sizeof(ulong))) | 1;

    private struct Buckets
    {
        /// <summary>For each bucket, the location of the first key plus 1; 0 for none.</summary>
        public int[]? First;

        /// <summary>The number of keys.</summary>
        public int Count;
    }
}
