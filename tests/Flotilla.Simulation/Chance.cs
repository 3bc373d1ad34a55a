using Flotilla.Primitives;

namespace Flotilla.Simulation;

/// <summary>A random number generator. All generators of a simulation are forked from one seed.</summary>
public sealed class Chance(ulong seed)
{
    private SplitMix64 _random = new(seed);

    /// <summary>64 random bits.</summary>
    public ulong Next() => _random.Next();

    /// <summary>A number in [0, <paramref name="bound"/>).</summary>
    public int Below(int bound) => (int)_random.Below(bound);

    /// <summary>A number in [<paramref name="low"/>, <paramref name="high"/>).</summary>
    public long Between(long low, long high) => low + _random.Below(high - low);

    /// <summary>True with this probability.</summary>
    public bool Hit(double probability) => _random.Chance(probability);

    /// <summary>An exponentially distributed number with this mean, at least 1.</summary>
    public long Exponential(double mean)
    {
        var uniform = ((_random.Next() >> 11) + 1) * (1.0 / ((1UL << 53) + 1));
        return Math.Max(1, (long)(-Math.Log(uniform) * mean));
    }

    /// <summary>A random element of a list.</summary>
    public T Pick<T>(IReadOnlyList<T> list) => list[Below(list.Count)];

    /// <summary>A new generator. Parts of the simulation with their own generators do not affect each other's numbers.</summary>
    public Chance Fork() => new(Next());
}
