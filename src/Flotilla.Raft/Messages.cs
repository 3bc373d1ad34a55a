using Flotilla.Raft.Identity;

namespace Flotilla.Raft;

/// <summary>
/// A message between two replicas of one group. A closed union. The transport adds the group, the sender, the sender's incarnation and the
/// cluster id. <paramref name="Term"/> is the sender's current term, but in a pre-vote it is the term that the sender would campaign in.
/// <para>An <i>incarnation</i> is the random id of a node's data directory, so a wiped node has a new one. A <i>register record</i> is a
/// disk record of the leaderless modes, whose writes bypass the Raft log. A <i>read round</i> is a numbered set of heartbeats with which
/// the leader confirms that it still leads.</para>
/// </summary>
public closed record Message(Term Term)
{
    /// <summary>
    /// What the receiver has earlier reported to the sender as durable, so that the receiver can detect a rollback of its disk
    /// (<c>Raft.Promises.cs</c>). Default in messages that do not carry it.
    /// </summary>
    public Promise Promise { get; init; }

    /// <summary>
    /// In heartbeats and their replies: the number of the sender's last durable register record. 0 if it has none, and in other
    /// messages.
    /// </summary>
    public ulong Registers { get; init; }

    /// <summary>
    /// In <see cref="AppendEntries"/>, <see cref="GoQuiet"/> and their replies: what the sender has applied (<c>Raft.Checksums.cs</c>).
    /// </summary>
    public Checksum Checksum { get; init; }

    /// <summary>
    /// In replies to <see cref="AppendEntries"/> and <see cref="GoQuiet"/>: how the sender's data compares with the leader's.
    /// </summary>
    public Comparison Comparison { get; init; }

    /// <summary>
    /// Names a lease by the leader's time of its request (<c>Raft.Lease.cs</c>); default for none. A heartbeat requests the lease, and
    /// its reply grants it. <see cref="TimeoutNow"/> and the vote requests of a transfer say that it has ended.
    /// </summary>
    public Instant Lease { get; init; }
}

/// <summary>
/// Requests a vote (Raft paper, figure 2). With <paramref name="PreVote"/> it only asks whether the receiver would vote
/// (dissertation, section 9.6).
/// </summary>
/// <param name="Term">The candidate's term; for a pre-vote its term + 1.</param>
/// <param name="PreVote">The reply promises nothing, so nothing needs to be durable.</param>
/// <param name="LastLogIndex">Index of the candidate's last entry.</param>
/// <param name="LastLogTerm">Term of the candidate's last entry.</param>
/// <param name="Transfer">
/// The leader itself requested this election (TimeoutNow), so leader stickiness does not apply (dissertation, section 4.2.3).
/// </param>
public sealed record RequestVote(Term Term, bool PreVote, LogIndex LastLogIndex, Term LastLogTerm, bool Transfer) : Message(Term);

/// <summary>Answers <see cref="RequestVote"/>.</summary>
/// <param name="Term">The voter's term; for a granted pre-vote the requested term.</param>
/// <param name="PreVote">Whether this answers a pre-vote.</param>
/// <param name="Granted">Whether the voter grants its vote.</param>
/// <param name="Known">The incarnations that the voter has stored. A candidate ignores votes that a granted vote contradicts.</param>
public sealed record RequestVoteReply(Term Term, bool PreVote, bool Granted, IReadOnlyList<KnownPeer> Known) : Message(Term);

/// <summary>Replicates entries, and serves as the heartbeat (Raft paper, figure 2).</summary>
/// <param name="Term">The leader's term.</param>
/// <param name="PrevLogIndex">Index of the entry before <paramref name="Entries"/>.</param>
/// <param name="PrevLogTerm">Its term.</param>
/// <param name="Entries">Consecutive entries; empty for a heartbeat.</param>
/// <param name="LeaderCommit">The leader's commit index.</param>
/// <param name="Round">
/// The newest read round of the leader. The reply repeats it, which confirms the leadership for that round (dissertation, section
/// 6.4).
/// </param>
/// <param name="ReceiverIncarnation">
/// The incarnation that the leader's configuration names for the receiver, if any. A replica that may have forgotten something
/// takes part again if this is its own incarnation. None in relayed messages.
/// </param>
/// <param name="Leader">The leader, if another replica relays the message (<c>Raft.Chain.cs</c>); none if the sender leads.</param>
public sealed record AppendEntries(
    Term Term,
    LogIndex PrevLogIndex,
    Term PrevLogTerm,
    IReadOnlyList<Entry> Entries,
    LogIndex LeaderCommit,
    ulong Round,
    Incarnation ReceiverIncarnation = default,
    NodeId Leader = default) : Message(Term)
{
    /// <summary>The replicas to which the entries are relayed next, in this order.</summary>
    public IReadOnlyList<NodeId> Route { get; init; } = [];

    /// <summary>
    /// If the configuration names no incarnation for the receiver: the incarnation that the leader met first, if any. This field never
    /// admits a replica. It only tells a different incarnation that it is not the member.
    /// </summary>
    public Incarnation Met { get; init; }

    /// <summary>The highest committed index that is durable on the leader's own disk.</summary>
    public LogIndex Held { get; init; }
}

