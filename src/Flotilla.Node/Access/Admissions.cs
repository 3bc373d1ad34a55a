using Flotilla.Node.Cluster;
using Flotilla.Raft;
using Flotilla.Shards.State.Quotas;

namespace Flotilla.Node.Access;

/// <summary>Reads the settings that are stored with the users: admitted nodes, paused placement, maintenance and quotas.</summary>
internal static class Admissions
{
    /// <summary>
    /// Whether a node may get replicas. When permissions are checked, a certificate alone is not enough: the node must be one of the
    /// initial nodes, have been added by an operator, or have presented a join token.
    /// </summary>
    public static bool MayHoldReplicas(this ClusterState cluster, NodeId node) =>
        !cluster.ChecksPermissions
        || cluster.FirstNodes.Contains(node)
        || cluster.Table.Shards.Any(route => route.Members.Contains(node))
        || AccessRules.Of(cluster.Access.State).Admits(node.Value);

    /// <summary>Whether an operator has removed a node, or has begun to, and the node was not admitted again since.</summary>
    public static bool HasRemovalOf(this ClusterState cluster, NodeId node) =>
        AccessRules.Of(cluster.Access.State).RemovedAt(node.Value) is not null;

    /// <summary>Whether an operator has paused healing and balancing. The flag is stored in the access document, with the users.</summary>
    public static bool IsPlacementPaused(this ClusterState cluster) => AccessRules.Of(cluster.Access.State).IsPlacementPaused;

    /// <summary>How much longer a node is in maintenance, by this process's clock; zero if it is not.</summary>
    public static TimeSpan MaintenanceLeftOf(this ClusterState cluster, NodeId node) =>
        AccessRules.Of(cluster.Access.State).Maintenance is { } ends && ends.TryGetValue(node.Value, out var endMs)
            ? TimeSpan.FromMilliseconds(Math.Max(0, endMs - Machine.Current.GetUtcNow().ToUnixTimeMilliseconds()))
            : TimeSpan.Zero;

    /// <summary>The newest table of quotas that this process knows. It is stored in the access document, with the users.</summary>
    public static QuotaTable Quotas(this ClusterState cluster) => AccessRules.Of(cluster.Access.State).Quotas;
}
