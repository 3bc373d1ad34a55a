using Flotilla.Node.Cluster;
using Flotilla.Node.Operations.Changes;
using Flotilla.Node.Replicas;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Raft;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Operations.Shards;

/// <summary>
/// Raises shards led here to the highest format level of any shard, once a second. A shard may be lower because it was created
/// later, or because an operator's request ended early. It also stores the level in the data directory, so that an older release
/// refuses to start instead of failing at the log.
/// </summary>
internal sealed class LevelKeeper(ClusterState cluster, ReplicaHost host, ChangeServer changes)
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
            if (route.Members.Level < level && route.Hosted is { Status.Role: Role.Leader } local)
            {
                await changes.RequestAsync(local, new ShardChange(ChangeKind.RaiseLevel, default) { Level = level }, Period);
            }
        }

        return Period;
    }
}
