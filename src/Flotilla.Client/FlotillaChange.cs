using Flotilla.Contracts.Http;

namespace Flotilla.Client;

/// <summary>What a watch reports.</summary>
public enum FlotillaChangeKind
{
    /// <summary>A record was written.</summary>
    Put,

    /// <summary>A record was deleted.</summary>
    Delete,

    /// <summary>A record's time to live has ended.</summary>
    Expire,

    /// <summary>No change: the watch runs, and all shards have a leader. Only with <see cref="FlotillaWatchOptions.Heartbeat"/>.</summary>
    Heartbeat,

    /// <summary>As <see cref="Heartbeat"/>, but the node knows no leader of some shard, so changes may be late.</summary>
    Stalled,
}

/// <summary>A change of a record.</summary>
/// <param name="Kind">What has happened.</param>
/// <param name="Key">The key; empty for a heartbeat.</param>
/// <param name="Value">The value of a put. Empty for other changes, and in a watch without values.</param>
/// <param name="Version">The new version of a put; else the version that the record had.</param>
/// <param name="Cursor">The position after this change, for <see cref="FlotillaWatchOptions.From"/>.</param>
public sealed record FlotillaChange(FlotillaChangeKind Kind, FlotillaBytes Key, FlotillaBytes Value, RecordVersion Version, string Cursor)
{
    /// <summary>For a put in a watch without values: the <see cref="ValueDigest"/> of the value. Else null.</summary>
    public string? Digest { get; init; }

    /// <inheritdoc cref="FlotillaRecord.Type"/>
    public string? Type { get; init; }
}

/// <summary>Where a watch begins, and what it reports.</summary>
public sealed record FlotillaWatchOptions
{
    /// <summary>The cursor of the last change that was handled. Default null: the watch begins now.</summary>
    public string? From { get; init; }

    /// <summary>Puts come with a digest instead of their value. Default false.</summary>
    public bool WithoutValues { get; init; }

    /// <summary>
    /// Also reports a heartbeat at this interval, 0.1 to 5 s. The first one says that the watch has begun, so that a scan after it
    /// misses nothing. After three missing heartbeats the watch continues at another endpoint. Default null: none are reported, and
    /// the interval is 5 s.
    /// </summary>
    public TimeSpan? Heartbeat { get; init; }
}
