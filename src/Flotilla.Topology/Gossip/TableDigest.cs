using System.Collections.Immutable;
using System.Numerics;

namespace Flotilla.Topology.Gossip;

/// <summary>
/// A summary of a gossip table in up to 1 KB, for anti-entropy. The table's items are hashed into up to 512 buckets, and the digest has a
/// 16-bit hash of each bucket. Two nodes compare digests, and exchange only the buckets that differ. A 16-bit hash misses a difference with
/// a probability of 1 in 65,536. Each exchange uses a new salt, so a missed difference is almost certainly found next time.
/// </summary>
/// <param name="Salt">A random number, new for each exchange.</param>
/// <param name="Bits">There are 2^<paramref name="Bits"/> buckets, 4 to 9.</param>
/// <param name="Hashes">One hash for each bucket.</param>
public sealed record TableDigest(ulong Salt, int Bits, ImmutableArray<ushort> Hashes)
{
    /// <summary>The minimum number of buckets, as a power of two.</summary>
    public const int MinBits = 4;

    /// <summary>The maximum number of buckets, as a power of two.</summary>
    public const int MaxBits = 9;

    /// <summary>The digest of a table, with one bucket for about two items.</summary>
    public static TableDigest Of(GossipTable table, ulong salt)
    {
        ArgumentNullException.ThrowIfNull(table);
        var bits = BitOperations.Log2((uint)Math.Max(table.Count, 1));
        return Of(table, salt, Math.Clamp(bits, MinBits, MaxBits));
    }

    /// <summary>The digest of a table with 2^<paramref name="bits"/> buckets, for a comparison with another digest of that
    /// size.</summary>
    public static TableDigest Of(GossipTable table, ulong salt, int bits)
    {
        ArgumentNullException.ThrowIfNull(table);
        ArgumentOutOfRangeException.ThrowIfLessThan(bits, MinBits);
        ArgumentOutOfRangeException.ThrowIfGreaterThan(bits, MaxBits);
        var hashes = new ushort[1 << bits];
        for (var bucket = 0; bucket < hashes.Length; bucket++)
        {
            hashes[bucket] = (ushort)StableHash.Mix(table.SumOf(bucket, bits) ^ salt);
        }

        return new TableDigest(salt, bits, ImmutableArray.Create(hashes));
    }

    /// <summary>The buckets that differ from the table's, in order.</summary>
    public IReadOnlyList<int> BucketsThatDifferFrom(GossipTable table)
    {
        var own = Of(table, Salt, Bits);
        return [.. Enumerable.Range(0, Hashes.Length).Where(bucket => own.Hashes[bucket] != Hashes[bucket])];
    }
}
