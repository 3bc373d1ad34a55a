namespace Flotilla.Topology.Descriptors;

/// <summary>
/// The state of a shard (docs/internals/sharding.md, "Life of a shard"). Explicit and append-only: on the wire, on disk, in logs.
/// </summary>
public enum ShardState : byte
{
    /// <summary>The shard serves the slots that it owns, but is not on the ring yet.</summary>
    Joining = 1,

    /// <summary>The shard is on the ring.</summary>
    Active = 2,

    /// <summary>The shard is off the ring, and gives its slots away.</summary>
    Leaving = 3,

    /// <summary>The shard owns nothing. That is final, unless a recovery needs the records that the shard still has.</summary>
    Retired = 4,
}

/// <summary>How a shard replicates (docs/operate/modes.md). Explicit and append-only.</summary>
public enum ShardMode : byte
{
    /// <summary>A majority has the write; the default.</summary>
    Raft = 1,

    /// <summary>A majority has the write, and also every member of the in-sync set.</summary>
    Sync = 2,

    /// <summary>As <see cref="Sync"/>, but replicas relay entries to each other.</summary>
    Chain = 3,

    /// <summary>Leaderless: a majority has the write.</summary>
    Quorum = 4,

    /// <summary>Leaderless: one replica has the write.</summary>
    Async = 5,
}
