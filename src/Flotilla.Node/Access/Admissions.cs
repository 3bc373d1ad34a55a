using Flotilla.Node.Cluster;
using Flotilla.Raft;
using Flotilla.Shards.State.Quotas;

namespace Flotilla.Node.Access;

/// <summary>Which nodes may get replicas.</summary>
internal static class Admissions
{
    /// <summary>
    /// Whether a node may get replicas. When rights are checked, a certificate alone is not enough: it must be one of the first nodes, or
    /// an operator has added it, or it has shown a join token.
    /// </summary>
    public static bool MayHoldReplicas(this ClusterState cluster, NodeId node) =>
        !cluster.ChecksPermissions
        || cluster.FirstNodes.Contains(node)
        || cluster.Table.Shards.Any(route => route.Members.Contains(node))
        || AccessRules.Of(cluster.Access.State).Admits(node.Value);

    /// <summary>Whether an operator has paused healing and balancing. That is kept beside the users.</summary>
    public static bool IsPlacementPaused(this ClusterState cluster) => AccessRules.Of(cluster.Access.State).IsPlacementPaused;

    /// <summary>How much longer a node is in maintenance, by this process's clock; zero if it is not.</summary>
    public static TimeSpan MaintenanceLeftOf(this ClusterState cluster, NodeId node) =>
        AccessRules.Of(cluster.Access.State).Maintenance is { } ends && ends.TryGetValue(node.Value, out var endMs)
            ? TimeSpan.FromMilliseconds(Math.Max(0, endMs - Machine.Current.GetUtcNow().ToUnixTimeMilliseconds()))
            : TimeSpan.Zero;

    /// <summary>The newest table of quotas that this process has heard of. That too is kept beside the users.</summary>
    public static QuotaTable Quotas(this ClusterState cluster) => AccessRules.Of(cluster.Access.State).Quotas;
}
