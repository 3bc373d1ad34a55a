using Version = Flotilla.Data.Version;

namespace Flotilla.Registers;

/// <summary>
/// Orders the writes of one key in the leaderless modes: replicas keep the write with the higher stamp. A stamp is the version of the
/// write, plus a flag that says whether its value has expired. The flag counts only between equal versions, so an expiry never removes a
/// later write.
/// </summary>
/// <param name="Version">The version of the write; none for a key that was never written.</param>
/// <param name="Expired">A coordinator's clock has found the value expired.</param>
public readonly record struct Stamp(Version Version, bool Expired) : IComparable<Stamp>
{
    private const int BootBits = 48;
    private const int MarkShift = 32;

    /// <summary>Lower than the stamp of every write.</summary>
    public static Stamp None => default;

    /// <summary>True for <see cref="None"/>.</summary>
    public bool IsNone => Version.IsNone;

    /// <inheritdoc/>
    public int CompareTo(Stamp other)
    {
        var byVersion = Version.CompareTo(other.Version);
        return byVersion != 0 ? byVersion : Expired.CompareTo(other.Expired);
    }

    /// <summary>Ordered by age.</summary>
    public static bool operator <(Stamp a, Stamp b) => a.CompareTo(b) < 0;

    /// <summary>Ordered by age.</summary>
    public static bool operator >(Stamp a, Stamp b) => a.CompareTo(b) > 0;

    /// <summary>Ordered by age.</summary>
    public static bool operator <=(Stamp a, Stamp b) => a.CompareTo(b) <= 0;

    /// <summary>Ordered by age.</summary>
    public static bool operator >=(Stamp a, Stamp b) => a.CompareTo(b) >= 0;

    /// <inheritdoc/>
    public override string ToString() => $"{Version}{(Expired ? "!" : "")}";

    /// <summary>
    /// The last component of a version, which breaks ties between writes with the same counter. Its high 16 bits are the voter, and its low
    /// 48 bits are the boot number of the process. Voters have different numbers, processes of one voter have different boot numbers, and a
    /// process never reuses a counter. So no two writes have the same version.
    /// <para><paramref name="mark"/> (<see cref="EpochTerms.Mark"/>) separates these versions from those of a lost or copied cluster. It is
    /// added to the upper 16 bits of the boot number, modulo 2^48, so that different boot numbers stay different.</para>
    /// </summary>
    /// <exception cref="ArgumentOutOfRangeException">The boot number has more than 48 bits.</exception>
    public static ulong SubOf(Voter voter, ulong boot, ushort mark = 0)
    {
        ArgumentOutOfRangeException.ThrowIfGreaterThanOrEqual(boot, 1UL << BootBits);
        var markedBoot = (boot + ((ulong)mark << MarkShift)) & ((1UL << BootBits) - 1);
        return ((ulong)voter.Number << BootBits) | markedBoot;
    }
}
