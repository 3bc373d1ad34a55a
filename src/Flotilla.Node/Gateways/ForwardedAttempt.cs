using Flotilla.Calls;
using Flotilla.Node.Cluster;
using Flotilla.Node.Network;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Shards.Requests;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Gateways;

/// <summary>An attempt of another node's gateway at a replica here. The answer returns on the same stream.</summary>
internal sealed class ForwardedAttempt(in ReplicaRequest request, ulong id, PeerSession session, ShardRoute route, ClusterState cluster)
    : Attempt(in request)
{
    /// <inheritdoc/>
    public override void Complete(in Outcome outcome)
    {
        // Only a request that this node did not serve needs a hint where the leader is.
        var leader = outcome.Result.Code == ResultCode.NotLeader ? route.Leader.Leader : default;
        var http = cluster.HttpOf(leader);
        session.Reply(new CallReply(id, outcome.Result, outcome.Page, leader, http, outcome.Detail) { Mode = outcome.Mode });
    }
}
