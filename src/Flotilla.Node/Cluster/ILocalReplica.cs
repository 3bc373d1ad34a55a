using Flotilla.Topology.Descriptors;

namespace Flotilla.Node.Cluster;

/// <summary>A replica of this node, as far as routing and gossip need it. Any thread.</summary>
internal interface ILocalReplica
{
    /// <summary>A recent status of the replica.</summary>
    ReplicaStatus Status { get; }

    /// <summary>Republishes the shard's descriptor with a version above the given one, if the replica still leads in that term.</summary>
    /// <param name="version">The version to supersede.</param>
    /// <param name="isUrgent">Whether the shard's routing may have changed.</param>
    void TellBeyond(DescriptorVersion version, bool isUrgent);
}
