using Flotilla.Node.Cluster;
using Flotilla.Node.Network;
using Flotilla.Raft;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Hosting.Memory;
using Flotilla.Shards.Hosting.Moves;
using Flotilla.Topology;

namespace Flotilla.Node.Replicas.Loops;

/// <summary>What the loops need of the node, and what they tell it. Their threads call it, so it must not block.</summary>
internal interface ILoopHost
{
    /// <summary>Why the node accepts no new writes, for clients; null while it does.</summary>
    string? NoWritesBecause { get; }

    /// <summary>Why the node accepts no new writes to registers, for clients; null while it does.</summary>
    string? NoRegisterWritesBecause { get; }

    /// <summary>Whether the replicas of this node avoid leadership.</summary>
    bool AvoidsLeadership { get; }

    /// <summary>The replicas of this node can't store new entries.</summary>
    bool IsFull { get; }

    /// <summary>Why the node makes no progress, for clients; null while it does.</summary>
    string? StalledBecause { get; }

    /// <summary>The living nodes without memory for more records.</summary>
    MemoryLevels Memory { get; }

    /// <summary>The size of a loop's changed records at which a checkpoint is due at the latest.</summary>
    long CheckpointBytes { get; }

    /// <inheritdoc cref="ClusterClock.Peers"/>
    PeerClocks Clocks { get; }

    /// <summary>See <see cref="Shards.Admission.Admission.LimitBatches"/>.</summary>
    long MaxBatchBytes { get; }

    /// <summary>How many replicas share this node's memory; 1 at least.</summary>
    int ReplicaCount { get; }

    /// <inheritdoc cref="Shards.Admission.CapacityRules.IsDiskVeryLow"/>
    bool IsDiskVeryLow { get; }

    /// <summary>See <see cref="Shards.Admission.Admission.MaxIdempotencyBytes"/>.</summary>
    long? MaxIdempotencyBytes { get; }

    /// <summary>Whether another voter of a shard is alive, and reports no trouble.</summary>
    bool HasWillingVoter(ShardId shard);

    /// <summary>
    /// Sends messages to peers in order, and the answers that wait for them; may drop them. It must not keep the list.
    /// </summary>
    void Send(List<OutboundMessage> messages);

    /// <summary>Sends messages about moves to the leaders of other groups; may drop them. It must not keep the list.</summary>
    void Send(IReadOnlyList<(ShardId Shard, GroupId Group, MoveMessage Message)> messages);

    /// <summary>Sends a loop's heartbeat to nodes; may drop it. It must not keep the list.</summary>
    void Beat(IReadOnlyList<NodeId> to, uint loop);

    /// <summary>Role, term or known leader of a replica changed.</summary>
    void RoleChanged(HostedReplica hosted);

    /// <summary>A replica's configuration changed, or the newest one that it knows to be committed.</summary>
    void ConfigurationChanged(HostedReplica hosted);

    /// <summary>The applied state of a replica's shard changed.</summary>
    void ShardChanged(AppliedShard shard);

    /// <summary>The node can't continue.</summary>
    void Fail(Exception reason);
}
