using Flotilla.Node.Cluster;
using Flotilla.Node.Network;
using Flotilla.Node.Replicas;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Raft;
using Flotilla.Shards;
using Flotilla.Shards.Hosting;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Node.Operations.Admin;

/// <summary>The parts of a node that the handlers of administrative requests use.</summary>
/// <param name="Cluster">The cluster as this node knows it.</param>
/// <param name="Transport">The streams to other nodes.</param>
/// <param name="Gossip">Knows the owners of slots, and whether this node may have missed news.</param>
/// <param name="Replicas">The replicas here.</param>
/// <param name="Survey">What placement knows of the nodes.</param>
/// <param name="Adoption">Invites nodes that belong to no cluster.</param>
/// <param name="Grants">Decides which copies of replicas this node accepts.</param>
/// <param name="OnlyShard">The only shard that this process may host; null for any.</param>
internal sealed record AdminServices(
    ClusterState Cluster, PeerTransport Transport, Gossip Gossip, LocalReplicas Replicas, FleetSurvey Survey, NodeAdoption Adoption,
    CopyGrants Grants, ShardId? OnlyShard);

/// <summary>The context in which one administrative request is handled.</summary>
/// <param name="services">The parts of this node.</param>
/// <param name="shard">The shard that the request is for.</param>
/// <param name="receiver">Who must execute the request.</param>
/// <param name="local">The shard's replica here; null for <see cref="Receiver.Node"/>.</param>
/// <param name="timeout">How long the sender waits for the reply.</param>
internal sealed class AdminContext(AdminServices services, ShardId shard, Receiver receiver, HostedReplica? local, TimeSpan timeout)
{
    /// <summary>The parts of this node.</summary>
    public AdminServices Services => services;

    /// <summary>The cluster as this node knows it.</summary>
    public ClusterState Cluster => services.Cluster;

    /// <summary>The shard that the request is for.</summary>
    public ShardId Shard => shard;

    /// <summary>The shard's replica here.</summary>
    public HostedReplica Local => local ?? throw new InvalidOperationException("A request for a node has no replica.");

    /// <summary>The shard and the Raft group of <see cref="Local"/>.</summary>
    public ShardKey Key => new(shard, Local.Genesis.Group.Value);

    /// <summary>How long the sender waits for the reply.</summary>
    public TimeSpan Timeout => timeout;

    /// <summary>
    /// Runs the step that decides the reply on the replica's event loop, where it must not wait. If the request is for the leader, the step
    /// runs only while the replica leads.
    /// </summary>
    public Task<AdminReply> ReplyOnLoopAsync(Func<Replica, ClockReading, AdminReply> step) => Local.RunOnLoopAsync(
        (replica, clock) => receiver == Receiver.Leader && replica.Raft.Role != Role.Leader ? AdminReply.NotLeader : step(replica, clock),
        otherwise: AdminReply.LoopTimedOut,
        timeout);
}
