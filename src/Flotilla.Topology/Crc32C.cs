using System.Buffers.Binary;
using System.Numerics;
using System.Runtime.InteropServices;
using System.Runtime.Intrinsics;
using System.Runtime.Intrinsics.X86;

namespace Flotilla.Topology;

/// <summary>
/// CRC32C (Castagnoli, as in RFC 3720 appendix B.4), with the CPU's instruction if there is one. Checksums can be
/// continued: <c>Compute(Compute(seed, a), b)</c> is the checksum of a followed by b.
/// </summary>
public static class Crc32C
{
    private const int Stripes = 3;
    private const int LeastStripeWords = 4;
    private const int MaxStripeWords = 64;

    // Entry n is the factor that advances a checksum over n words of zeros: x^(64n - 33) modulo the polynomial, with its bits reversed.
    private static readonly uint[] Factors = MakeFactors();

    /// <summary>The checksum of <paramref name="bytes"/>, continuing <paramref name="seed"/> (0 to begin).</summary>
    public static uint Compute(uint seed, ReadOnlySpan<byte> bytes)
    {
        var crc = ~seed;
        while (Pclmulqdq.IsSupported && bytes.Length >= Stripes * LeastStripeWords * sizeof(ulong))
        {
            var words = MemoryMarshal.Cast<byte, ulong>(bytes);
            var stripeWords = Math.Min(MaxStripeWords, words.Length / Stripes);
            crc = AddStripes(crc, words, stripeWords);
            bytes = bytes[(Stripes * stripeWords * sizeof(ulong))..];
        }

        while (bytes.Length >= sizeof(ulong))
        {
            crc = BitOperations.Crc32C(crc, BinaryPrimitives.ReadUInt64LittleEndian(bytes));
            bytes = bytes[sizeof(ulong)..];
        }

        foreach (var value in bytes)
        {
            crc = BitOperations.Crc32C(crc, value);
        }

        return ~crc;
    }

    // The CPU's instruction takes three cycles, but can start in each. So three consecutive stripes are checksummed side by side, and the
    // results are combined (Gopal et al., "Fast CRC Computation for iSCSI Polynomial Using CRC32 Instruction", 2011).
    private static uint AddStripes(uint crc, ReadOnlySpan<ulong> words, int stripeWords)
    {
        var first = words[..stripeWords];
        var second = words.Slice(stripeWords, first.Length);
        var third = words.Slice(2 * stripeWords, first.Length);
        var crcOfSecond = 0U;
        var crcOfThird = 0U;
        for (var i = 0; i < first.Length; i++)
        {
            crc = BitOperations.Crc32C(crc, first[i]);
            crcOfSecond = BitOperations.Crc32C(crcOfSecond, second[i]);
            crcOfThird = BitOperations.Crc32C(crcOfThird, third[i]);
        }

        return Advance(crc, 2 * stripeWords) ^ Advance(crcOfSecond, stripeWords) ^ crcOfThird;
    }

    private static uint Advance(uint crc, int zeroWords)
    {
        var product = Pclmulqdq.CarrylessMultiply(
            Vector128.CreateScalar((ulong)crc), Vector128.CreateScalar((ulong)Factors[zeroWords]), control: 0);
        return BitOperations.Crc32C(0, product.ToScalar());
    }

    private static uint[] MakeFactors()
    {
        var factors = new uint[(2 * MaxStripeWords) + 1];
        factors[1] = 1;
        for (var words = 2; words < factors.Length; words++)
        {
            factors[words] = BitOperations.Crc32C(factors[words - 1], 0UL);
        }

        return factors;
    }
}
