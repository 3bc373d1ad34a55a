using Flotilla.Node.Cluster;
using Flotilla.Node.Operations.Admin;
using Flotilla.Node.Replicas;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Raft;

namespace Flotilla.Node.Operations.Shards;

/// <summary>
/// Raises the shards led here to the highest format level of any shard, once a second. The format level says which kinds of log entries a
/// shard may use, and rises when an upgrade is finished. A shard may be lower because it was created later, or because an operator's
/// request ended early. The task also stores the level in the data directory, so that an older release refuses to start instead of failing
/// at the log.
/// </summary>
internal sealed class LevelKeeper(ClusterState cluster, ReplicaHost host, AdminServer admin)
    : PeriodicTask("the check of the format level")
{
    private static readonly TimeSpan Period = TimeSpan.FromSeconds(1);

    /// <inheritdoc/>
    protected override async ValueTask<TimeSpan?> TickAsync(CancellationToken stop)
    {
        host.KeepLevel();
        host.Record.ForgetAbandonedWrite();
        var level = cluster.Level;
        foreach (var route in cluster.Table.Shards)
        {
            if (route.Members.Level < level && route.Hosted is { Status.Role: Role.Leader })
            {
                await admin.HandleAsync(route.Shard, new RaiseLevel(level), Period);
            }
        }

        return Period;
    }
}
