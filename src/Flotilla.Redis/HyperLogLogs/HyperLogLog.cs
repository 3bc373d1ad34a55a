using System.Buffers.Binary;
using System.Numerics;

namespace Flotilla.Redis.HyperLogLogs;

/// <summary>
/// Estimates how many distinct elements were added. Hash, registers and estimate are those of Redis, so both count alike.
/// </summary>
/// <param name="registers">
/// The low bits of an element's hash select a register. The element's rank is the number of trailing zeros in the remaining bits, plus one.
/// Each register holds the highest rank that it has seen.
/// </param>
internal readonly ref struct HyperLogLog(Span<byte> registers)
{
    /// <summary>The number of registers.</summary>
    public const int Size = 1 << IndexBits;

    private const int IndexBits = 14;
    private const int HighestRank = 64 - IndexBits + 1;
    private const ulong Seed = 0xadc83b19;

    /// <summary>1 / (2 ln 2).</summary>
    private const double Alpha = 0.721347520444481703680;

    public Span<byte> Registers { get; } = registers;

    /// <summary>The index of an element's register, and the element's rank.</summary>
    public static (int Index, int Rank) PlaceOf(ReadOnlySpan<byte> element)
    {
        var hash = MurmurHash64A(element);
        var rank = Math.Min(HighestRank, BitOperations.TrailingZeroCount(hash >> IndexBits) + 1);
        return ((int)(hash % Size), rank);
    }

    /// <summary>Adds an element. False if that changes nothing.</summary>
    public bool Add(ReadOnlySpan<byte> element)
    {
        var (index, rank) = PlaceOf(element);
        ref var register = ref Registers[index];
        var rises = rank > register;
        register = Math.Max(register, (byte)rank);
        return rises;
    }

    /// <summary>
    /// Ertl, "New cardinality estimation algorithms for HyperLogLog sketches" (2017), algorithm 6. It needs only operations that
    /// IEEE 754 defines exactly, so all replicas get the same number.
    /// </summary>
    public long Estimate()
    {
        Span<int> counts = stackalloc int[64];
        foreach (var rank in Registers)
        {
            counts[rank]++;
        }

        var z = Size * Tau((double)(Size - counts[HighestRank]) / Size);
        for (var rank = HighestRank - 1; rank >= 1; rank--)
        {
            z = (z + counts[rank]) / 2;
        }

        z += Size * Sigma((double)counts[0] / Size);
        return (long)Math.Round(Alpha * Size * Size / z, MidpointRounding.AwayFromZero);
    }

    // The paper's sigma, which corrects for empty registers. Sums a series until the sum stops changing.
    private static double Sigma(double x)
    {
        if (x == 1)
        {
            return double.PositiveInfinity;
        }

        var sum = x;
        for (double weight = 1, previousSum = double.NaN; sum != previousSum; weight *= 2)
        {
            x *= x;
            previousSum = sum;
            sum += x * weight;
        }

        return sum;
    }

    // The paper's tau, which corrects for saturated registers. Sums a series until the sum stops changing.
    private static double Tau(double x)
    {
        if (x is 0 or 1)
        {
            return 0;
        }

        var sum = 1 - x;
        for (double weight = 0.5, previousSum = double.NaN; sum != previousSum; weight /= 2)
        {
            x = Math.Sqrt(x);
            previousSum = sum;
            sum -= (1 - x) * (1 - x) * weight;
        }

        return sum / 3;
    }

    private static ulong MurmurHash64A(ReadOnlySpan<byte> bytes)
    {
        const ulong Multiplier = 0xc6a4a7935bd1e995;
        var hash = Seed ^ ((ulong)bytes.Length * Multiplier);
        for (; bytes.Length >= sizeof(ulong); bytes = bytes[sizeof(ulong)..])
        {
            var word = BinaryPrimitives.ReadUInt64LittleEndian(bytes);
            hash ^= Fold(word * Multiplier) * Multiplier;
            hash *= Multiplier;
        }

        for (var i = 0; i < bytes.Length; i++)
        {
            hash ^= (ulong)bytes[i] << (8 * i);
        }

        if (!bytes.IsEmpty)
        {
            hash *= Multiplier;
        }

        return Fold(Fold(hash) * Multiplier);

        static ulong Fold(ulong bits) => bits ^ (bits >> 47);
    }
}
