using Flotilla.Topology;

namespace Flotilla.Registers.Overlays;

/// <summary>
/// Digests of the items in a range of keys (a <i>stretch</i>). When a leaderless mode ends, the leader collects the writes of the other
/// replicas. It sends them these digests of its own writes, so that they need to return only what differs.
/// <para>A hash assigns each key to one of 64 groups. A group's digest is the sum, modulo 2^128, of a hash of each key with its stamp
/// (version). If one key differs, its whole group is transferred, which is about 1/64 of the range.</para>
/// </summary>
/// <remarks>
/// A merge relies on equal sums meaning equal groups. Different groups have equal sums with a probability of 2^-128 (as in moves
/// between shards, <c>ItemDigest</c>). Damage that the checksums of disk and network miss is far more likely. Equal stamps of a
/// key mean equal items.
/// </remarks>
public sealed class StretchDigests
{
    /// <summary>The number of groups.</summary>
    public const int Groups = 64;

    private readonly UInt128[] _sums;

    /// <summary>Digests of a range without items yet.</summary>
    /// <param name="through">The last key of the range; empty if it has no end.</param>
    public StretchDigests(ReadOnlyMemory<byte> through)
        : this(through, new UInt128[Groups])
    {
    }

    /// <summary>Digests from another replica.</summary>
    /// <param name="through">The last key of the range; empty if it has no end.</param>
    /// <param name="sums">One sum for each group. This object owns the array from now on.</param>
    public StretchDigests(ReadOnlyMemory<byte> through, UInt128[] sums)
    {
        ArgumentNullException.ThrowIfNull(sums);
        Invariant.Require(sums.Length == Groups, "a stretch has one sum for each group");
        Through = through;
        _sums = sums;
    }

    /// <summary>The last key of the range; empty if it has no end.</summary>
    public ReadOnlyMemory<byte> Through { get; }

    /// <summary>The sum of each group.</summary>
    public ReadOnlySpan<UInt128> Sums => _sums;

    /// <summary>Whether a key is after the end of the range.</summary>
    public bool EndsBefore(ReadOnlySpan<byte> key) => !Through.IsEmpty && key.SequenceCompareTo(Through.Span) > 0;

    /// <summary>Adds a key of the range. Each key may be added once.</summary>
    public void Add(ReadOnlySpan<byte> key, Stamp stamp)
    {
        // Two 64-bit hashes with different seeds form one 128-bit hash. The first one, of the key alone, also selects the group.
        var (first, second) = (new StableHash(1), new StableHash(2));
        first.Add(key);
        second.Add(key);
        var group = first.Value % Groups;
        Add(ref first, stamp);
        Add(ref second, stamp);
        _sums[group] += new UInt128(first.Value, second.Value);
    }

    /// <summary>The groups that differ from those of <paramref name="other"/>, one bit each.</summary>
    public ulong DifferFrom(StretchDigests other)
    {
        ArgumentNullException.ThrowIfNull(other);
        var groups = 0UL;
        for (var i = 0; i < Groups; i++)
        {
            if (_sums[i] != other._sums[i])
            {
                groups |= 1UL << i;
            }
        }

        return groups;
    }

    /// <summary>Whether a key belongs to one of the groups in a bit mask from <see cref="DifferFrom"/>.</summary>
    public static bool IsIn(ulong groups, ReadOnlySpan<byte> key)
    {
        var hash = new StableHash(1);
        hash.Add(key);
        var group = (int)(hash.Value % Groups);
        return (groups & (1UL << group)) != 0;
    }

    private static void Add(ref StableHash hash, Stamp stamp)
    {
        hash.Add(((ulong)stamp.Version.SlotEpoch << 32) | stamp.Version.ModeEpoch);
        hash.Add(stamp.Version.Counter);
        hash.Add(stamp.Version.Sub);
        hash.Add(stamp.Expired ? 1UL : 0);
    }
}
