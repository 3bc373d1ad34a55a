using Flotilla.Contracts;
using Flotilla.Contracts.Http;
using Flotilla.Node.Network;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Raft;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Operations;

/// <summary>
/// Finds nodes whose data directory is not the one that is the member. It was wiped or replaced, or belongs to another cluster
/// that began with the same flags and so has the same id. Thread-safe.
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
    /// Why this node's directory seems to belong to another cluster: other directories are the members, and the other nodes are not
    /// the ones that it knows. Null if it does not.
    /// </summary>
    public static string? Refusal(IEnumerable<HostedReplica> replicas, IEnumerable<PeerLink> links)
    {
        var strangers = Strangers(replicas.Where(static replica => replica.Status.MembershipIsTaken), links);
        return strangers.Count == 0
            ? null
            : $"belongs to another cluster: it knows {string.Join(" and ", strangers)}, but with other data directories";
    }

    private static SortedSet<NodeId> Strangers(IEnumerable<HostedReplica> replicas, IEnumerable<PeerLink> links)
    {
        Hello[] peers = [.. links.Select(static link => link.Session?.Remote).OfType<Hello>().Where(static peer => !peer.IsRouter)];
        return [.. from replica in replicas
                   from peer in peers
                   where replica.Members.Find(peer.Node) is { Incarnation: { IsNone: false } known } && known != peer.Incarnation
                   select peer.Node];
    }
}
