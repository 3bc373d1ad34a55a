namespace Flotilla.Primitives;

/// <summary>
/// The format levels up to <see cref="FormatLevel.Oldest"/> at which stored data changed its meaning. An old log entry must do what it did
/// when it was written, so these rules stay for ever. Only decoders and the code that applies entries may use them: all other code runs at
/// <see cref="FormatLevel.Oldest"/> or above.
/// </summary>
public static class ReplayRule
{
    /// <summary>Clusters with a newer ring than the first begin at this level or above. A higher first level is part of their id.</summary>
    public const int Ring = 3;

    /// <summary>From this level on, idempotency keys and sessions outlive an outage.</summary>
    public const int Outages = 6;

    /// <summary>From this level on, a recovery renews the versions.</summary>
    public const int Renewal = 6;

    /// <summary>From this level on, a recovery says which entries were certainly committed (<c>Configuration.Confirmed</c>).</summary>
    public const int Recovery = 7;

    /// <summary>From this level on, replicas keep a checksum of what they applied, and a configuration marks those that differ.</summary>
    public const int Checksums = 8;

    /// <summary>From this level on, a Redis transaction that exceeds a limit fails as a whole.</summary>
    public const int WholeTransactions = 8;

    /// <summary>From this level on, records may be lists, sets, sorted sets, streams, and hashes with pages.</summary>
    public const int Collections = 8;

    /// <summary>From this level on, keys that begin with <c>{redis:</c> may belong to Redis databases.</summary>
    public const int RedisDatabases = 8;

    /// <summary>
    /// From this level on, one command at a limit refuses its whole transaction, and the result of commands that were not run has a cause.
    /// </summary>
    public const int EntryLimits = 9;

    /// <summary>From this level on, a configuration marks moving and drained members, and says which removed replicas are kept.</summary>
    public const int Placement = 9;

    /// <summary>From this level on, each write changes the mark of its slot, which guards the writes of scripts.</summary>
    public const int ScriptGuards = 9;

    /// <summary>From this level on, HSCAN and XREAD heed their counts, and trimming with ~ heeds the size of entries.</summary>
    public const int RedisCounts = 9;

    /// <summary>From this level on, each Redis batch has a seed of its own for commands that pick random members.</summary>
    public const int BatchSeeds = 10;

    /// <summary>From this level on, the checksum takes the edits of a collection's elements, and not the whole pages.</summary>
    public const int EditChecksums = 10;
}
