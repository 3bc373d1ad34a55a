using Flotilla.Primitives;
using Flotilla.Topology;

namespace Flotilla.Node;

/// <summary>How a shard replicates its writes.</summary>
public enum ShardReplication : byte
{
    /// <summary>Through the leader's log, in the modes <c>raft</c>, <c>sync</c> and <c>chain</c>.</summary>
    Log,

    /// <summary>Without a leader, in the modes <c>quorum</c> and <c>async</c>. The shard executes only requests for single keys.</summary>
    Registers,
}

/// <summary>Which requests a shard can execute, as far as this node knows. The shard itself may already be further.</summary>
/// <param name="Level">The <see cref="FormatLevel"/> of the shard's log.</param>
/// <param name="Replication">How the shard replicates its writes now.</param>
public readonly record struct ShardCapabilities(int Level, ShardReplication Replication)
{
    /// <summary>The capabilities to assume when nothing is known about the shards: those of the oldest format level.</summary>
    public static ShardCapabilities Minimal => new(FormatLevel.Oldest, ShardReplication.Log);

    /// <summary>The shard; the default value if it is not known.</summary>
    public ShardId Shard { get; init; }

    /// <summary>True if the shard uses its log. Only then it executes Redis commands and transactions.</summary>
    public bool UsesLog => Replication == ShardReplication.Log;

    /// <summary>Whether the shard uses its log, and that log has reached the format level of a feature.</summary>
    public bool LogSupports(int level) => UsesLog && Level >= level;
}
