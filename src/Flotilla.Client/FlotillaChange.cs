using Flotilla.Contracts.Http;

namespace Flotilla.Client;

/// <summary>The kinds of events that a watch reports.</summary>
public enum FlotillaChangeKind
{
    /// <summary>A record was written.</summary>
    Put,

    /// <summary>A record was deleted.</summary>
    Delete,

    /// <summary>A record expired.</summary>
    Expire,

    /// <summary>
    /// No record changed. The watch is running, and all shards have a leader. Reported only if <see cref="FlotillaWatchOptions.Heartbeat"/>
    /// is set.
    /// </summary>
    Heartbeat,

    /// <summary>
    /// Reported instead of <see cref="Heartbeat"/> while the node knows no leader for at least one shard, or a shard can't write that its
    /// records have expired. Changes may be delayed.
    /// </summary>
    Stalled,
}

/// <summary>An event of a watch: a change to a record, or a heartbeat.</summary>
/// <param name="Kind">The kind of event.</param>
/// <param name="Key">The key of the record; empty for a heartbeat.</param>
/// <param name="Value">The value that a put wrote. Empty for other events, and if the watch was started with <c>WithoutValues</c>.</param>
/// <param name="Version">For a put, the new version. For a delete or an expiry, the last version of the record.</param>
/// <param name="Cursor">The position after this event. Pass it as <see cref="FlotillaWatchOptions.From"/> to resume the watch from
/// here.</param>
public sealed record FlotillaChange(FlotillaChangeKind Kind, FlotillaBytes Key, FlotillaBytes Value, RecordVersion Version, string Cursor)
{
    /// <summary>
    /// Gets the <see cref="ValueDigest"/> of the value that a put wrote, if the watch was started with <c>WithoutValues</c>; otherwise
    /// null.
    /// </summary>
    public string? Digest { get; init; }

    /// <inheritdoc cref="FlotillaRecord.Type"/>
    public string? Type { get; init; }
}

/// <summary>Options that control where a watch starts and what it reports.</summary>
public sealed record FlotillaWatchOptions
{
    /// <summary>
    /// Gets the cursor to resume from, normally that of the last change that you processed. The default is null, which reports only changes
    /// made after the watch has started.
    /// </summary>
    public string? From { get; init; }

    /// <summary>Gets whether puts are reported with a digest of the value instead of the value itself. The default is false.</summary>
    public bool WithoutValues { get; init; }

    /// <summary>
    /// Gets the interval at which the watch reports heartbeats, from 0.1 to 5 seconds. The default is null, which reports none.
    /// </summary>
    /// <remarks>
    /// The first heartbeat confirms that the watch has started, so no change is missed if you scan the records after it. If three
    /// heartbeats in a row are missing, the watch fails over to another endpoint. With the default, the client still receives a heartbeat
    /// every 5 seconds for this purpose.
    /// </remarks>
    public TimeSpan? Heartbeat { get; init; }
}
