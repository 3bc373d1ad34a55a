using Flotilla.Raft;
using Flotilla.Shards.State.Watching;

namespace Flotilla.Wire.Peers;

/// <summary>
/// What a watch (a change feed) requests from a replica. A <i>position</i> identifies a point in the shard's sequence of events, by log
/// index. The values are sent between nodes, so they are explicit and append-only.
/// </summary>
public enum PullKind : byte
{
    /// <summary>Events after a position. The replica waits until there are some.</summary>
    Events = 0,

    /// <summary>The current end of the events. Every write that was acknowledged earlier precedes it.</summary>
    End = 1,

    /// <summary>
    /// Asks the source shard of a slot move whether a watch at this position has seen all its events for the moved slots.
    /// </summary>
    Freeze = 2,
}

/// <summary>How a replica answers a watch. Explicit and append-only.</summary>
public enum PullCode : byte
{
    /// <summary>Success; for a freeze: yes.</summary>
    Ok = 0,

    /// <summary>This node has no replica that can answer. Another node may have one.</summary>
    NotServed = 1,

    /// <summary>This replica no longer has the events after the position. Another one may have them.</summary>
    Compacted = 2,

    /// <summary>This replica has not yet applied the log up to the position. Another one may have.</summary>
    Behind = 3,

    /// <summary>For a freeze: not yet.</summary>
    NotYet = 4,

    /// <summary>Too many watches wait here. Retry a little later.</summary>
    Overloaded = 5,

    /// <summary>The shard is in mode quorum or async. There are no events after the position until it leaves that mode.</summary>
    InRegisters = 6,
}

/// <summary>A long-poll request with which a watch fetches a shard's events from one replica.</summary>
/// <param name="Kind">The kind of the request.</param>
/// <param name="From">The position of the watch.</param>
/// <param name="Filter">The keys to watch.</param>
/// <param name="MaxBytes">The approximate size of the reply in bytes, 1 to 1 MiB. There is at least one event, whatever its size.</param>
/// <param name="Move">For a freeze: the move, identified by its first entry.</param>
/// <param name="Group">The group that is meant, since two can have one shard number.</param>
public sealed record WatchPull(
    PullKind Kind, EventPosition From, EventFilter Filter, int MaxBytes, LogIndex Move = default, GroupId Group = default)
{
    /// <summary>
    /// Hashes of keys and prefixes that the sender's watches want, in any shard. For some seconds, the receiver keeps their values even if
    /// a burst of writes pushes them out of its history.
    /// </summary>
    public IReadOnlyList<ulong> WatchedFilters { get; init; } = [];

    /// <summary>A request that only carries <see cref="WatchedFilters"/>. No log reaches its position, so it is answered at once.</summary>
    public static WatchPull Announcing(IReadOnlyList<ulong> filters) =>
        new(PullKind.Events, EventPosition.After(new LogIndex(long.MaxValue)), default, MaxBytes: 1) { WatchedFilters = filters };
}

/// <summary>The reply to a <see cref="WatchPull"/>.</summary>
/// <param name="Code">How the request ended.</param>
/// <param name="Reached">Where to continue, even without events; for <see cref="PullKind.End"/>, the current end.</param>
/// <param name="Events">The events in order.</param>
public sealed record WatchReply(PullCode Code, EventPosition Reached, IReadOnlyList<ShardEvent> Events)
{
    /// <summary>Records have expired, but the shard can't write the entry that makes their events.</summary>
    public bool IsOverdue { get; init; }

    /// <summary>A reply with only a code.</summary>
    public static WatchReply Of(PullCode code) => new(code, default, []);
}
