using Flotilla.Contracts.Http;
using Flotilla.Node;
using Flotilla.Node.Access;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State.ExactlyOnce;
using Flotilla.Wire.Peers;
using Flotilla.Wire.Rpc;

namespace Flotilla.Server.Requests;

/// <summary>A kind of error, and how each protocol says it.</summary>
/// <remarks>
/// The command line looks for " Nothing was " in the message of any error, so that it neither repeats the
/// sentence nor applies it to a whole batch. Keep these words wherever a message has them (PinnedPhraseTests).
/// </remarks>
/// <param name="Status">The HTTP status.</param>
/// <param name="Rpc">The gRPC status. For clients, only DEADLINE_EXCEEDED says that the call may have succeeded.</param>
/// <param name="Code">The stable code.</param>
/// <param name="Title">The general meaning.</param>
/// <param name="Detail">The message, unless there is a more precise one.</param>
/// <param name="Redis">The first word of an error of Redis.</param>
/// <param name="RetryAfter">True if the answer has a <c>Retry-After</c> header.</param>
internal sealed record ProblemKind(
    int Status, RpcCode Rpc, string Code, string Title, string Detail, string Redis = "ERR", bool RetryAfter = false)
{
    /// <summary>The type of the problem. It is a name; there is no document at this address.</summary>
    public string Type { get; } = "urn:flotilla:problem:" + Code;

    /// <summary>True if the same request may succeed later, because leaders, modes and load change.</summary>
    public bool IsTransient { get; } = Status is 409 or 429 or 500 or 503;
}

/// <summary>All errors, the same in every protocol.</summary>
internal static class Problems
{
    public static ProblemKind BadRequest { get; } = new(
        400, RpcCode.InvalidArgument, "bad_request", "Invalid request",
        "The request does not fit the record, for example an increment of a value that is not a decimal integer. Nothing was written.");

    public static ProblemKind KeyReused { get; } = new(
        400, RpcCode.InvalidArgument, "bad_request",
        "The Idempotency-Key was used for another request",
        "This Idempotency-Key was used for a write with another method, key, value, condition, time to live or increment. "
        + "Nothing was written. Use a new Idempotency-Key for a new write.");

    public static ProblemKind KeyExpired { get; } = new(
        409, RpcCode.FailedPrecondition, "key_expired", "The Idempotency-Key has expired",
        "The until time of the Idempotency-Key has passed by the shard's clock, or is later than its life parameter allows. "
            + "Nothing was written. Compute a new until time from that clock, and send the write again.");

    public static ProblemKind CrossSite { get; } = new(
        403, RpcCode.PermissionDenied, "cross_site", "Requests from other sites' web pages are not allowed",
        "The request comes from another site's web page. Nothing was read or written.");

    public static ProblemKind TlsRequired { get; } = new(
        403, RpcCode.PermissionDenied, "tls_required", "This port speaks HTTPS only",
        "The request came without TLS, and nothing was read or written. Use https:// and the CA of the cluster (ca.crt).");

    public static ProblemKind Unauthenticated { get; } = new(
        401, RpcCode.Unauthenticated, "unauthenticated", "Authentication required",
        "The request has no credentials. Send a token, or use a client certificate. Nothing was read or written.",
        Redis: "NOAUTH");

    public static ProblemKind Forbidden { get; } = new(
        403, RpcCode.PermissionDenied, "forbidden", "Permission denied",
        "Nothing was read or written. flotilla user list shows the permissions of all users.",
        Redis: "NOPERM");

    public static ProblemKind NotFound { get; } = new(
        404, RpcCode.NotFound, "not_found", "No such record",
        "There is no record under this key.");

    public static ProblemKind UnknownRoute { get; } = new(404, RpcCode.NotFound, "unknown_route", "No such route", "See /openapi/v1.json.");

    public static ProblemKind MethodNotAllowed { get; } = new(
        405, RpcCode.Unimplemented, "method_not_allowed", "The route does not support this method", "See the Allow header.");

