namespace Flotilla.Wire.Peers;

/// <summary>
/// The numbers of administrative requests on the wire. Only the codecs in Flotilla.Node use them: all other code has a record for each
/// request. Explicit and append-only.
/// <para>The <i>ring</i> assigns hash slots to shards. A <i>format level</i> is a version of the data formats. A <i>register epoch</i> is a
/// period in which a shard's writes bypass Raft.</para>
/// </summary>
public enum ChangeKind : byte
{
    /// <summary>Add a node as a voter.</summary>
    AddMember = 1,

    /// <summary>Remove a member.</summary>
    RemoveMember = 2,

    /// <summary>Return the data directory of a member.</summary>
    Inspect = 3,

    /// <summary>Transfer leadership.</summary>
    Transfer = 4,

    /// <summary>Take a snapshot.</summary>
    Snapshot = 5,

    /// <summary>Create a shard.</summary>
    CreateShard = 6,

    /// <summary>Retire a shard.</summary>
    RetireShard = 7,

    /// <summary>Switch the replication mode.</summary>
    SetMode = 8,

    /// <summary>
    /// In mode <c>quorum</c> or <c>async</c>, merge the writes so far into the Raft state, and begin a new register epoch.
    /// </summary>
    RenewEpoch = 9,

    /// <summary>Return the end of a replica's log.</summary>
    Survey = 10,

    /// <summary>Make a replica the only voter.</summary>
    Recover = 11,

    /// <summary>Raise the format level.</summary>
    RaiseLevel = 12,

    /// <summary>Upgrade the ring, or pause or resume moves of slots.</summary>
    SetRing = 13,

    /// <summary>Replace the document of users and permissions.</summary>
    SetAccess = 14,

    /// <summary>Return the newest version of the document of users and permissions.</summary>
    ConfirmAccess = 15,

    /// <summary>Make all future record versions higher than all earlier ones, before a backup is restored.</summary>
    RenewVersions = 16,

    /// <summary>Begin a backup snapshot.</summary>
    BackupCheck = 17,

    /// <summary>Hold back new transactions for a backup snapshot.</summary>
    BackupHold = 18,

    /// <summary>Record the transactions and slots for a backup snapshot.</summary>
    BackupMark = 19,

    /// <summary>Keep the state for a backup snapshot.</summary>
    BackupKeep = 20,

    /// <summary>End the holds of a backup snapshot.</summary>
    BackupRelease = 21,

    /// <summary>Keep a backup snapshot alive.</summary>
    BackupRenew = 22,

    /// <summary>Drop a backup snapshot.</summary>
    BackupDrop = 23,

    /// <summary>Let a node with a zone get replicas, or else add it as a voter.</summary>
    AdmitNode = 24,

    /// <summary>Ask a node whether it accepts a copy of a shard.</summary>
    GrantCopy = 25,

    /// <summary>Ask a leader whether a removed replica may be deleted.</summary>
    ConfirmRemoval = 26,

    /// <summary>Copy the table of quotas into a shard's log.</summary>
    FollowQuotas = 27,

    /// <summary>Report the reads of cached records at a follower.</summary>
    NoteReads = 28,

    /// <summary>Ask a node what its replicas have of each slot.</summary>
    SurveySlots = 29,

    /// <summary>Begin the repair of the slots without a forced recovery.</summary>
    BeginRepair = 30,

    /// <summary>Publish that a shard without any replica is retired.</summary>
    DiscardShard = 31,
}
