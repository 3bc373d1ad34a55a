using Flotilla.Raft;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Calls;

/// <summary>
/// The current routing information of a <i>gateway</i>: a node or router that forwards the requests of clients to shards.
/// </summary>
public interface ICluster
{
    /// <summary>This process: a node with replicas, or a router without any.</summary>
    NodeId Self { get; }

    /// <summary>
    /// A token that the host can wait on, and that is replaced when slots move to other shards. Read it before the routes, so that no
    /// change is missed.
    /// </summary>
    object? News { get; }

    /// <summary>The shard that owns a key's slot; null if it is not known yet.</summary>
    IRoute? Of(ReadOnlySpan<byte> key);

    /// <summary>The shard with a number, which may be retired; null if it is unknown.</summary>
    IRoute? Of(ShardId shard);

    /// <summary>Another node is alive, and a stream to it is open.</summary>
    bool Reaches(NodeId node);

    /// <summary>A request to the node had no answer in time, and nothing has arrived from the node since.</summary>
    bool IsSuspect(NodeId node);
}

/// <summary>What a gateway knows about one shard now.</summary>
public interface IRoute
{
    /// <summary>The shard.</summary>
    ShardId Shard { get; }

    /// <summary>The shard's Raft group.</summary>
    GroupId Group { get; }

    /// <summary>The shard's leader, or none if unknown, and a change notification that is replaced when the leader changes.</summary>
    (NodeId Node, object? News) Leader { get; }

    /// <summary>The shard's voters.</summary>
    IReadOnlyList<NodeId> Voters { get; }

    /// <summary>The shard's replication mode.</summary>
    ShardMode Mode { get; }

    /// <summary>The voters in the in-sync set; null for all voters.</summary>
    IReadOnlyList<NodeId>? InSync { get; }

    /// <summary>
    /// While the shard runs in a leaderless mode (quorum or async): the voters, any of which executes calls. Otherwise empty.
    /// </summary>
    IReadOnlyList<NodeId> EpochVoters { get; }

    /// <summary>This process has a replica of the shard.</summary>
    bool IsHere { get; }

    /// <summary>This replica votes, so it may serve reads. A learner may be far behind, and a removed replica stays behind.</summary>
    bool ReadsHere { get; }

    /// <summary>This replica has not caught up since its start. A linearizable read would wait for that, perhaps for minutes.</summary>
    bool IsCatchingUpHere => false;

    /// <summary>For a new shard: the initial replicas that the local replica must still hear from before the shard can start.</summary>
    IReadOnlyList<NodeId> Awaited { get; }
}
