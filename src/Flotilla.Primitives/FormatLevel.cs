namespace Flotilla.Primitives;

/// <summary>
/// The format levels, and the features of the newest one (docs/internals/format-levels.md). A group's configuration names the level of its
/// log. A release serves at its predecessor's level and at its own, so that nodes of both can run in one cluster. It writes a new format
/// only once the group has reached the new level (<c>Configuration.Level</c>).
/// </summary>
/// <remarks>Data of older levels is read by the <see cref="ReplayRule"/>s, and converted before it is served.</remarks>
public static class FormatLevel
{
    /// <summary>All formats from before there were levels. Logs, snapshots and processes that name no level have this one.</summary>
    public const int First = 1;

    /// <summary>The lowest level at which this release serves: that of the release before it. Older data is converted to it.</summary>
    public const int Oldest = 10;

    /// <summary>From this level on, a renewal of versions raises the epochs of the shard's slots to the time.</summary>
    public const int RenewedSlots = 11;

    /// <summary>From this level on, a recovered shard serves its slots only after it has compared them with all other shards.</summary>
    public const int SlotRepair = 11;

    /// <summary>From this level on, all processes refuse the certificates of a removed node, and adding the node ends that.</summary>
    public const int RemovalEndsAccess = 11;

    /// <summary>From this level on, a client gets cursors to start a retry or a purge, and to search all keys for queues.</summary>
    public const int QueueCursors = 11;

    /// <summary>From this level on, a pattern of SORT in the sharded Redis database can't name a key of another database.</summary>
    public const int SeparateDatabases = 11;

    /// <summary>From this level on, OBJECT IDLETIME and a stream read without COUNT fail instead of giving a wrong reply.</summary>
    public const int WholeReplies = 11;

    /// <summary>From this level on, a log may hold the Redis commands that give the fields of a hash a TTL.</summary>
    public const int FieldExpiry = 11;

    /// <summary>From this level on, BITCOUNT and BITPOS reject an invalid range even if the key is missing.</summary>
    public const int CheckedBitRanges = 11;

    /// <summary>From this level on, one request can carry the pipelined Redis commands of several slots, in their order.</summary>
    public const int OrderedPipelines = 11;

    /// <summary>From this level on, <c>WATCH</c> notices that a missing key of the sharded database was created and deleted.</summary>
    public const int WatchedMissingKeys = 11;

    /// <summary>The highest level, at which new clusters start.</summary>
    public const int Newest = 11;

    /// <summary>The limit of the encoding.</summary>
    public const int Max = byte.MaxValue;
}
