using Flotilla.Raft;
using Flotilla.Topology.Access;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Wire.Peers;

/// <summary>The kinds of changes that an operator can request for a shard. Explicit and append-only.</summary>
public enum ChangeKind : byte
{
    /// <summary>Add a node as a voter. It begins as a learner.</summary>
    AddMember = 1,

    /// <summary>Remove a node, identified by its data directory.</summary>
    RemoveMember = 2,

    /// <summary>Change nothing, and return the data directory that is the member.</summary>
    Inspect = 3,

    /// <summary>Transfer leadership to another voter.</summary>
    Transfer = 4,

    /// <summary>Take a snapshot at the leader.</summary>
    Snapshot = 5,

    /// <summary>Create the shard, with the receiving node as its first voter. This request does not go to a leader.</summary>
    CreateShard = 6,

    /// <summary>Move all slots to other shards, then retire the shard.</summary>
    RetireShard = 7,

    /// <summary>Switch the mode.</summary>
    SetMode = 8,

    /// <summary>
    /// End a register epoch, if it still runs, and begin another one, because its overlays take too much memory on a node.
    /// </summary>
    RenewEpoch = 9,

    /// <summary>
    /// Change nothing, and return the end of a replica's log. Any replica answers. Not for processes that name no release.
    /// </summary>
    Survey = 10,

    /// <summary>Make a replica the only voter, because a majority is lost for good. Not for processes that name no release.</summary>
    Recover = 11,

    /// <summary>
    /// Raise the format level of the shard's log. Only for processes that read level 2, because earlier ones do not know this kind.
    /// </summary>
    RaiseLevel = 12,

    /// <summary>
    /// Set the version of the ring that decides where the shard's slots belong, and whether the shard begins moves. Only for
    /// processes that read level 3.
    /// </summary>
    SetRing = 13,

    /// <summary>Replace the document of users and permissions. Only for processes that read level 5.</summary>
    SetAccess = 14,

    /// <summary>
    /// Change nothing, and return the version of the document of users and permissions once a majority has confirmed that the receiver
    /// leads. Only for processes that read level 5.
    /// </summary>
    ConfirmAccess = 15,

    /// <summary>Begin new versions of records, as before a restore. Only for processes that read level 6.</summary>
    RenewVersions = 16,

    /// <summary>Begin a backup snapshot (docs/internals/backups.md). Its steps go to any voter that reads level 8.</summary>
    BackupCheck = 17,

    /// <summary>For a backup: begin no new cross-shard transaction, and reply once none is open.</summary>
    BackupHold = 18,

    /// <summary>For a backup: record which transactions and slots the replica has.</summary>
    BackupMark = 19,

    /// <summary>For a backup: keep the state, if the transactions and slots are unchanged since <c>BackupMark</c>.</summary>
    BackupKeep = 20,

    /// <summary>End the holds of all shards at the node.</summary>
    BackupRelease = 21,

    /// <summary>Keep the backup snapshot alive, because it is still being read.</summary>
    BackupRenew = 22,

    /// <summary>Drop the backup snapshot.</summary>
    BackupDrop = 23,

    /// <summary>
    /// Let a node with a zone get replicas, although it was removed. Otherwise like <see cref="AddMember"/>. This kind and the following
    /// ones are only for processes that read level 9.
    /// </summary>
    AdmitNode = 24,

    /// <summary>Ask a node whether it takes a copy of the shard now. This request does not go to a leader.</summary>
    GrantCopy = 25,

    /// <summary>
    /// Change nothing, and say whether a node may delete its replica, once a majority has confirmed that the receiver leads.
    /// </summary>
    ConfirmRemoval = 26,

    /// <summary>Copy the cluster's table of quotas into the shard's log, and say whether that has a version.</summary>
    FollowQuotas = 27,

    /// <summary>Change nothing, and note which records of caches were read at a follower.</summary>
    NoteReads = 28,
}

/// <summary>The state of a change. Explicit and append-only.</summary>
public enum ChangeCode : byte
{
    /// <summary>Done and committed.</summary>
    Done = 0,

    /// <summary>Begun, and continues by itself. The same request returns the progress.</summary>
    UnderWay = 1,

    /// <summary>The receiver does not lead: nothing was changed.</summary>
    NotLeader = 2,

    /// <summary>The leader has not committed anything yet, or is handing over leadership: retry soon.</summary>
    NotReady = 3,

