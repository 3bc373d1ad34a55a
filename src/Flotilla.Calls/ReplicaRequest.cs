using Flotilla.Raft;
using Flotilla.Shards.Requests;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Calls;

/// <summary>A client's request, or one attempt at it.</summary>
/// <param name="Command">The write, the get, or the opening or closing of a session.</param>
/// <param name="Shard">The shard to ask; default for the one that the key belongs to.</param>
/// <param name="Stale">A stale read: any replica may answer from its applied state.</param>
/// <param name="Forward">The request may be forwarded to other nodes.</param>
/// <param name="Deadline">When the answer is due.</param>
public readonly record struct ReplicaRequest(Command Command, ShardId Shard, bool Stale, bool Forward, Instant Deadline)
{
    private readonly object? _page; // Boxed, because every call copies its request several times.

    /// <summary>The requested page of a shard's records; null for a command.</summary>
    public ScanRequest? Page { get => (ScanRequest?)_page; init => _page = value; }

    /// <summary>
    /// For gets: is called with the length of a value that would occupy memory of its own, and returns whether the memory budget allows
    /// keeping it. Null to keep any value.
    /// </summary>
    public Func<int, bool>? TryHold { get; init; }

    /// <summary>The request may change the shard's state.</summary>
    public bool IsWrite => _page is null && !Command.IsRead;

    /// <summary>Only the leader can answer the request.</summary>
    public bool NeedsLeader => IsWrite || Command.Kind == CommandKind.RedisWait;

    /// <summary>
    /// Overrides the routing table: true to treat the shard as being in a leaderless mode (quorum or async), false to treat it as using its
    /// Raft log. Null to follow the table.
    /// </summary>
    public bool? AsOpen { get; init; }
}

/// <summary>The outcome of a <see cref="ReplicaRequest"/>, or of one attempt at it.</summary>
/// <param name="Result">The answer to a write or a get; for a page that failed, its code.</param>
/// <param name="Page">The page.</param>
/// <param name="Leader">The leader, as far as the node that answered knows.</param>
/// <param name="Detail">For an error: a message for the user.</param>
public readonly record struct Outcome(CommandResult Result, ScanPage? Page, NodeId Leader, string? Detail)
{
    /// <summary>The result code of the page or command.</summary>
    public ResultCode Code => Page?.Code ?? Result.Code;

    /// <summary>The shard's mode at the replica that answered; async if the answer may come from that mode. Null if unknown.</summary>
    public ShardMode? Mode { get; init; }

    /// <summary>Another node answered.</summary>
    public bool IsRemote { get; init; }

    /// <summary>The value comes from a cache that evicts, so this outcome may soon be all that keeps it in memory.</summary>
    public bool IsEvictable { get; init; }

    /// <summary>
    /// The value counts as memory that this outcome holds: a short value is a copy, and an evictable one may outlive its place in the
    /// cache. Only a long value that stays in the cache is shared with the cache.
    /// </summary>
    public bool OwnsValue => IsEvictable || Result.Value.Length is > 0 and < Data.Record.LongBytes;

    /// <summary>An outcome that has only a result code and a message.</summary>
    public static Outcome Of(ResultCode code, string? detail, NodeId leader = default) => new(CommandResult.Of(code), null, leader, detail);

    /// <summary>An outcome that has only a result and a message.</summary>
    public static Outcome Of(CommandResult result, string? detail, NodeId leader = default) => new(result, null, leader, detail);

    /// <summary>The refusal of a request because too many wait already.</summary>
    public static Outcome OfFullQueue(string detail, NodeId leader = default) =>
        new(CommandResult.Of(BusyCause.Queue), null, leader, detail);
}
