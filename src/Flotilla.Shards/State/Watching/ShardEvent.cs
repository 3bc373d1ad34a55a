using Flotilla.Raft;
using Flotilla.Topology;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.State.Watching;

/// <summary>The kinds of events. They are on the wire, so they are explicit and append-only.</summary>
public enum ShardEventKind : byte
{
    /// <summary>A record was written. <see cref="ShardEvent.Version"/> is its new version.</summary>
    Put = 1,

    /// <summary>A record was deleted. The version is its last one.</summary>
    Delete = 2,

    /// <summary>A record expired. The version is its last one.</summary>
    Expire = 3,

    /// <summary>
    /// The slots of <see cref="ShardEvent.Move"/> no longer change here, since they are leaving. Only for internal use:
    /// <see cref="EventLog.Read"/> never returns it.
    /// </summary>
    Frozen = 4,

    /// <summary>
    /// Slots arrived from shard <see cref="ShardEvent.Source"/>. Later events must wait until that shard's events up to
    /// its Freeze are delivered.
    /// </summary>
    Came = 5,

    /// <summary>The shard is retired, so no event follows.</summary>
    Ended = 6,
}

/// <summary>A change of a record by a shard's log, or a notice of a move.</summary>
/// <param name="Kind">The kind of event.</param>
/// <param name="After">The position after this event. It is always within an entry, never at its end.</param>
/// <param name="Key">The key; none for a notice.</param>
/// <param name="Value">The value of a put; otherwise none.</param>
/// <param name="Version">The version, as the kinds say. Its slot epoch is that of this log's shard, unless the record
/// arrived with its slot.</param>
/// <param name="Source">For <see cref="ShardEventKind.Came"/>, the shard that gave the slots.</param>
/// <param name="Move">For notices of moves, the entry of the source's log that began the move. For the end, 0 if the
/// shard never owned a slot, and so has no other events.</param>
public readonly record struct ShardEvent(
    ShardEventKind Kind, EventPosition After,
    ReadOnlyMemory<byte> Key, ReadOnlyMemory<byte> Value,
    Version Version, ShardId Source, LogIndex Move)
{
    /// <summary>The group of <see cref="Source"/>.</summary>
    public GroupId SourceGroup { get; init; }

    /// <summary>The event is a put whose value was left out, as <see cref="EventFilter.MaxValueBytes"/> allows.</summary>
    public bool IsValueOmitted { get; init; }

    /// <summary>The position just before this event, even if unwanted events precede it.</summary>
    public EventPosition Before => After with { Next = After.Next - 1 };

    /// <summary>The approximate size in bytes.</summary>
    public int Cost => 64 + Key.Length + Value.Length;

    /// <summary>Whether the slots came from this group, and not from another group with the same shard number.</summary>
    public bool IsFrom(ShardId shard, GroupId group) => Source == shard && (SourceGroup == default || SourceGroup == group);
}

/// <summary>Selects the keys that a reader wants.</summary>
/// <param name="Bytes">The key, or a prefix; empty for all.</param>
/// <param name="IsKey">Whether only exactly this key is wanted.</param>
public readonly record struct EventFilter(ReadOnlyMemory<byte> Bytes, bool IsKey)
{
    /// <summary>
    /// If set, the reader gets a put without its value if the value is longer than this, or is no longer kept.
    /// </summary>
    public int? MaxValueBytes { get; init; }

    /// <summary>Whether the reader has a gap if a put comes without its value.</summary>
    public bool NeedsAllValues => MaxValueBytes is null;

    /// <summary>Whether a key is wanted.</summary>
    public bool Takes(ReadOnlySpan<byte> key) => IsKey ? key.SequenceEqual(Bytes.Span) : key.StartsWith(Bytes.Span);

    /// <summary>Whether an event is wanted. Every reader gets the notices of arrived slots and of the shard's end.</summary>
    public bool Takes(in ShardEvent read) => read.Kind switch
    {
        ShardEventKind.Came or ShardEventKind.Ended => true,
        ShardEventKind.Frozen => false,
        _ => Takes(read.Key.Span),
    };
}