/// <summary>Answers <see cref="AppendEntries"/>.</summary>
/// <param name="Term">The follower's term.</param>
/// <param name="Success">Whether the follower's log contains the previous entry.</param>
/// <param name="MatchIndex">On success: up to this index the log equals the leader's <b>and is durable</b> at the follower.</param>
/// <param name="ConflictIndex">
/// On failure: where the leader should try next (dissertation, section 5.3: fast backtracking); 0 if the request's term is over.
/// </param>
/// <param name="ConflictTerm">On failure: the term of the follower's entry at the previous index, or 0 if its log is shorter.</param>
/// <param name="RejectedIndex">On failure: the rejected previous index. It tells a late rejection from a new one.</param>
/// <param name="Round">The round of the request.</param>
/// <param name="NoSpace">
/// The follower's disk is full, and it stores no new entries. The leader sends none until a reply says otherwise.
/// </param>
public sealed record AppendEntriesReply(
    Term Term,
    bool Success,
    LogIndex MatchIndex,
    LogIndex ConflictIndex,
    Term ConflictTerm,
    LogIndex RejectedIndex,
    ulong Round,
    bool NoSpace = false) : Message(Term);

/// <summary>
/// A chunk of a snapshot for a follower that needs entries which the leader no longer has (Raft paper, section 7, figure 13).
/// </summary>
/// <param name="Term">The leader's term.</param>
/// <param name="Snapshot">The stream or file.</param>
/// <param name="Offset">The chunk's offset in it.</param>
/// <param name="Data">The bytes. There are none if the leader only asks for the follower's progress.</param>
/// <param name="Crc">The CRC32C of the bytes.</param>
/// <param name="ReceiverIncarnation">As in <see cref="AppendEntries"/>.</param>
public sealed record InstallSnapshot(
    Term Term,
    SnapshotMeta Snapshot,
    long Offset,
    ReadOnlyMemory<byte> Data,
    uint Crc,
    Incarnation ReceiverIncarnation = default) : Message(Term)
{
    /// <summary>The leader cannot truncate its log until this stream is complete, so neither side should throttle the stream.</summary>
    public bool IsUrgent { get; init; }
}

/// <summary>Answers <see cref="InstallSnapshot"/>.</summary>
/// <param name="Term">The follower's term.</param>
/// <param name="Id">The id of the snapshot.</param>
/// <param name="NextOffset">The follower has stored the bytes before this offset.</param>
/// <param name="MatchIndex">
/// Up to this index the log equals the leader's and is durable at the follower. At least the snapshot's index once it is
/// installed, and 0 before.
/// </param>
public sealed record InstallSnapshotReply(Term Term, ulong Id, long NextOffset, LogIndex MatchIndex) : Message(Term)
{
    /// <summary>The follower does not take this stream, or has lost what it had of it.</summary>
    public bool IsRefused { get; init; }

    /// <summary>Chunks of the stream that were sent before the request have not arrived.</summary>
    public bool LacksChunks { get; init; }
}

/// <summary>The leader asks its successor to start an election at once (dissertation, section 3.10).</summary>
public sealed record TimeoutNow(Term Term) : Message(Term);

/// <summary>
/// An idle leader asks its follower to become <i>quiet</i>: to stop its election timer and rely on one heartbeat per node instead of one
/// per group. Sent instead of a heartbeat (<c>Raft.Quiet.cs</c>).
/// </summary>
/// <param name="Term">The leader's term.</param>
/// <param name="Index">The end of its log; all entries are committed.</param>
/// <param name="Boot">The boot number of the leader's process, whose node heartbeats replace those of the group.</param>
/// <param name="Loop">The loop of that process that sends them.</param>
/// <param name="Question">Numbers these requests within the term; the reply repeats it.</param>
public sealed record GoQuiet(Term Term, LogIndex Index, ulong Boot, uint Loop, ulong Question) : Message(Term);

/// <summary>Answers <see cref="GoQuiet"/>. Sent without a request, it says that the sender is awake, and wakes a quiet receiver.</summary>
/// <param name="Term">The follower's term.</param>
/// <param name="Question">The number of the request; 0 without one.</param>
/// <param name="Agrees">The follower is quiet from now on.</param>
public sealed record GoQuietReply(Term Term, ulong Question, bool Agrees) : Message(Term);

/// <summary>
/// A follower asks the leader for a read index (dissertation, section 6.4). The reply repeats the follower's
/// <paramref name="Id"/>.
/// </summary>
public sealed record ReadIndexRequest(Term Term, ulong Id) : Message(Term);

/// <summary>Answers <see cref="ReadIndexRequest"/>. If <paramref name="Ok"/> is false, this replica does not lead: ask
/// again.</summary>
public sealed record ReadIndexReply(Term Term, ulong Id, bool Ok, LogIndex Index) : Message(Term);

/// <summary>Tells a node that requests votes, or asks whether others are empty, that it is no longer a member.</summary>
/// <param name="Term">The sender's term.</param>
/// <param name="ConfigurationIndex">The committed entry with the configuration that lacks the node.</param>
public sealed record NotMember(Term Term, LogIndex ConfigurationIndex) : Message(Term);

/// <summary>
/// Asks what the receiver knows of the sender's incarnation, which the transport sends along. An empty replica wants to know
/// whether others are empty too (<c>Identity/Admission.cs</c>). A restarted one wants to know what it had promised
/// (<c>Raft.Promises.cs</c>).
/// </summary>
public sealed record EmptyRequest(Term Term) : Message(Term);

/// <summary>Answers <see cref="EmptyRequest"/>.</summary>
/// <param name="Term">The sender's term.</param>
/// <param name="Empty">The sender is empty, or was when it stored the receiver's incarnation.</param>
/// <param name="Begun">The sender has state: it was admitted, and has voted or stored an entry.</param>
/// <param name="Stored">
/// The incarnation that is stored for the receiver. If it is not the receiver's own, another data directory is the member.
/// </param>
public sealed record EmptyReply(Term Term, bool Empty, bool Begun, Incarnation Stored) : Message(Term);
