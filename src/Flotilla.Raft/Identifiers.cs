namespace Flotilla.Raft;

/// <summary>A Raft term (Raft paper, section 5.1): a logical clock that grows by one at each election. 0 before the first.</summary>
public readonly record struct Term(ulong Value) : IComparable<Term>
{
    /// <summary>The term of a replica that never heard of an election.</summary>
    public static Term Zero => default;

    /// <summary>The term after this one.</summary>
    public Term Next => new(Value + 1);

    /// <inheritdoc/>
    public int CompareTo(Term other) => Value.CompareTo(other.Value);

    /// <summary>Ordered by age.</summary>
    public static bool operator <(Term a, Term b) => a.Value < b.Value;

    /// <summary>Ordered by age.</summary>
    public static bool operator >(Term a, Term b) => a.Value > b.Value;

    /// <summary>Ordered by age.</summary>
    public static bool operator <=(Term a, Term b) => a.Value <= b.Value;

    /// <summary>Ordered by age.</summary>
    public static bool operator >=(Term a, Term b) => a.Value >= b.Value;

    /// <inheritdoc/>
    public override string ToString() => $"t{Value}";
}

/// <summary>The position of an entry in a group's log. The first entry has index 1; 0 stands for "before the log".</summary>
public readonly record struct LogIndex(ulong Value) : IComparable<LogIndex>
{
    /// <summary>The position before the first entry.</summary>
    public static LogIndex Zero => default;

    /// <summary>The index after this one.</summary>
    public LogIndex Next => new(Value + 1);

    /// <summary>The index before this one. Must not be called on <see cref="Zero"/>.</summary>
    public LogIndex Previous => new(checked(Value - 1));

    /// <inheritdoc/>
    public int CompareTo(LogIndex other) => Value.CompareTo(other.Value);

    /// <summary>The lower of the two.</summary>
    public static LogIndex Min(LogIndex a, LogIndex b) => a.Value <= b.Value ? a : b;

    /// <summary>The higher of the two.</summary>
    public static LogIndex Max(LogIndex a, LogIndex b) => a.Value >= b.Value ? a : b;

    /// <summary>The index <paramref name="count"/> further on.</summary>
    public static LogIndex operator +(LogIndex index, ulong count) => new(checked(index.Value + count));

    /// <summary>
    /// The number of entries in (<paramref name="b"/>, <paramref name="a"/>]. <paramref name="a"/> must not be below
    /// <paramref name="b"/>.
    /// </summary>
    public static ulong operator -(LogIndex a, LogIndex b) => checked(a.Value - b.Value);

    /// <summary>Ordered by position.</summary>
    public static bool operator <(LogIndex a, LogIndex b) => a.Value < b.Value;

    /// <summary>Ordered by position.</summary>
    public static bool operator >(LogIndex a, LogIndex b) => a.Value > b.Value;

    /// <summary>Ordered by position.</summary>
    public static bool operator <=(LogIndex a, LogIndex b) => a.Value <= b.Value;

    /// <summary>Ordered by position.</summary>
    public static bool operator >=(LogIndex a, LogIndex b) => a.Value >= b.Value;

    /// <inheritdoc/>
    public override string ToString() => Value.ToString();
}

/// <summary>The name of a node, as the operator gave it (<c>n1</c>, <c>A</c>). Compared byte by byte (ordinal).</summary>
public readonly record struct NodeId(string Value) : IComparable<NodeId>
{
    /// <summary>True for <c>default</c>: no node.</summary>
    public bool IsNone => Value is null;

    /// <inheritdoc/>
    public int CompareTo(NodeId other) => string.CompareOrdinal(Value, other.Value);

    /// <summary>
    /// A hash code that, unlike a string's, is equal in every process, so a simulator seed reproduces the order of hash tables.
    /// </summary>
    public override int GetHashCode()
    {
        var hash = 0;
        foreach (var letter in Value.AsSpan())
        {
            hash = unchecked((hash * 31) + letter);
        }

        return hash;
    }

    /// <inheritdoc/>
    public override string ToString() => Value ?? "-";
}

/// <summary>Identifies one Raft group of one cluster, in every message. Computed from the cluster id and the shard id.</summary>
public readonly record struct GroupId(ulong Value)
{
    /// <inheritdoc/>
    public override string ToString() => $"g{Value:x}";
}

/// <summary>
/// Distinguishes the data directories of one node id. Drawn at random when the directory is created, never 0. Votes and
/// acknowledgements of a peer count only from the incarnation that is stored for it.
/// </summary>
public readonly record struct Incarnation(ulong Value)
{
    /// <summary>True for <c>default</c>: not known.</summary>
    public bool IsNone => Value == 0;

    /// <inheritdoc/>
    public override string ToString() => $"i{Value:x}";
}

/// <summary>A point on the monotonic clock of one node, in microseconds since an arbitrary origin. Never compared between nodes.</summary>
public readonly record struct Instant(long Microseconds) : IComparable<Instant>
{
    /// <summary>A deadline that never comes.</summary>
    public static Instant Never => new(long.MaxValue);

    /// <summary>The time of an event that has never happened. It is half of the minimum, so that differences do not overflow.</summary>
    internal static Instant LongAgo => new(long.MinValue / 2);

    /// <inheritdoc/>
    public int CompareTo(Instant other) => Microseconds.CompareTo(other.Microseconds);

    /// <summary>The instant so many milliseconds later, or <see cref="Never"/> if that is beyond the range.</summary>
    public Instant PlusMs(double ms)
    {
        var later = (long)(ms * 1000);
        return later > 0 && Microseconds > long.MaxValue - later ? Never : new(Microseconds + later);
    }

    /// <summary>Milliseconds from <paramref name="earlier"/> to this one.</summary>
    public double MsSince(Instant earlier) => (Microseconds - earlier.Microseconds) / 1000.0;

    /// <summary>The earlier of the two.</summary>
    public static Instant Min(Instant a, Instant b) => a.Microseconds <= b.Microseconds ? a : b;

    /// <summary>The earliest of several times; <see cref="Never"/> for none.</summary>
    public static Instant Earliest(params ReadOnlySpan<Instant> times)
    {
        var earliest = Never;
        foreach (var time in times)
        {
            earliest = Min(earliest, time);
        }

        return earliest;
    }

    /// <summary>The later of the two.</summary>
    public static Instant Max(Instant a, Instant b) => a.Microseconds >= b.Microseconds ? a : b;

    /// <summary>Ordered by time.</summary>
    public static bool operator <(Instant a, Instant b) => a.Microseconds < b.Microseconds;

    /// <summary>Ordered by time.</summary>
    public static bool operator >(Instant a, Instant b) => a.Microseconds > b.Microseconds;

    /// <summary>Ordered by time.</summary>
    public static bool operator <=(Instant a, Instant b) => a.Microseconds <= b.Microseconds;

    /// <summary>Ordered by time.</summary>
    public static bool operator >=(Instant a, Instant b) => a.Microseconds >= b.Microseconds;
}
