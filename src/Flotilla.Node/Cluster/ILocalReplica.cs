using Flotilla.Topology.Descriptors;

namespace Flotilla.Node.Cluster;

/// <summary>A replica of this node, as far as routing and gossip need it. Any thread.</summary>
internal interface ILocalReplica
{
    /// <summary>A recent view of it.</summary>
    ReplicaStatus Status { get; }

    /// <summary>Has the shard published again with a newer version than this one, if the replica still leads in that term.</summary>
    /// <param name="version">The version.</param>
    /// <param name="isUrgent">The shard's routing may have changed.</param>
    void TellBeyond(DescriptorVersion version, bool isUrgent);
}
