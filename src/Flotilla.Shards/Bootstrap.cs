using Flotilla.Raft;

namespace Flotilla.Shards;

/// <summary>One of the nodes that created a cluster, as it was at that time.</summary>
/// <param name="Node">The node's name.</param>
/// <param name="Incarnation">Identifies the node's data directory. It is cleared once the node is known to have started.</param>
/// <param name="Zone">The node's zone at that time; null for none.</param>
public readonly record struct FirstNode(NodeId Node, Incarnation Incarnation, string? Zone);

/// <summary>The one event in which the first nodes created a cluster. Clusters that began below format level 10 have none.</summary>
/// <param name="Id">A random number, never 0. It is a part of the cluster id, so a second bootstrap creates another cluster.</param>
/// <param name="FirstNodes">The nodes that took part.</param>
public sealed record Bootstrap(ulong Id, IReadOnlyList<FirstNode> FirstNodes)
{
    /// <summary>Whether a data directory took part. Only such a directory may start the first Raft groups.</summary>
    public bool Includes(NodeId node, Incarnation incarnation) =>
        FirstNodes.Any(first => first.Node == node && first.Incarnation == incarnation);

    /// <summary>
    /// This bootstrap without the data directories of nodes that are known to have started. If such a directory is empty again, it was
    /// restored from an image, and must not start the groups a second time.
    /// </summary>
    public Bootstrap WithoutStarted(Func<NodeId, bool> hasStarted) =>
        new(Id, [.. FirstNodes.Select(first => hasStarted(first.Node) ? first with { Incarnation = default } : first)]);
}
