using Flotilla.Calls;
using Flotilla.Node.Cluster;
using Flotilla.Node.Network;
using Flotilla.Raft;
using Flotilla.Topology;

namespace Flotilla.Node.Gateways;

/// <summary>The cluster as this process knows it, for Flotilla.Calls.</summary>
internal sealed class KnownCluster(ClusterState cluster, PeerTransport transport) : ICluster
{
    /// <inheritdoc/>
    public NodeId Self => cluster.Self;

    /// <inheritdoc/>
    public object News => cluster.TableChanged;

    /// <inheritdoc/>
    public IRoute? Of(ReadOnlySpan<byte> key) => cluster.Table.Of(key);

    /// <inheritdoc/>
    public IRoute? Of(ShardId shard) => cluster.Table.OfAny(shard);

    /// <inheritdoc/>
    public bool Reaches(NodeId node) => transport.LinkOf(node)?.Session is not null && cluster.IsAlive(node);

    /// <inheritdoc/>
    public bool IsSuspect(NodeId node) => transport.LinkOf(node)?.Streams.Any(static stream => stream.Activity.IsSuspect) == true;
}
