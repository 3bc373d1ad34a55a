namespace Flotilla.Raft;

/// <summary>
/// A running checksum over all entries that a replica has applied, and their effects. Replicas compare it to detect that their data has
/// diverged (<c>Raft.Checksums.cs</c>). The default value means that there is no checksum.
/// </summary>
/// <param name="Index">The last entry that it covers.</param>
/// <param name="Value">The same at all replicas that applied the same entries with the same effects. Never 0.</param>
public readonly record struct Checksum(LogIndex Index, ulong Value)
{
    /// <summary>There is no checksum, as in old data that is not converted yet.</summary>
    public bool IsNone => Value == 0;
}

/// <summary>How a follower compares with its leader. Explicit and append-only: the values are on the wire.</summary>
public enum Agreement : byte
{
    /// <summary>The follower has not been compared with its leader yet.</summary>
    Unknown = 0,

    /// <summary>The checksums are equal.</summary>
    Equal = 1,

    /// <summary>The checksums differ.</summary>
    Differs = 2,

    /// <summary>The follower has committed an entry that the leader's log lacks. So it can store none of the leader's entries.</summary>
    Conflicts = 3,
}

/// <summary>The result of comparing a follower with its leader. The default is <see cref="Agreement.Unknown"/>.</summary>
/// <param name="Index">The last entry that was compared.</param>
/// <param name="Agreement">The result.</param>
public readonly record struct Comparison(LogIndex Index, Agreement Agreement)
{
    /// <summary>The follower and its leader hold different data.</summary>
    public bool Differs => Agreement is Agreement.Differs or Agreement.Conflicts;
}

/// <summary>Members of one group that hold different data. It does not say which side is right.</summary>
/// <param name="One">The side with the lowest id, ordered.</param>
/// <param name="Other">The members that differ from it, ordered. They may differ from each other too.</param>
public sealed record Divergence(IReadOnlyList<NodeId> One, IReadOnlyList<NodeId> Other);
