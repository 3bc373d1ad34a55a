using Flotilla.Node.Access;
using Flotilla.Node.Cluster;
using Flotilla.Node.Gateways;
using Flotilla.Node.Operations.Admin;
using Flotilla.Node.Replicas;
using Flotilla.Raft;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Peers;
using Microsoft.Extensions.Logging;

namespace Flotilla.Node.Operations.Shards;

/// <summary>
/// Creates the shards that <c>--shards-per-node</c> requires, so that a new node gets some of the slots. Shards that began here
/// still count after an operator has removed them. If the cluster already has enough shards for its number of nodes, none is
/// created. So a node that replaces another one, or returns with an empty disk, uses the existing shards.
/// </summary>
/// <remarks>
/// Each shard takes the next number that is free, as far as known here. Two nodes that are added at the same time may take the same
/// number. One of the two shards then retires (<see cref="SurplusShards"/>), and its node creates another. That may happen late, so
/// this task never ends.
/// </remarks>
internal sealed class NodeShards(
    int shardsPerNode, ClusterState cluster, Gossip gossip, ClusterStatusSource statusSource, ReplicaHost host, AdminServer admin,
    ILogger log)
    : PeriodicTask("the creation of this node's shards")
{
    private static readonly TimeSpan Period = TimeSpan.FromMilliseconds(500);

    private string? _loggedDetail;

    /// <inheritdoc/>
    protected override async ValueTask<TimeSpan?> TickAsync(CancellationToken stop)
    {
        await ReconcileAsync();
        return Period;
    }

    private async Task ReconcileAsync()
    {
        if (!gossip.IsCompared || !cluster.MayHoldReplicas(cluster.Self))
        {
            return; // This node may not know all shards yet, or has not been admitted.
        }

        var createdHere = host.BeganHere.Count(shard => !IsReplaced(shard.Shard, shard.Group));
        if (createdHere >= shardsPerNode)
        {
            return;
        }

        var status = statusSource.Now;
        if (status.Shards.Count >= shardsPerNode * status.Nodes.Count)
        {
            return;
        }

        var nextShard = new ShardId(cluster.HighestShard.Value + 1);
        var (code, detail) = await admin.HandleAsync(nextShard, new CreateShard(cluster.Self), Period);
        if (code != ChangeCode.Done && !string.Equals(_loggedDetail, detail, StringComparison.Ordinal))
        {
            _loggedDetail = detail;
            log.NodeGetsNoShard(detail ?? code.ToString());
        }
    }

    /// <summary>The shard retired because another group has its number.</summary>
    private bool IsReplaced(ShardId shard, GroupId group) =>
        cluster.Table.Of(shard) is { } current && current.Group != group && cluster.IsRetired(new ShardKey(shard, group.Value));
}
