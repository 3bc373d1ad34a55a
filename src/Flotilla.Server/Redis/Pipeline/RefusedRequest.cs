namespace Flotilla.Server.Redis.Pipeline;

/// <summary>What the <see cref="PipelineRetryPolicy"/> needs to know about a command or a transaction whose request was refused.</summary>
/// <param name="SentAs">The kind of request that was refused.</param>
internal readonly record struct RefusedRequest(SentAs SentAs)
{
    /// <summary>True if the command writes.</summary>
    public bool IsWrite { get; init; }

    /// <summary>True if no other command of the round precedes this one, so that only a larger limit for its reply can help.</summary>
    public bool IsFirstInRound { get; init; }

    /// <summary>True if the command can also be sent as one of the <see cref="PlainRequests"/>.</summary>
    public bool HasPlainForm { get; init; }

    /// <summary>
    /// True if other commands of the sub-batch demand more of the shard than this one. A shard that refuses to grow may still delete, and
    /// a shard that refuses all writes may still read.
    /// </summary>
    public bool NeedsLessThanSubBatch { get; init; }

    /// <summary>True if only the leader can tell whether the command needs more space, as for a script or an increment.</summary>
    public bool MayFitWithoutGrowing { get; init; }

    /// <summary>True if the command has a key in a shard with a leaderless mode, where no command with several keys is atomic.</summary>
    public bool IsLeaderless { get; init; }

    /// <summary>True if the transaction has one slot, so that scripts can list a large database for it.</summary>
    public bool CanListInScripts { get; init; }
}

/// <summary>The kinds of requests in which the Redis port sends commands.</summary>
internal enum SentAs
{
    /// <summary>A sub-batch with several commands of a pipeline.</summary>
    SharedSubBatch,

    /// <summary>A sub-batch with a single command of a pipeline.</summary>
    OwnSubBatch,

    /// <summary>A transaction with commands of a pipeline for several slots.</summary>
    Stretch,

    /// <summary>The request for a single command with keys in several slots.</summary>
    Spanning,

    /// <summary>One request for several reads that each have keys in several slots.</summary>
    SharedSpanningRead,

    /// <summary>One of the <see cref="PlainRequests"/>, for a command that runs by itself.</summary>
    Plain,

    /// <summary>The commands between <c>MULTI</c> and <c>EXEC</c>.</summary>
    Transaction,

    /// <summary>A blocking command whose turn has come.</summary>
    Pop,

    /// <summary>A batch that is already being retried with memory for the largest possible reply.</summary>
    WithLargestReply,
}

/// <summary>Why a request had no result, as far as the reason matters for a retry.</summary>
internal enum RefusalKind
{
    /// <summary>The request was executed.</summary>
    None,

    /// <summary>No leader of the slot's shard was reached before the timeout. Nothing was written.</summary>
    NoLeader,

    /// <summary>The request may have been executed, for example by a leader that failed before it answered.</summary>
    OutcomeUnknown,

    /// <summary>
    /// The command was left out without an error: its reply would exceed the reserved memory, or its script must be sent or run again.
    /// </summary>
    NotRun,

    /// <summary>The request names more records than a replica can hold in memory at one time.</summary>
    TooManyRecords,

    /// <summary>The request lists a database that is too large to be listed outside a script.</summary>
    ListsTooMuch,

    /// <summary>The request is malformed, or exceeds a size limit.</summary>
    Invalid,

    /// <summary>The user lacks a permission.</summary>
    Forbidden,

    /// <summary>The shard's mode or format level does not support this kind of request.</summary>
    Unsupported,

    /// <summary>The request would exceed a quota.</summary>
    OverQuota,

    /// <summary>A node has no memory or disk space for the request.</summary>
    NoSpace,

    /// <summary>The request timed out in a queue of the shard.</summary>
    Busy,

    /// <summary>The shard accepts no writes, because a replica that it needs does not respond or has diverged.</summary>
    ReplicaUnavailable,

    /// <summary>Any other result, such as a watched key that has changed.</summary>
    Other,
}
