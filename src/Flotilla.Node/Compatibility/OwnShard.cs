using Flotilla.Contracts;
using Flotilla.Node.Cluster;
using Flotilla.Node.Operations.Admin;
using Flotilla.Node.Operations.Shards;
using Flotilla.Node.Replicas;
using Flotilla.Raft;
using Flotilla.Topology;
using Flotilla.Wire.Peers;
using Microsoft.Extensions.Logging;

namespace Flotilla.Node.Compatibility;

/// <summary>
/// Gets a process that was started with <c>flotilla shard</c> the replica of its only shard, once the process belongs to a cluster. The
/// shard's first node creates the shard. Another node that was started with <c>--join</c> asks to be added to it. The task depends only on
/// durable state, so it continues after a crash, until there is a replica here. It then never runs again, because a node whose replica was
/// removed must not return by itself.
/// </summary>
/// <remarks>
/// How shards that are started separately form one cluster:
/// <list type="number">
/// <item>Only the first node of shard 1 begins a cluster. Before that it asks its <c>--peer-shards</c> (<c>JoinRequester</c>). If one of
/// them has a cluster, this data directory is new, and the node joins that cluster.</item>
/// <item>The first node of every other shard asks its peers until one of them belongs to a cluster, and joins it. Nodes that wait
/// themselves say so. So the order of the starts does not matter, as long as the named peers lead to shard 1.</item>
/// <item>Then it creates its shard, without slots. Before that it learns from the cluster whether the shard exists. So a new data
/// directory does not begin the shard a second time. If it does not hear of the shard in time, it creates another group with the
/// same number, which retires because it owns no slots (<see cref="SurplusShards"/>).</item>
/// <item>The shard becomes active once another shard has a live leader (<see cref="ShardController"/>), and gets its slots.</item>
/// <item>Each step is stored durably, and the group id depends only on the cluster, the number and the data directory. So a node
/// that was stopped between two steps continues, and creates nothing twice.</item>
/// </list>
/// </remarks>
/// <param name="single">The shard and number of the process.</param>
/// <param name="rpc">This node's RPC address.</param>
/// <param name="hasJoinFlag">The process was started with <c>--join</c>.</param>
/// <param name="cluster">The cluster as this process knows it.</param>
/// <param name="gossip">Knows whether this process has heard of all shards.</param>
/// <param name="host">The replicas here.</param>
/// <param name="admin">Creates the shard.</param>
/// <param name="changes">Asks to be added to it.</param>
/// <param name="log">Says what the process waits for.</param>
internal sealed class OwnShard(
    SingleShard single,
    HostPort rpc,
    bool hasJoinFlag,
    ClusterState cluster,
    Gossip gossip,
    ReplicaHost host,
    AdminServer admin,
    IClusterChanges changes,
    ILogger log)
    : PeriodicTask("the search for this process's shard")
{
    private static readonly TimeSpan Period = TimeSpan.FromMilliseconds(50);
    private static readonly TimeSpan JoinTimeout = TimeSpan.FromSeconds(5);

    private string? _loggedReason;

    /// <inheritdoc/>
    protected override async ValueTask<TimeSpan?> TickAsync(CancellationToken stop)
    {
        if (host.Replicas.Any(hosted => hosted.Genesis.Shard == single.Shard))
        {
            return null;
        }

        // Until this process has compared its list of shards with other nodes, it can't tell whether its shard exists.
        if (gossip.IsCompared)
        {
            await StepAsync(stop);
        }

        return Period;
    }

    private async Task StepAsync(CancellationToken stop)
    {
        var shardExists = cluster.Table.Of(single.Shard) is not null;
        if (!shardExists && cluster.IsRetired(single.Shard))
        {
            LogWaitReason("the shard was removed, and shard numbers can't be reused: start the process with another shard number");
        }
        else if (shardExists && hasJoinFlag)
        {
            var answer = await changes.AddNodeAsync(single.Name, rpc, ShardChoice.One(single.Shard), JoinTimeout).Until(stop);
            if (answer.Code is not (ChangeCode.Done or ChangeCode.UnderWay))
            {
                LogWaitReason(answer.Detail ?? answer.Code.ToString());
            }
        }
        else if (shardExists)
        {
            LogWaitReason(single.IsFirst
                ? "the shard exists already, and this data directory is new, so it can't bootstrap the shard. "
                    + $"Remove the old member and add this node: {ShellLine.Of("flotilla remove-node", single.Name.Value)}, "
                    + $"then curl -d 'nodeid={single.Number}&addr={rpc}' http://HOST:PORT/raft/join at another node of the shard"
                : $"it is waiting to be added as a member: curl -d 'nodeid={single.Number}&addr={rpc}' http://HOST:PORT/raft/join "
                    + "at another node of the shard");
        }
        else if (single.IsFirst && (hasJoinFlag || single.Peers.Count > 0))
        {
            var (code, detail) = await admin.HandleAsync(single.Shard, new CreateShard(cluster.Self), JoinTimeout);
            if (code != ChangeCode.Done)
            {
                LogWaitReason(detail ?? code.ToString());
            }
        }
        else
        {
            LogWaitReason("no node knows the shard: start its first node, or add it with /addshard");
        }
    }

    private void LogWaitReason(string reason)
    {
        if (!string.Equals(_loggedReason, reason, StringComparison.Ordinal))
        {
            _loggedReason = reason;
            log.OwnShardWaits(single.Shard, single.Name, reason);
        }
    }
}