    public static ProblemKind NotLeader { get; } = new(
        409, RpcCode.FailedPrecondition, "not_leader", "Another node leads the shard",
        "This node does not lead the key's shard, and forwarding is off. Nothing was written. Ask the leader, or send forward=true.",
        Redis: "TRYAGAIN");

    public static ProblemKind UnsupportedInMode { get; } = new(
        409, RpcCode.FailedPrecondition,
        "unsupported_in_mode",
        "The shard's mode does not support this",
        "In the modes quorum and async a shard supports only put (also with a time to live), get, delete and listings. Conditions, "
            + "increments, keeping or changing an expiry, atomic batches, watches, Idempotency-Keys and reads of several keys together "
            + "need a total order of writes. Nothing was written: leave that out, or switch the shard to raft, sync or chain.");

    public static ProblemKind NeedsUpgrade { get; } = new(
        409, RpcCode.FailedPrecondition, "needs_upgrade", "The upgrade of the cluster is not finished",
        "This request needs a log format that earlier releases can't read. Nothing was written. "
        + "Once every node runs the new release: flotilla upgrade finish.");

    public static ProblemKind SeatTaken { get; } = new(
        409, RpcCode.FailedPrecondition, "seat_taken", "The shard knows this node with another data directory",
        "Nothing was changed. First remove the node: flotilla remove-node. Then add it again.");

    public static ProblemKind WrongNode { get; } = new(
        409, RpcCode.FailedPrecondition, "wrong_node", "Another node answers at the address",
        "Check the node's name and its RPC address. Nothing was changed.");

    public static ProblemKind OtherCluster { get; } = new(
        409, RpcCode.FailedPrecondition, "other_cluster", "The node belongs to another cluster",
        "Nothing was changed. To join this cluster, start the node with an empty data directory.");

    public static ProblemKind OtherShard { get; } = new(
        409, RpcCode.FailedPrecondition, "other_shard", "The node is a process of another shard",
        "The node was started for one shard only, so it can't join another one. Nothing was changed.");

    public static ProblemKind LastVoter { get; } = new(
        409, RpcCode.FailedPrecondition, "last_voter", "Cannot remove the last voter",
        "A shard needs at least one voter. Nothing was changed. To remove the whole shard: flotilla remove-shard.");

    public static ProblemKind TooManyMembers { get; } = new(
        409, RpcCode.FailedPrecondition, "too_many_members", "The shard has too many members",
        "Remove a member first. Nothing was changed.");

    public static ProblemKind ChangeUnderWay { get; } = new(
        503, RpcCode.Unavailable, "change_under_way", "Another change is under way",
        "A shard allows only one membership change at a time. Nothing was changed; try again.",
        Redis: "TRYAGAIN", RetryAfter: true);

    public static ProblemKind ReplicaUnavailable { get; } = new(
        503, RpcCode.Unavailable, "replica_unavailable", "A node that the change needs does not answer",
        "Start the node, or check its address. Nothing was changed.",
        Redis: "NOREPLICAS", RetryAfter: true);

    public static ProblemKind UnknownNode { get; } = new(
        404, RpcCode.NotFound, "not_found", "No such node, shard or user",
        "Nothing was changed.");

    public static ProblemKind Compacted { get; } = new(
        410, RpcCode.OutOfRange, "compacted", "The cursor is too old",
        "The events after this cursor have been deleted. Read the records again, then watch without a cursor.");

    public static ProblemKind VersionMismatch { get; } = new(
        412, RpcCode.FailedPrecondition, "version_mismatch", "The condition did not hold",
        "The record does not have the version in the condition. Nothing was written. Read it again for its present version.");

    public static ProblemKind CrossShard { get; } = new(
        400, RpcCode.InvalidArgument, "cross_shard", "The keys belong to several shards",
        "Keys in one request must belong to one shard. Nothing was read or written. "
        + "Give them the same hash tag, as in {user1}name and {user1}mail.",
        Redis: "CROSSSLOT");

    public static ProblemKind TooLarge { get; } = new(
        413, RpcCode.InvalidArgument, "too_large", "Over the limit", "The key or the value is over the limit. Nothing was written.");

