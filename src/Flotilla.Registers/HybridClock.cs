namespace Flotilla.Registers;

/// <summary>
/// Issues the counters of versions. In mode async it is a hybrid logical clock. In mode quorum the wall clock is always 0, so it
/// is a plain counter. Each counter is above all counters that this process has issued or seen, and otherwise as close to the
/// wall clock as possible. Source: Kulkarni, Demirbas, Madappa, Avva and Leone, "Logical Physical Clocks and Consistent Snapshots
/// in Globally Distributed Databases", 2014.
/// </summary>
/// <remarks>
/// The paper's pair (l, c) is one number here: 48 bits of milliseconds, and below them a 16-bit counter. Adding 1 carries over
/// into the milliseconds. So after more than 65,536 writes in one millisecond the counter runs ahead of the clock instead of
/// repeating. If a wall clock is set back, or a peer's clock is far ahead, counters differ more from the real time, but stay
/// unique and ordered.
/// </remarks>
public struct HybridClock
{
    /// <summary>
    /// The exclusive limit of counters, 2^63. No clock issues a higher one, because the wall clock gets there in 4 million years.
    /// Higher counters in messages and retries are rejected, because no later write could be above the highest value.
    /// </summary>
    public const ulong End = 1UL << 63;

    private const int LogicalBits = 16;

    /// <summary>The highest counter issued or seen.</summary>
    public ulong Last { get; private set; }

    /// <summary>A counter for a write that is issued now.</summary>
    /// <param name="wallMs">The wall clock; a negative value counts as 0.</param>
    /// <exception cref="OverflowException">The highest possible counter was seen.</exception>
    public ulong Issue(long wallMs)
    {
        var fromWallClock = (ulong)Math.Clamp(wallMs, 0, long.MaxValue >> LogicalBits) << LogicalBits;
        Last = Math.Max(checked(Last + 1), fromWallClock);
        return Last;
    }

    /// <summary>A counter was received. Later ones are above it.</summary>
    public void Saw(ulong counter) => Last = Math.Max(Last, counter);
}
