namespace Flotilla.Primitives;

/// <summary>
/// A small seeded random generator (Steele, Lea and Flood, "Fast splittable pseudorandom number generators", 2014). The server
/// draws the seed, and the simulator chooses it, so runs can be replayed.
/// </summary>
public struct SplitMix64(ulong seed)
{
    private ulong _state = seed;

    /// <summary>The next 64 random bits.</summary>
    public ulong Next()
    {
        _state += 0x9E3779B97F4A7C15UL;
        var z = _state;
        z = (z ^ (z >> 30)) * 0xBF58476D1CE4E5B9UL;
        z = (z ^ (z >> 27)) * 0x94D049BB133111EBUL;
        return z ^ (z >> 31);
    }

    /// <summary>A number in [0, <paramref name="bound"/>). <paramref name="bound"/> must be positive.</summary>
    public long Below(long bound)
    {
        // Next() / 2^64 is a fraction below 1, so the upper half of the product is that fraction of the bound.
        var product = (UInt128)Next() * (ulong)bound;
        return (long)(product >> 64);
    }

    /// <summary>True with probability <paramref name="probability"/> (0 to 1).</summary>
    public bool Chance(double probability)
    {
        // The top 53 bits, as many as a double holds exactly, become a fraction in [0, 1).
        var fraction = (Next() >> 11) * (1.0 / (1UL << 53));
        return fraction < probability;
    }
}
