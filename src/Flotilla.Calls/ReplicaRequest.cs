using Flotilla.Raft;
using Flotilla.Shards.Requests;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Calls;

/// <summary>A client's request, or one attempt at it.</summary>
/// <param name="Command">The write, the get, or the opening or closing of a session.</param>
/// <param name="Shard">The shard to ask; default for the one that the key belongs to.</param>
/// <param name="Stale">Any replica's applied state will do.</param>
/// <param name="Forward">Ask other nodes too.</param>
/// <param name="Deadline">When the answer is due.</param>
public readonly record struct ReplicaRequest(Command Command, ShardId Shard, bool Stale, bool Forward, Instant Deadline)
{
    private readonly object? _page; // Boxed, because every call copies its Ask several times.

    /// <summary>The page wanted, of a shard's records; null for a command.</summary>
    public ScanRequest? Page { get => (ScanRequest?)_page; init => _page = value; }

    /// <summary>Asked before a value with memory of its own is kept, with its length; null to keep any. For gets.</summary>
    public Func<int, bool>? TryHold { get; init; }

    /// <summary>It may change something.</summary>
    public bool IsWrite => _page is null && !Command.IsRead;

    /// <summary>No follower can answer it.</summary>
    public bool NeedsLeader => IsWrite || Command.Kind == CommandKind.RedisWait;

    /// <summary>Whether the shard is to be asked as one whose register epoch runs, although the table may say otherwise; null for as the
    /// table says.</summary>
    public bool? AsOpen { get; init; }
}

/// <summary>How an <see cref="ReplicaRequest"/>, or one attempt at it, ended.</summary>
/// <param name="Result">The answer to a write or a get; for a page that failed, its code.</param>
/// <param name="Page">The page.</param>
/// <param name="Leader">Who leads, as far as known to whoever answered.</param>
/// <param name="Detail">For an error: what happened, in words a user understands.</param>
public readonly record struct Outcome(CommandResult Result, ScanPage? Page, NodeId Leader, string? Detail)
{
    /// <summary>How it ended.</summary>
    public ResultCode Code => Page?.Code ?? Result.Code;

    /// <summary>How the shard replicates where this was answered; async if the answer may come from that. Null if not known.</summary>
    public ShardMode? Mode { get; init; }

    /// <summary>Another node answered.</summary>
    public bool IsRemote { get; init; }

    /// <summary>Its value is from a cache that evicts, so soon only this outcome may keep it in memory.</summary>
    public bool IsEvictable { get; init; }

    /// <summary>Its value takes memory of its own. A cache shares only long values, and only until it evicts them.</summary>
    public bool OwnsValue => IsEvictable || Result.Value.Length is > 0 and < Data.Record.LongBytes;

    /// <summary>Only a code, with words.</summary>
    public static Outcome Of(ResultCode code, string? detail, NodeId leader = default) => new(CommandResult.Of(code), null, leader, detail);

    /// <summary>The refusal of a request because too many wait already.</summary>
    public static Outcome OfFullQueue(string detail, NodeId leader = default) =>
        new(CommandResult.Of(BusyCause.Queue), null, leader, detail);
}
