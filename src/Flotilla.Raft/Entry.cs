namespace Flotilla.Raft;

/// <summary>What a log entry is for. Explicit and append-only: the values are on disk and on the wire.</summary>
public enum EntryKind : byte
{
    /// <summary>The entry that a leader appends at the start of its term (Raft paper, section 8).</summary>
    NoOp = 0,

    /// <summary>A batch of commands for the state machine; Raft never looks inside.</summary>
    Command = 1,

    /// <summary>A configuration (joint consensus), encoded by <see cref="Membership.ConfigurationCodec"/>.</summary>
    Configuration = 2,
}

/// <summary>One entry of a group's log. <paramref name="Payload"/> must never change once the entry is made.</summary>
public readonly record struct Entry(LogIndex Index, Term Term, EntryKind Kind, ReadOnlyMemory<byte> Payload)
{
    /// <summary>The size in bytes that counts towards memory and message limits: the payload and a fixed overhead.</summary>
    public int Cost => Payload.Length + 48;

    /// <inheritdoc/>
    public override string ToString() => $"{Index}/{Term}{(Kind == EntryKind.NoOp ? " no-op" : "")}";
}

/// <summary>
/// The term and the vote of a replica, which must be durable (Raft paper, figure 2). <paramref name="Commit"/> is only a hint
/// that speeds up a restart. It may lag, but never exceeds the real commit index.
/// </summary>
public readonly record struct HardState(Term Term, NodeId VotedFor, LogIndex Commit)
{
    /// <inheritdoc/>
    public override string ToString() => $"{Term} vote={VotedFor} commit={Commit}";
}

/// <summary>
/// Which data directory a replica accepts for one peer. An <i>incarnation</i> is the random id of a node's data directory, so a wiped node
/// has a new one.
/// </summary>
/// <param name="Peer">The peer.</param>
/// <param name="Incarnation">The only data directory whose votes and acknowledgements count for it.</param>
/// <param name="ReportedEmpty">This replica answered "I am empty" to that incarnation, and must always repeat this answer.</param>
public readonly record struct KnownPeer(NodeId Peer, Incarnation Incarnation, bool ReportedEmpty);

/// <summary>
/// The durable state with which replicas keep a wiped node from voting twice (<c>Identity/Admission.cs</c>). It is small, and written as a
/// whole.
/// </summary>
/// <param name="Admitted">This replica may vote and acknowledge.</param>
/// <param name="Known">The stored incarnations of the other replicas, ordered by peer.</param>
public sealed record IdentityState(bool Admitted, IReadOnlyList<KnownPeer> Known)
{
    /// <summary>The state of an empty data directory.</summary>
    public static IdentityState Empty { get; } = new(false, []);
}
