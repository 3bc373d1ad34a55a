using Flotilla.Contracts;
using Flotilla.Contracts.Http;
using Flotilla.Node.Network;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Raft;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Operations;

/// <summary>
/// Finds nodes that run on the wrong data directory. A shard's configuration names each member by its node name and by the id of its data
/// directory (the incarnation). A node with another directory was wiped or replaced, or belongs to another cluster that began with the same
/// flags and so has the same cluster id. Thread-safe.
/// </summary>
internal static class OtherDirectories
{
    /// <summary>One warning for each other node with such a directory.</summary>
    public static IReadOnlyList<StatusProblem> Warnings(IEnumerable<HostedReplica> replicas, IEnumerable<PeerLink> links)
    {
        // A replica without a leader may lack the entries with the newest members.
        var strangers = Strangers(
            replicas.Where(static replica => replica.Status is { MembershipIsTaken: false, Admitted: true, Leader.IsNone: false }), links);
        return
        [
            .. strangers.Select(static node => new StatusProblem(
                StatusProblem.Warning,
                $"Node {node} is not running on the data directory that the cluster knows for it, so its votes and acknowledgements "
                    + "don't count. Put the original directory back. If that one is lost, start the node with an empty one and --join, "
                    + "and remove the old member.",
                ShellLine.Flotilla("remove-node", node.Value))
            { Kind = StatusKinds.WrongDataDirectory, Node = node.Value })
        ];
    }

    /// <summary>
    /// Why this node's own directory seems to belong to another cluster; null if it does not. Two things must be true: a shard knows this
    /// node under another directory (<c>MembershipIsTaken</c>), and the replica here knows its peers under other directories too.
    /// </summary>
    public static string? Refusal(IEnumerable<HostedReplica> replicas, IEnumerable<PeerLink> links)
    {
        var strangers = Strangers(replicas.Where(static replica => replica.Status.MembershipIsTaken), links);
        return strangers.Count == 0
            ? null
            : $"belongs to another cluster: it knows {string.Join(" and ", strangers)}, but with other data directories";
    }

    /// <summary>The connected nodes whose data directory differs from the one in the configuration of any of these replicas.</summary>
    private static SortedSet<NodeId> Strangers(IEnumerable<HostedReplica> replicas, IEnumerable<PeerLink> links)
    {
        Hello[] peers = [.. links.Select(static link => link.Session?.Remote).OfType<Hello>().Where(static peer => !peer.IsRouter)];
        return [.. from replica in replicas
                   from peer in peers
                   where replica.Members.Find(peer.Node) is { Incarnation: { IsNone: false } known } && known != peer.Incarnation
                   select peer.Node];
    }
}
