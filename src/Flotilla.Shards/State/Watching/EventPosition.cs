using Flotilla.Raft;

namespace Flotilla.Shards.State.Watching;

/// <summary>
/// A reader's position in a shard's events: after all events of the entries up to <paramref name="Through"/>, and the first
/// <paramref name="Next"/> of the following entry. It is the same on every replica, since an entry causes the same events everywhere.
/// </summary>
/// <param name="Through">The last entry whose events were all read.</param>
/// <param name="Next">The number of events read of the following entry.</param>
public readonly record struct EventPosition(LogIndex Through, uint Next) : IComparable<EventPosition>
{
    /// <summary>Before the first entry.</summary>
    public static EventPosition Zero => default;

    /// <summary>After all events of a retired shard.</summary>
    public static EventPosition Over => new(new LogIndex(ulong.MaxValue - 1), 0);

    /// <summary>After all events of the entries up to this one.</summary>
    public static EventPosition After(LogIndex entry) => new(entry, 0);

    /// <summary>The later of two positions.</summary>
    public static EventPosition Max(EventPosition a, EventPosition b) => a >= b ? a : b;

    /// <inheritdoc/>
    public int CompareTo(EventPosition other)
    {
        var c = Through.CompareTo(other.Through);
        return c == 0 ? Next.CompareTo(other.Next) : c;
    }

    /// <summary>Whether one is before the other.</summary>
    public static bool operator <(EventPosition a, EventPosition b) => a.CompareTo(b) < 0;

    /// <summary>Whether one is after the other.</summary>
    public static bool operator >(EventPosition a, EventPosition b) => a.CompareTo(b) > 0;

    /// <summary>Whether one is before the other, or the same.</summary>
    public static bool operator <=(EventPosition a, EventPosition b) => a.CompareTo(b) <= 0;

    /// <summary>Whether one is after the other, or the same.</summary>
    public static bool operator >=(EventPosition a, EventPosition b) => a.CompareTo(b) >= 0;

    /// <inheritdoc/>
    public override string ToString() => Next == 0 ? $"{Through}" : $"{Through}+{Next}";
}