    public static ProblemKind Overloaded { get; } = new(
        429, RpcCode.ResourceExhausted, "overloaded", "Too many requests",
        "This node has too many requests or too little memory for them. Nothing was written. Try again later.",
        Redis: "OOM", RetryAfter: true);

    public static ProblemKind OverMemory { get; } = new(
        429, RpcCode.ResourceExhausted, "overloaded", "The request needs too much memory",
        "The request needs more memory than the nodes have for one. Nothing was written. Make it smaller, or raise --memory.",
        Redis: "OOM");

    public static ProblemKind Internal { get; } = new(
        500, RpcCode.Internal, "internal", "Internal error", "The node failed while it handled the request; its log has the details. "
            + "A write may or may not have happened.");

    // Only the RPC layer sends this code, for an unknown method or a compressed message. It is listed here because this class is the list
    // of all codes, which a test compares with the OpenAPI document.
    public static ProblemKind NotImplemented { get; } = new(
        501, RpcCode.Unimplemented, "not_implemented", "Not in this build",
        "This build does not support the request yet. Nothing was changed.");

    public static ProblemKind NoQuorum { get; } = new(
        503, RpcCode.Unavailable, "no_quorum", "No majority of the shard answers",
        "No leader was found in time: a majority of the shard's replicas must be up and reach each other. Nothing was written.",
        Redis: "CLUSTERDOWN", RetryAfter: true);

    public static ProblemKind NotJoined { get; } = new(
        503, RpcCode.Unavailable, "not_joined", "This node has not joined its cluster yet",
        "Add it at any node of a cluster: flotilla add-node.",
        Redis: "CLUSTERDOWN", RetryAfter: true);

    public static ProblemKind ReplicaSilent { get; } = new(
        503, RpcCode.Unavailable, "replica_unavailable",
        "A replica that the write needs does not answer, or differs",
        "In the modes sync and chain a write must reach every in-sync replica, and one does not answer. Nothing was written. "
            + "Start it, wait until it is removed from the in-sync set (--heal-after), or switch to mode raft.",
        Redis: "NOREPLICAS", RetryAfter: true);

    public static ProblemKind SlotMoving { get; } = new(
        503, RpcCode.Unavailable, "slot_moving", "The slot is being moved",
        "The key's slot is moving to another shard. Nothing was written; try again.",
        Redis: "TRYAGAIN", RetryAfter: true);

    public static ProblemKind Indeterminate { get; } = new(
        504, RpcCode.DeadlineExceeded, "indeterminate", "The outcome is unknown",
        "The write may have happened, may still happen, or may never happen: read the key to find out.",
        Redis: "UNCERTAIN");

    /// <summary>
    /// The problem for a result. For a client, NotOwner means that the slot is moving: nothing was written, and a retry finds the
    /// new owner.
    /// </summary>
    public static ProblemKind Of(ResultCode code) => code switch
    {
        ResultCode.NotFound => NotFound,
        ResultCode.VersionMismatch => VersionMismatch,
        ResultCode.BadRequest => BadRequest,
        ResultCode.NotLeader => NotLeader,
        ResultCode.NotOwner or ResultCode.SlotMoving => SlotMoving,
        ResultCode.Overloaded => Overloaded,
        ResultCode.NoQuorum => NoQuorum,

        // The gateway never returns these: it asks again. If that did not end in time, there was no quorum.
        ResultCode.InOtherMode or ResultCode.Locked => NoQuorum,
        ResultCode.UnsupportedInMode => UnsupportedInMode,
        ResultCode.NeedsUpgrade => NeedsUpgrade,
        ResultCode.ReplicaUnavailable => ReplicaSilent,
        ResultCode.Indeterminate => Indeterminate,

        ResultCode.SessionExpired => Indeterminate, // The outcome of the write can no longer be determined.
        ResultCode.KeyReused => KeyReused,
        ResultCode.KeyExpired => KeyExpired,
        ResultCode.TooLarge => TooLarge,
        ResultCode.CrossShard => CrossShard,
        ResultCode.Forbidden => Forbidden,
        _ => Internal,
    };

