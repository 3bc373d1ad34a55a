using Flotilla.Contracts;
using Flotilla.Node.Access;
using Flotilla.Node.Cluster;
using Flotilla.Raft;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Operations.Admin;

/// <summary>The command <c>add-node</c>: sends <see cref="AddMember"/> or <see cref="AdmitNode"/> to the leaders of the shards.</summary>
/// <param name="cluster">The cluster as this process knows it.</param>
/// <param name="shards">Sends the requests.</param>
/// <param name="survey">Knows how many replicas a shard should have.</param>
/// <param name="document">Records which nodes are admitted, if access control is on.</param>
internal sealed class AddNode(ClusterState cluster, ShardFanOut shards, FleetSurvey survey, UserChanges document)
{
    private static readonly TimeSpan AdmissionTimeout = TimeSpan.FromSeconds(1);

    /// <inheritdoc cref="IClusterChanges.AddNodeAsync"/>
    public async Task<ChangeAnswer> RunAsync(NodeId node, HostPort? address, ShardChoice choice, TimeSpan timeout)
    {
        if (address is null && !cluster.Nodes.ContainsKey(node))
        {
            return new ChangeAnswer(ChangeCode.Unknown, [], $"No node {node} is known: give its RPC address.");
        }

        // The certificates of a removed node must be accepted again before any shard can reach that node.
        if (cluster.HasRemovalOf(node) && await document.AdmitAsync(node.Value, AdmissionTimeout) is { Code: not ChangeCode.Done } failure)
        {
            return failure;
        }

        if (choice.Only is not null)
        {
            return await shards.FollowAsync(choice, timeout, new AddMember(node, address?.ToString()));
        }

        // A node with a zone is only admitted, in all shards, and automatic placement then gives it replicas.
        var deadline = NodeClock.After(timeout);
        var request = new AdmitNode(node, address?.ToString());
        var answer = await shards.FollowAsync(cluster.PlacesReplicasAt(node) ? ShardChoice.All : choice, timeout, request);
        if (answer.Code != ChangeCode.Done || !cluster.PlacesReplicasAt(node))
        {
            return answer;
        }

        // With access control, the document of users must also record that the node may hold replicas.
        var admission = cluster.ChecksPermissions ? await document.AdmitAsync(node.Value, AdmissionTimeout) : answer;
        var result = admission.Code == ChangeCode.Done ? await AwaitMissingReplicasAsync(node, deadline) : admission;
        return result with { IsAdmitted = true };
    }

    /// <summary>Waits until the node is a voter of each shard that lacks a replica, because the operator may remove a node next.</summary>
    private async Task<ChangeAnswer> AwaitMissingReplicasAsync(NodeId node, Instant deadline)
    {
        var waiting = await Polling.UntilAsync(
            () => Task.FromResult(ShardsWaitingFor(node)), static waiting => waiting is [], deadline, PollInterval.Every(50));
        return ShardFanOut.Combine(waiting);
    }

    private ShardProgress[] ShardsWaitingFor(NodeId node) =>
    [
        .. from route in cluster.Table.Shards
           where route.Voters.Count < survey.Replicas && !route.Voters.Contains(node)
           select new ShardProgress(route.Shard, ChangeCode.UnderWay, "it lacks a copy, and waits for one"),
    ];
}
