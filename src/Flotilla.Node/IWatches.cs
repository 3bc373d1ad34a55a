using Flotilla.Raft;
using Flotilla.Shards.State.Watching;
using Flotilla.Topology;
using Version = Flotilla.Data.Version;

namespace Flotilla.Node;

/// <summary>Watches records of all shards. Thread-safe.</summary>
public interface IWatches
{
    /// <summary>The limit and the backlog of the watches, for metrics.</summary>
    WatchLoad Load => default;

    /// <summary>
    /// Starts a watch from now on, or from a cursor. Every write acknowledged after the answer arrives as one event, and the events
    /// of a key arrive in order. Expected failures are results, not exceptions.
    /// </summary>
    ValueTask<WatchOpening> OpenAsync(WatchRequest request, CancellationToken cancellation);

    /// <summary>
    /// Finds where the events of all shards end. Every write that was acknowledged before the call lies before the mark. Null if a shard
    /// has not answered, or if the call is cancelled.
    /// </summary>
    ValueTask<WatchMark?> FindEndAsync(CancellationToken cancellation) => default;
}

/// <summary>A point in the events of all shards, for <see cref="IWatchStream.HasReached"/>.</summary>
public abstract class WatchMark;

/// <summary>The limit and the backlog of a process's watches.</summary>
/// <param name="MaxWatches">The most watches at a time.</param>
/// <param name="QueuedBytes">The memory of the events that wait for watches.</param>
/// <param name="Lag">How long the oldest of these events has waited.</param>
public readonly record struct WatchLoad(int MaxWatches, long QueuedBytes, TimeSpan Lag);

/// <summary>What to watch.</summary>
/// <param name="Filter">The keys.</param>
/// <param name="From">The cursor to continue from; null for now.</param>
/// <param name="Forward">Ask other nodes for shards without a replica on this node.</param>
public sealed record WatchRequest(EventFilter Filter, string? From, bool Forward = true)
{
    /// <summary>As <see cref="CallOptions.Caller"/>.</summary>
    public Access.Caller? Caller { get; init; }

    /// <summary>Opens the watch even if the process has its maximum number of watches. Only for a watch of the process itself.</summary>
    public bool IgnoresLimit { get; init; }
}

/// <summary>How an attempt to watch ended.</summary>
public enum WatchOutcome
{
    /// <summary>The watch is open.</summary>
    Open = 0,

    /// <summary>The cursor was not issued by a watch.</summary>
    BadCursor,

    /// <summary>No reachable replica still has the events after the cursor, or the cursor belongs to different data.</summary>
    Compacted,

    /// <summary>No replica of some shard answered in time.</summary>
    NoQuorum,

    /// <summary>Some shard has no replica here, and the request forbids to ask other nodes.</summary>
    NotLeader,

    /// <summary>This process has its maximum number of watches.</summary>
    Overloaded,

    /// <summary>Some shard is in a register mode, which has no events.</summary>
    UnsupportedInMode,

    /// <summary>The caller has no permission to read these records.</summary>
    Forbidden,
}

/// <summary>The answer to <see cref="IWatches.OpenAsync"/>.</summary>
/// <param name="Outcome">How it ended.</param>
/// <param name="Stream">The events, to be disposed of; null unless open.</param>
/// <param name="Detail">For an error: an explanation for users, or null.</param>
/// <param name="Leader">For NotLeader: the shard's leader.</param>
/// <param name="LeaderHttp">Its HTTP address, or null.</param>
public sealed record WatchOpening(
    WatchOutcome Outcome,
    IWatchStream? Stream,
    string? Detail,
    NodeId Leader = default,
    string? LeaderHttp = null);

/// <summary>One change of a record.</summary>
/// <param name="Kind">Put, Delete or Expire.</param>
/// <param name="Key">The key.</param>
/// <param name="Value">The value that was put; else none.</param>
/// <param name="Version">The new version of a put; the last version of a deleted or expired record.</param>
/// <param name="Cursor">The cursor to continue after this event.</param>
public sealed record WatchEvent(ShardEventKind Kind, ReadOnlyMemory<byte> Key, ReadOnlyMemory<byte> Value, Version Version, string Cursor)
{
    /// <summary>Keeps the event's encodings if several watches get it; otherwise null.</summary>
    public SharedEncodings? Encodings { get; init; }

    /// <summary>
    /// Converts an event of a shard. It copies the key and any value that is not long, because they would keep a whole segment of the
    /// shard's events in memory.
    /// </summary>
    internal static WatchEvent Of(in ShardEvent change, string cursor, bool isShared)
    {
        var value = change.Value.Length < Data.Record.LongBytes ? change.Value.ToArray() : change.Value;
        return new WatchEvent(change.Kind, change.Key.ToArray(), value, change.Version, cursor) { Encodings = isShared ? new() : null };
    }
}

/// <summary>
/// The forms in which one event is sent. The first watch that needs a form stores it here for the others. Two watches may do that at the
/// same time, which does no harm.
/// </summary>
public sealed class SharedEncodings
{
    /// <summary>The event with its value; null until a watch has encoded it.</summary>
    public byte[]? WithValue { get; set; }

    /// <summary>The event with a digest of its value; null until a watch has encoded it.</summary>
    public byte[]? WithDigest { get; set; }
}

/// <summary>Why a stream has ended.</summary>
public enum WatchEnd
{
    /// <summary>The stream has not ended.</summary>
    None = 0,

    /// <summary>The reader was too slow: the shards no longer keep the events after its cursor.</summary>
    Slow,

    /// <summary>An internal error, which is logged.</summary>
    Failed,

    /// <summary>
    /// A shard switched to a register mode (<see cref="IWatchStream.EndShard"/>). The cursor works again once the shard has left that mode.
    /// </summary>
    Mode,

    /// <summary>The caller no longer has permission to read these records.</summary>
    Forbidden,
}

/// <summary>Events over all shards. One reader at a time.</summary>
public interface IWatchStream : IAsyncDisposable
{
    /// <summary>The reader's position, after every event taken so far.</summary>
    string Cursor { get; }

    /// <summary>Why the stream has ended; none while it runs.</summary>
    WatchEnd End { get; }

    /// <summary>For <see cref="WatchEnd.Mode"/>: the shard.</summary>
    ShardId EndShard { get; }

    /// <summary>Shards without a known leader. Their new events can't be delivered now.</summary>
    IReadOnlyList<ShardId> Leaderless { get; }

    /// <summary>Shards in which records have expired without an event, because the shard can't write.</summary>
    IReadOnlyList<ShardId> Overdue => [];

    /// <summary>Whether the reader has taken all its events before a mark.</summary>
    bool HasReached(WatchMark mark) => false;

    /// <summary>The next event if it is already here, else null.</summary>
    WatchEvent? TryTake();

    /// <summary>Waits until it may be worth calling <see cref="TryTake"/>.</summary>
    /// <param name="timeout">The longest wait.</param>
    /// <param name="cancellation">Ends the wait, without an exception.</param>
    ValueTask WaitAsync(TimeSpan timeout, CancellationToken cancellation);
}
