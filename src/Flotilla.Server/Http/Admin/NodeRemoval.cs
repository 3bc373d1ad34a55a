using Flotilla.Contracts.Security;
using Flotilla.Node;
using Flotilla.Node.Access;
using Flotilla.Raft;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Peers;

namespace Flotilla.Server.Http.Admin;

/// <summary>Removes a node whose machine or private key may be compromised, and revokes its certificates.</summary>
/// <remarks>
/// The certificates are revoked as soon as every shard has a majority without the node, even if a shard can't remove it yet. Revoking them
/// earlier would take away a vote that a shard still needs, and could stop that shard permanently. An example is a shard with two voters,
/// which needs both votes to commit the removal of one of them.
/// </remarks>
internal sealed class NodeRemoval(IClusterChanges changes, UserChanges users, IGateway gateway)
{
    private static readonly TimeSpan RevokeTimeout = TimeSpan.FromSeconds(5);

    /// <summary>
    /// Removes the node and revokes its certificates. A repeated call also revokes the certificates issued since the last one.
    /// </summary>
    public async Task<ChangeAnswer> RunAsync(NodeId node, TimeSpan timeout)
    {
        if (users.RefusalToRevoke is { } tooEarly)
        {
            return tooEarly;
        }

        var removal = await changes.RemoveNodeAsync(node, ShardChoice.All, timeout, atOnce: true);
        if (removal.Code != ChangeCode.Done && IsNeededForMajority(gateway.Status, node))
        {
            if (removal.Code == ChangeCode.UnderWay)
            {
                return removal;
            }

            return removal with
            {
                Detail = $"{removal.Detail} The certificates of {node} are still accepted, since a shard would lack a majority without it. "
                    + "To revoke them anyway, stop the node, and run the same command again.",
            };
        }

        var revocation = await users.RevokeCertificatesAsync(
            [new Identity(IdentityKind.Node, node.Value), new Identity(IdentityKind.Router, node.Value)], RevokeTimeout);
        return (removal.Code, revocation.Code) switch
        {
            // No shard knows the name: it is a router, or a node that was removed earlier. Only the certificates had to be revoked.
            (ChangeCode.Unknown, ChangeCode.Done) => new(ChangeCode.Done, [], null) { IsRevoked = true },
            (ChangeCode.Done or ChangeCode.UnderWay, ChangeCode.Done) => removal with { IsRevoked = true },
            (_, ChangeCode.Done) => removal with { Detail = $"{removal.Detail} The certificates of {node} are refused from now on." },
            _ => revocation with
            {
                Shards = removal.Shards,
                Detail = $"The certificates of {node} are still accepted: {revocation.Detail} Run the same command again.",
            },
        };
    }

    /// <summary>Whether a shard has a majority only with this node.</summary>
    private static bool IsNeededForMajority(ClusterStatus status, NodeId node)
    {
        var othersAlive = status.Nodes.Where(static known => known.Alive).Select(static known => known.Node).ToHashSet();
        if (!othersAlive.Remove(node))
        {
            return false; // The node is down, so no majority depends on it.
        }

        return status.Shards.Any(shard =>
            shard.Voters.Contains(node) && shard.Voters.Count(othersAlive.Contains) * 2 <= shard.Voters.Count);
    }
}