    /// <summary>Another change is under way: nothing was changed.</summary>
    Busy = 4,

    /// <summary>Another data directory of this node is the member: nothing was changed.</summary>
    MembershipIsTaken = 5,

    /// <summary>The last voter can't be removed.</summary>
    LastVoter = 6,

    /// <summary>The shard has the highest allowed number of members.</summary>
    TooManyMembers = 7,

    /// <summary>The leader has no stream with the node: nothing was changed.</summary>
    Unreachable = 8,

    /// <summary>The remaining voters would have no majority, since too many of them are down: nothing was changed.</summary>
    WouldStop = 9,

    /// <summary>The node or the shard is unknown.</summary>
    Unknown = 10,

    /// <summary>The change is not possible in the shard's present state; nothing was changed.</summary>
    Refused = 11,

    /// <summary>Another node answers at the address: nothing was changed.</summary>
    WrongNode = 12,

    /// <summary>The node at the address belongs to another cluster: nothing was changed.</summary>
    OtherCluster = 13,

    /// <summary>The node takes replicas of another shard only: nothing was changed.</summary>
    OtherShard = 14,

    /// <summary>The shard's log is for earlier releases too, until the upgrade is finished: nothing was changed.</summary>
    NeedsUpgrade = 15,
}

/// <summary>A request to change a shard, for its leader. Idempotent: a change that is done or under way does not begin again.</summary>
/// <param name="Kind">The kind of the change.</param>
/// <param name="Node">The node to add, remove or make leader. None for a snapshot, and for a transfer to the most advanced voter.</param>
/// <param name="Address">The node's address, if the sender knows it; else null.</param>
/// <param name="Incarnation">The data directory to remove; none for the present member.</param>
/// <param name="Index">For a snapshot: the index that it must reach, from the first reply; 0 in the first request. For a renewal of an
/// epoch: the epoch to end. For new versions: the id of the renewal. For a backup snapshot: its id. For a copy: how many replicas the
/// sender believes the node to have. For quotas: the version of their table.</param>
/// <param name="Mode">For a switch: the mode.</param>
/// <param name="Force">For a switch out of async: do not wait for voters that do not answer. For a removal, from format level 9 on: do not
/// wait for a successor.</param>
public sealed record ShardChange(
    ChangeKind Kind,
    NodeId Node,
    string? Address = null,
    Incarnation Incarnation = default,
    LogIndex Index = default,
    ShardMode Mode = ShardMode.Raft,
    bool Force = false)
{
    /// <summary>The format level to reach; 0 for other changes.</summary>
    public int Level { get; init; }

    /// <summary>For the ring: its version; 0 keeps the present one.</summary>
    public int Ring { get; init; }

    /// <summary>For the ring: true stops new moves, false allows them again, null changes nothing.</summary>
    public bool? IsPaused { get; init; }

    /// <summary>For users and permissions: the version that the new document was made from.</summary>
    public ulong AccessVersion { get; init; }

    /// <summary>
    /// For users and permissions: the pages to replace (<see cref="AccessPages"/>), at most <see cref="AccessPages.MaxChangeBytes"/>.
    /// Before format level 6 there is one page, of at most <see cref="DescriptorCodec.MaxAccess"/> bytes.
    /// </summary>
    public ReadOnlyMemory<byte> Access { get; init; }

    /// <summary>For new versions: the mode epoch that they must exceed, or 0.</summary>
    public uint Above { get; init; }

    /// <summary>For reads: the hashes of their keys.</summary>
    public ReadOnlyMemory<byte> Reads { get; init; }
}

/// <summary>The state of a change; <see cref="CallReply.Detail"/> explains it.</summary>
/// <param name="Code">The state.</param>
/// <param name="Incarnation">The data directory of the node that is the member, or none.</param>
/// <param name="Index">For a snapshot: the index that it must reach. For a survey: the last entry. For the ring: 0 until the
/// change is applied. For a backup snapshot: the number of the shard's slots. For a replica to delete: the commit index.</param>
/// <param name="Term">For a survey: the term of the last entry. For a replica to delete: the leader's term.</param>
public sealed record ChangeReply(ChangeCode Code, Incarnation Incarnation = default, LogIndex Index = default, Term Term = default)
{
    /// <summary>For users and permissions: the version of the document in the shard's log.</summary>
    public ulong AccessVersion { get; init; }
}
