namespace Flotilla.Registers;

/// <summary>
/// Identifies a register epoch: a period in which a shard runs in a leaderless mode (quorum or async). In the shard's Raft log, an epoch
/// lasts from an Open entry to the last Merge entry. The value is the log index of the Open entry, or of the last Reopen entry. So a later
/// epoch has a higher value.
/// </summary>
public readonly record struct RegisterEpoch(ulong Value) : IComparable<RegisterEpoch>
{
    /// <summary>No epoch; before the first.</summary>
    public static RegisterEpoch None => default;

    /// <inheritdoc/>
    public int CompareTo(RegisterEpoch other) => Value.CompareTo(other.Value);

    /// <summary>The later of the two.</summary>
    public static RegisterEpoch Max(RegisterEpoch a, RegisterEpoch b) => a.Value >= b.Value ? a : b;

    /// <summary>Ordered by age.</summary>
    public static bool operator <(RegisterEpoch a, RegisterEpoch b) => a.Value < b.Value;

    /// <summary>Ordered by age.</summary>
    public static bool operator >(RegisterEpoch a, RegisterEpoch b) => a.Value > b.Value;

    /// <summary>Ordered by age.</summary>
    public static bool operator <=(RegisterEpoch a, RegisterEpoch b) => a.Value <= b.Value;

    /// <summary>Ordered by age.</summary>
    public static bool operator >=(RegisterEpoch a, RegisterEpoch b) => a.Value >= b.Value;

    /// <inheritdoc/>
    public override string ToString() => $"e{Value}";
}

/// <summary>
/// A voter of an epoch: its position, from 0 on, among the voters at the epoch's Open, ordered by name. It is the same at every
/// replica and does not change during the epoch, because members change only between epochs.
/// </summary>
public readonly record struct Voter(ushort Number) : IComparable<Voter>
{
    /// <inheritdoc/>
    public int CompareTo(Voter other) => Number.CompareTo(other.Number);

    /// <inheritdoc/>
    public override string ToString() => $"v{Number}";
}

/// <summary>
/// Identifies a request between replicas, so that a reply matches only its own request. The boot number separates the requests of
/// a process from those of the previous one, which used the same numbers.
/// </summary>
/// <param name="Boot">The boot number of the process that asks.</param>
/// <param name="Number">1, 2, 3 … in that process.</param>
public readonly record struct QuestionId(ulong Boot, ulong Number)
{
    /// <inheritdoc/>
    public override string ToString() => $"q{Boot}.{Number}";
}

/// <summary>A client's call. The host chooses the numbers, which are unique among open calls.</summary>
public readonly record struct CallId(ulong Value)
{
    /// <inheritdoc/>
    public override string ToString() => $"c{Value}";
}

/// <summary>
/// The sequence number of a write to the disk (a <i>persist</i>). A replica counts them from 1 at each start, so that a reply can wait
/// until a certain write is durable. 0 means that there is nothing to wait for.
/// </summary>
public readonly record struct PersistNumber(ulong Value) : IComparable<PersistNumber>
{
    /// <inheritdoc/>
    public int CompareTo(PersistNumber other) => Value.CompareTo(other.Value);

    /// <inheritdoc/>
    public override string ToString() => $"#{Value}";
}

/// <summary>Both clocks of a node at one step.</summary>
/// <param name="NowUs">The monotonic clock, for retries and deadlines: microseconds since an arbitrary origin.</param>
/// <param name="WallMs">The wall clock, for hybrid clocks and expiry: milliseconds since the Unix epoch.</param>
public readonly record struct Clocks(long NowUs, long WallMs)
{
    /// <summary>A time that never comes.</summary>
    public const long Never = long.MaxValue;
}

/// <summary>How the writes of an epoch are acknowledged.</summary>
public enum RegisterKind
{
    /// <summary>A write is on the disks of a majority; linearizable.</summary>
    Quorum = 0,

    /// <summary>A write is on the disk of one replica, which sends it to the others later.</summary>
    Async = 1,
}
