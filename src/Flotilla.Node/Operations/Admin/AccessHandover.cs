using Flotilla.Node.Cluster;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Raft;

namespace Flotilla.Node.Operations.Admin;

/// <summary>
/// Checks once a second whether a shard led here has to take over the document of users and permissions from a retired shard. Any request
/// about the document triggers the same takeover at the leader, so a change need not wait for this task.
/// </summary>
internal sealed class AccessHandover(ClusterState cluster, AdminServer admin)
    : PeriodicTask("the handover of the users of a retired shard")
{
    private static readonly TimeSpan Period = TimeSpan.FromSeconds(1);
    private static readonly TimeSpan PauseBetweenParts = TimeSpan.FromMilliseconds(100);

    /// <inheritdoc/>
    protected override async ValueTask<TimeSpan?> TickAsync(CancellationToken stop)
    {
        if (cluster.Access.IsKept || cluster.Access.Keeper is not { } keeper)
        {
            return Period;
        }

        var route = cluster.Table.Shards.FirstOrDefault(route => route.Group.Value == keeper.Key.Group);
        if (route is not { Hosted.Status.Role: Role.Leader })
        {
            return Period;
        }

        // Each request takes over only a part of the document, so the next one follows soon.
        await admin.HandleAsync(route.Shard, new ConfirmAccess(), Period);
        return PauseBetweenParts;
    }
}
