using Flotilla.Raft;

namespace Flotilla.Shards.State.Moves;

/// <summary>
/// Uniquely identifies a move of slots between two shards: by the Raft group that gives the slots away, and the index in its log at which
/// the move began. Ordered by group, then by age.
/// </summary>
/// <param name="Source">The group that owns the slots when the move begins.</param>
/// <param name="Begin">The index of the move's Begin entry.</param>
public readonly record struct MoveId(GroupId Source, LogIndex Begin) : IComparable<MoveId>
{
    /// <inheritdoc/>
    public int CompareTo(MoveId other)
    {
        var c = Source.Value.CompareTo(other.Source.Value);
        return c != 0 ? c : Begin.CompareTo(other.Begin);
    }

    /// <inheritdoc/>
    public override string ToString() => $"{Source}/{Begin}";
}

/// <summary>
/// An attempt of a source's leader to complete a move. The term distinguishes the attempts of two leaders, the number
/// those of one. The target only takes data of the newest attempt that it knows.
/// </summary>
/// <param name="Term">The term of the source's leader.</param>
/// <param name="Number">Counted by this leader, from 1.</param>
public readonly record struct MoveAttempt(Term Term, uint Number) : IComparable<MoveAttempt>
{
    /// <inheritdoc/>
    public int CompareTo(MoveAttempt other)
    {
        var c = Term.CompareTo(other.Term);
        return c != 0 ? c : Number.CompareTo(other.Number);
    }

    /// <summary>Ordered by age.</summary>
    public static bool operator <(MoveAttempt a, MoveAttempt b) => a.CompareTo(b) < 0;

    /// <summary>Ordered by age.</summary>
    public static bool operator >(MoveAttempt a, MoveAttempt b) => a.CompareTo(b) > 0;

    /// <summary>Ordered by age.</summary>
    public static bool operator <=(MoveAttempt a, MoveAttempt b) => a.CompareTo(b) <= 0;

    /// <summary>Ordered by age.</summary>
    public static bool operator >=(MoveAttempt a, MoveAttempt b) => a.CompareTo(b) >= 0;

    /// <inheritdoc/>
    public override string ToString() => $"{Term}#{Number}";
}
