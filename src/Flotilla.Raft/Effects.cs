namespace Flotilla.Raft;

/// <summary>
/// The sequence number of a write to the disk (<see cref="Effect.Persist"/>). A replica counts them from 1 at each start. The disk
/// acknowledges this number and not a log index, because the entry at an index may have been overwritten meanwhile (hazard 6).
/// </summary>
public readonly record struct PersistSequence(ulong Value) : IComparable<PersistSequence>
{
    /// <inheritdoc/>
    public int CompareTo(PersistSequence other) => Value.CompareTo(other.Value);

    /// <inheritdoc/>
    public override string ToString() => $"#{Value}";
}

/// <summary>
/// An action that a Raft replica requests from its <i>host</i>, the code that does its I/O. A closed union, printable and comparable. The
/// host carries out the effects of one step in order, but a <see cref="Send"/> may have to wait for the disk.
/// <para>A snapshot reaches a follower as a file or as a stream. A <i>stream</i> is a snapshot that the leader sends directly from a frozen
/// read view of its state, without writing a file first.</para>
/// </summary>
public closed record Effect
{
    /// <summary>
    /// Writes state to the disk atomically, after all earlier persists of this group. The host reports
    /// <see cref="Raft.Persisted"/> when the write is durable.
    /// </summary>
    /// <param name="Sequence">The number to report.</param>
    /// <param name="HardState">The new hard state, or null if it did not change.</param>
    /// <param name="Identity">The new identity state, or null if it did not change.</param>
    /// <param name="Entries">Consecutive entries to append. They replace all stored entries from the first one's index on.</param>
    /// <param name="MustSync">
    /// False if only the commit hint changed. It needs no sync of its own and is written with the next other write. Always true
    /// with <paramref name="ResetTo"/>.
    /// </param>
    /// <param name="ResetTo">
    /// Normally null. After the installation of a snapshot: delete all stored entries first, including a conflicting suffix
    /// (hazard 24). The log then starts after <see cref="LogBase.Index"/>, whose term is <see cref="LogBase.Term"/>. The snapshot
    /// must already be durable. This index is never below a released index or an earlier reset.
    /// </param>
    public sealed record Persist(
        PersistSequence Sequence,
        HardState? HardState,
        IdentityState? Identity,
        IReadOnlyList<Entry> Entries,
        bool MustSync,
        LogBase? ResetTo = null) : Effect;

    /// <summary>Sends a message once persist <paramref name="After"/> is durable (0: at once).</summary>
    public sealed record Send(NodeId To, Message Message, PersistSequence After) : Effect;

    /// <summary>
    /// All entries up to <paramref name="Index"/> are committed. The host applies them in order, and reads them from
    /// <see cref="Raft.Log"/>.
    /// </summary>
    public sealed record Commit(LogIndex Index) : Effect;

    /// <summary>Read <paramref name="Id"/> can be served once the state machine has applied <paramref name="Index"/>.</summary>
    public sealed record ReadReady(ulong Id, LogIndex Index) : Effect;

    /// <summary>
    /// Read <paramref name="Id"/> got no read index: no leader is known, leadership was lost, or the time ran out. The host may
    /// retry it.
    /// </summary>
    public sealed record ReadFailed(ulong Id) : Effect;

    /// <summary>
    /// Reads entries back from the disk that are no longer in memory: from <paramref name="From"/>, up to
    /// <paramref name="Through"/> and about <paramref name="MaxBytes"/>. The host passes them to
    /// <see cref="Raft.EntriesFetched"/>. At most one fetch per peer is in progress. <paramref name="To"/> is the follower that
    /// needs them, or this node itself if it has to apply them.
    /// </summary>
    public sealed record Fetch(NodeId To, LogIndex From, LogIndex Through, int MaxBytes) : Effect;

    /// <summary>A snapshot holds the entries up to <paramref name="Through"/>, so the disk may delete them.</summary>
    public sealed record DropEntries(LogIndex Through) : Effect;

    /// <summary>Reads the next chunk of a stream. The host reports to the <see cref="Raft.StreamSender"/>. One at a time.</summary>
    public sealed record ReadStream(ulong Id, bool IsUrgent) : Effect;

    /// <summary>Closes the read view from which a snapshot stream is read.</summary>
    public sealed record CloseStream(ulong Id) : Effect;

    /// <summary>
    /// Imports a chunk of the leader's stream, after all earlier ones. Offset 0 begins a new store. The host reports to the
    /// <see cref="Raft.StreamReceiver"/>.
    /// </summary>
    public sealed record ImportChunk(
        Snapshots.StreamId Stream, SnapshotMeta Snapshot, long Offset, ReadOnlyMemory<byte> Data, bool IsUrgent) : Effect;

    /// <summary>Ends the import of a stream, and deletes its store unless that was installed.</summary>
    public sealed record EndImport(Snapshots.StreamId Stream) : Effect;

    /// <summary>A different configuration is in force, committed or not. The host needs its members' addresses.</summary>
    public sealed record ConfigurationChanged(Membership.Configuration Configuration) : Effect;

    /// <summary>Role, term or known leader changed. <paramref name="Leader"/> is none while unknown.</summary>
    public sealed record RoleChanged(Role Role, Term Term, NodeId Leader, StepDownCause StepDown) : Effect;
}

/// <summary>The fault that made a leader step down or transfer leadership by itself.</summary>
public enum StepDownCause
{
    /// <summary>No leader has stepped down for a fault.</summary>
    None = 0,

    /// <summary>No majority of the voters has answered for an election timeout.</summary>
    NoMajorityAnswers = 1,

    /// <summary>The disk of the leader acknowledges nothing.</summary>
    DiskStalls = 2,
}

/// <summary>The role of a replica (Raft paper, section 5.1).</summary>
public enum Role
{
    /// <summary>Follows a leader, or waits for one.</summary>
    Follower = 0,

    /// <summary>Asks voters whether they would elect it (PreVote).</summary>
    PreCandidate = 1,

    /// <summary>Asks for votes.</summary>
    Candidate = 2,

    /// <summary>Leads.</summary>
    Leader = 3,

    /// <summary>Receives the log and has no vote. For display only: <see cref="Raft.Role"/> reports a learner as a follower.</summary>
    Learner = 4,
}