    /// <summary>The problem for a result, whose reason may say more than its code.</summary>
    public static ProblemKind Of(in CommandResult result) => result.Reason is Reason.TooManyRecords ? OverMemory : Of(result.Code);

    /// <summary>What is full, if the refusal lasts until someone frees space or raises a limit; otherwise null.</summary>
    public static string? ExhaustedIn(in CommandResult result) => result.Reason switch
    {
        Reason.OverQuota { NeedsSpace: true } => Problem.ExhaustedQuota,
        Reason.NoSpaceHere { NeedsSpace: true } => Problem.ExhaustedDisk,
        _ => null,
    };

    /// <summary>The problem for a request that the authorizer has refused.</summary>
    public static ProblemKind Of(AuthCode code) => code switch
    {
        AuthCode.Unauthenticated => Unauthenticated,
        AuthCode.Forbidden => Forbidden,
        _ => NoQuorum,
    };

    /// <summary>The problem for a refused change.</summary>
    public static ProblemKind Of(ChangeCode code) => code switch
    {
        ChangeCode.NotLeader or ChangeCode.NotReady => NoQuorum,
        ChangeCode.UnderWay => Indeterminate, // Only for routes that have no 202 response for a change that has begun.
        ChangeCode.Busy => ChangeUnderWay,
        ChangeCode.MembershipIsTaken => SeatTaken,
        ChangeCode.WrongNode => WrongNode,
        ChangeCode.OtherCluster => OtherCluster,
        ChangeCode.OtherShard => OtherShard,
        ChangeCode.LastVoter => LastVoter,
        ChangeCode.TooManyMembers => TooManyMembers,
        ChangeCode.Unreachable or ChangeCode.WouldStop => ReplicaUnavailable,
        ChangeCode.Unknown => UnknownNode,
        ChangeCode.Refused => BadRequest,
        ChangeCode.NeedsUpgrade => NeedsUpgrade,
        _ => Internal,
    };

    /// <summary>The problem for a change that is not done.</summary>
    public static ProblemKind Of(ChangeAnswer answer) => answer.IsInDoubt ? Indeterminate : Of(answer.Code);

    /// <summary>The status of a change.</summary>
    public static int StatusOf(ChangeCode code) => code switch
    {
        ChangeCode.Done => 200,
        ChangeCode.UnderWay => 202,
        _ => Of(code).Status,
    };

    /// <summary>The document of a problem.</summary>
    public static Problem Document(ProblemKind kind, string? detail, LeaderHint? leader = null, string? version = null) =>
        new(kind.Type, kind.Title, kind.Status, detail ?? kind.Detail, kind.Code, leader, version)
        {
            Permanent = kind == OverMemory ? true : null,
        };

    /// <summary>The document for an error.</summary>
    public static Problem Document(ProblemKind kind, in Answer answer)
    {
        var leader = kind == NotLeader ? new LeaderHint(answer.Leader.Value, answer.LeaderHttp) : null;
        var version = kind == VersionMismatch && !answer.Result.Version.IsNone ? answer.Result.Version.ToString() : null;
        var document = Document(kind, answer.Detail, leader, version) with { Exhausted = ExhaustedIn(answer.Result) };
        if (AtomicBatch.FailedAt(answer.Result) is { } index)
        {
            document = document with { Command = index, Detail = $"commands[{index}]: {document.Detail}" };
        }

        if (answer.Result.Code == ResultCode.SessionExpired)
        {
            document = document with { Forgotten = true };
        }

        if (kind != KeyExpired)
        {
            return document;
        }

        // An idempotency key is valid until a time, or within one stretch (a range of entries) of the shard's log. The key has expired, so
        // add the shard's current time or stretch, from which the client can make a valid key.
        return answer.Result.Reason switch
        {
            Reason.KeyEnded ended => document with { LogTimeMs = ended.LogTimeMs },
            Reason.StretchEnded ended => document with { Stretch = LogKeys.NameOf(ended.Present) },
            _ => document,
        };
    }
}
