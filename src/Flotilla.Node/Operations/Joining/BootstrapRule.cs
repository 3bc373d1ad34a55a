using Flotilla.Node.Network;
using Flotilla.Raft;
using Flotilla.Shards;
using Flotilla.Storage.Identity;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Operations.Joining;

/// <summary>What an empty first node has found at the address of another node.</summary>
/// <param name="Member">The name and the RPC address of the other node.</param>
internal closed record ProbeResult(ClusterMember Member)
{
    /// <summary>The other node has no cluster.</summary>
    public sealed record Empty(ClusterMember Member, EmptyNode Node) : ProbeResult(Member);

    /// <summary>The other node belongs to a cluster.</summary>
    public sealed record InCluster(ClusterMember Member, JoinAnswer Cluster) : ProbeResult(Member);

    /// <summary>The other node has not answered, or has refused to.</summary>
    public sealed record Failed(ClusterMember Member, string Reason) : ProbeResult(Member);
}

/// <summary>How a running cluster is related to an empty first node.</summary>
internal enum ClusterMatch
{
    /// <summary>The cluster does not know the node's name, or began with another token.</summary>
    Unrelated,

    /// <summary>The cluster knows the node, but began with other flags. Only the operator can say that the node belongs there.</summary>
    OtherFlags,

    /// <summary>The cluster is the one that the node's flags describe.</summary>
    Same,
}

/// <summary>
/// Decides whether an empty first node joins a cluster, bootstraps a new one, or waits. A first node is one that is named in
/// <c>--initial-cluster</c>, and it is empty if its data directory belongs to no cluster yet. This class does no I/O.
/// <list type="number">
/// <item><b>A node that finds its cluster joins it</b>, and never bootstraps.</item>
/// <item><b>A bootstrap needs every first node.</b> Each must be empty, have the same flags, and agree.</item>
/// <item><b>Only the first node with the lowest name draws the bootstrap id.</b> The others get it as any joining node does. So a crash
/// leaves either no cluster, or one that the other first nodes can find.</item>
/// </list>
/// Safety does not depend on these rules, or on any wait: each bootstrap has another id, and <see cref="ClusterGuard"/> keeps them apart.
/// </summary>
/// <param name="self">This node.</param>
/// <param name="flags">The flags with which this node would bootstrap a cluster.</param>
internal sealed class BootstrapRule(NodeId self, GenesisFlags flags)
{
    /// <summary>The node that draws the bootstrap id.</summary>
    public NodeId Coordinator { get; } = flags.Members.Min(static member => member.Node);

    /// <inheritdoc cref="EmptyNode.FlagsHash"/>
    public ulong FlagsHash { get; } = flags.ComputeId();

    /// <summary>Compares a running cluster with this node's flags.</summary>
    public ClusterMatch Match(JoinAnswer cluster)
    {
        // With a single initial node the nonce is random. With several, it stands for their cluster token.
        var hasOtherToken = cluster.Members.Count > 1 && flags.Members.Count > 1 && cluster.Nonce != flags.Nonce;
        var knowsThisNode = cluster.Members.Concat(cluster.Nodes).Any(member => member.Node == self);
        if (hasOtherToken || !knowsThisNode)
        {
            return ClusterMatch.Unrelated;
        }

        // Addresses may have changed since the bootstrap, so only the names of the first nodes count.
        var firstNodes = cluster.Members.Select(static member => member.Node).ToHashSet();
        var hasSameFlags = firstNodes.SetEquals(flags.Members.Select(static member => member.Node))
            && cluster.Shards == flags.Shards && cluster.Replicas == flags.Replicas && cluster.Mode == flags.Mode;
        return hasSameFlags ? ClusterMatch.Same : ClusterMatch.OtherFlags;
    }

    /// <summary>Why the other first nodes allow no bootstrap now, in sentences; null if they do.</summary>
    public string? Refusal(IReadOnlyList<ProbeResult> others)
    {
        var reasons = others.Select(RefusalOf).OfType<string>().ToList();
        var missing = others.OfType<ProbeResult.Failed>().ToList();
        if (missing.Count > 0)
        {
            var names = string.Join(", ", missing.Select(static other => other.Member.Node));
            var causes = string.Join("; ", missing.Select(static other => $"{other.Member.Rpc}: {other.Reason.TrimEnd('.')}"));
            reasons.Add($"It is waiting for first contact with node {names}, since a new cluster needs all its initial nodes ({causes}).");
        }

        return reasons.Count == 0 ? null : string.Join(' ', reasons);
    }

    private string? RefusalOf(ProbeResult other)
    {
        var (name, address) = other.Member;
        return other switch
        {
            ProbeResult.InCluster { Cluster.ClusterId: var id } =>
                $"Node {name} belongs to cluster {id:x16}, which began with other flags or another token. Correct this node's flags, "
                    + $"or start it with --join {address} in place of them.",
            ProbeResult.Empty { Node.Self.Node: var found } when found != name =>
                $"Node {found} answers at {address}, not node {name}: check the addresses in --initial-cluster.",
            ProbeResult.Empty { Node.FlagsHash: 0 } =>
                $"Node {name} waits to join a cluster: start it with the same --initial-cluster as this node.",
            ProbeResult.Empty { Node: var node } when node.FlagsHash != FlagsHash =>
                $"Node {name} has other flags ({ClusterGuard.FlagsOnlyIn(node.Flags, flags.ToLines())}) than this node "
                    + $"({ClusterGuard.FlagsOnlyIn(flags.ToLines(), node.Flags)}): "
                    + "start all initial nodes with the same flags and release.",
            ProbeResult.Empty { Node.Refusal: { } refusal } => $"Node {name} {refusal}.",
            _ => null,
        };
    }
}
