using Flotilla.Node.Cluster;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Raft;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Operations.Changes;

/// <summary>
/// Checks once a second whether a shard led here has to take over the document of users and permissions from a retired shard. Any request
/// about the document triggers the same takeover at the leader, so a change need not wait for this task.
/// </summary>
internal sealed class AccessHandover(ClusterState cluster, ChangeServer changes)
    : PeriodicTask("the handover of the users of a retired shard")
{
    private static readonly TimeSpan Period = TimeSpan.FromSeconds(1);
    private static readonly TimeSpan Pause = TimeSpan.FromMilliseconds(100);

    /// <inheritdoc/>
    protected override async ValueTask<TimeSpan?> TickAsync(CancellationToken stop)
    {
        if (!cluster.Access.IsKept
            && cluster.Access.Keeper is { } keeper
            && cluster.Table.Shards.FirstOrDefault(route => route.Group.Value == keeper.Key.Group)?.Hosted is
            { Status.Role: Role.Leader } local)
        {
            // Each request takes over some of the pages.
            await changes.RequestAsync(local, new ShardChange(ChangeKind.ConfirmAccess, default), Period);
            return Pause;
        }

        return Period;
    }
}
