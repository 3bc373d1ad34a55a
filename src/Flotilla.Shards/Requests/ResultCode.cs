namespace Flotilla.Shards.Requests;

/// <summary>
/// How a command or a read ended. Append-only, because the values are on the wire. Every code except <see cref="Indeterminate"/> is
/// definite for the attempt that it answers.
/// <para>The <em>register modes</em> are the leaderless modes quorum and async. A <em>register epoch</em> is a period in such a
/// mode.</para>
/// </summary>
public enum ResultCode : byte
{
    /// <summary>The command was applied, or the record read.</summary>
    Ok = 0,

    /// <summary>No such record, for a read, a delete or a change of its expiry.</summary>
    NotFound = 1,

    /// <summary>
    /// A condition did not hold; nothing was written. <see cref="CommandResult.Version"/> is the record's version, or
    /// none if there is no record.
    /// </summary>
    VersionMismatch = 2,

    /// <summary>The command is not valid for the record, for example an increment of text. Nothing was written.</summary>
    BadRequest = 3,

    /// <summary>This replica does not lead the shard; nothing was written.</summary>
    NotLeader = 4,

    /// <summary>
    /// This shard does not own the key's slot; nothing was written. If the shard owned it before, the result names the
    /// new owner (<see cref="Reason.Moved"/>).
    /// </summary>
    NotOwner = 5,

    /// <summary>Too many requests wait; nothing was written. Retry later.</summary>
    Overloaded = 6,

    /// <summary>No leader was found in time; nothing was written.</summary>
    NoQuorum = 7,

    /// <summary>The write may be in a log: it may have taken effect, or may still do so.</summary>
    Indeterminate = 8,

    /// <summary>
    /// The slot is frozen because it moves to another shard, usually for milliseconds. Nothing was written or read; wait and retry.
    /// </summary>
    SlotMoving = 9,

    /// <summary>A key or value over the limit; nothing was written.</summary>
    TooLarge = 10,

    /// <summary>
    /// The shard does not keep the session, or the sequence in it (any more), or the register epoch of a retried write
    /// is over. <em>This</em> attempt was not executed, but an earlier one may have been. So the code is definite for a
    /// first attempt; for a retry it means <see cref="Indeterminate"/>.
    /// </summary>
    SessionExpired = 11,

    /// <summary>The idempotency key is stored for another command; nothing was written. This result is not stored.</summary>
    KeyReused = 12,

    /// <summary>
    /// The log time has reached the end time of the idempotency key, or that end is further ahead than a key lives
    /// (<see cref="Reason.KeyEnded"/>). Or the key belongs to a stretch of the log that is over (<see cref="Reason.StretchEnded"/>). This
    /// attempt was not executed.
    /// </summary>
    KeyExpired = 13,

    /// <summary>
    /// A replica that must hold every write does not answer (<see cref="Reason.SilentMember"/>), or the replicas differ
    /// (<see cref="Reason.ReplicasDiffer"/>). Nothing was written.
    /// </summary>
    ReplicaUnavailable = 14,

    /// <summary>
    /// The keys of a batch belong to several slots, and it is no part of a transaction. Nothing was read or written.
    /// </summary>
    CrossShard = 15,

    /// <summary>
    /// The shard now handles such requests on the other path: through its log instead of its registers, or the reverse
    /// (docs/internals/registers.md). Nothing was done. The gateway looks up the current path and retries; clients never see this code.
    /// </summary>
    InOtherMode = 16,

    /// <summary>
    /// The shard's mode does not support the request: a condition, an increment or an idempotency key in a register
    /// mode. Nothing was written.
    /// </summary>
    UnsupportedInMode = 17,

    /// <summary>
    /// In a register mode: the disks that should store the write are full, on the nodes that <see cref="Reason.FullDisks"/> names, or this
    /// node has no memory for it. Nothing was written. Another voter may have free space. Once every voter has returned this code, the
    /// gateway returns <see cref="Overloaded"/> to the client.
    /// </summary>
    NoSpace = 18,

    /// <summary>
    /// The shard's log can't contain the command until the upgrade of the cluster is finished (<c>flotilla upgrade
    /// finish</c>). Nothing was written.
    /// </summary>
    NeedsUpgrade = 19,

    /// <summary>
    /// The caller lacks the permission; nothing was read or written. Only the process that receives the client's request checks
    /// permissions, so no message between nodes has this code.
    /// </summary>
    Forbidden = 20,

    /// <summary>
    /// The process that received the client's request hit a bug, and nothing was written. No message between nodes has this code.
    /// </summary>
    Internal = 21,

    /// <summary>An open transaction holds a key; nothing was written or read. The gateway retries; clients never see this code.</summary>
    Locked = 22,
}
