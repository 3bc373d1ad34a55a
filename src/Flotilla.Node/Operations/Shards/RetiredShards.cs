using Flotilla.Node.Cluster;
using Flotilla.Node.Replicas;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Raft;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Node.Operations.Shards;

/// <summary>
/// Deletes the replicas of retired shards some time after this node has learned about the retirement, by its own log or by gossip.
/// Until then they still tell where slots have gone, and give watches the events that they lack.
/// </summary>
/// <remarks>
/// Why nothing is lost:
/// 1. A shard retires by an entry of its own log. The entry has an effect only if the shard owns no slots and owes no other shard
///    the outcome of a move. The leader publishes the retirement after applying the entry, so it is committed.
/// 2. A retired shard has no records to serve. So a replica may be deleted even if it has not applied the whole
///    log, and even if other replicas have not yet learned about the retirement. Those remaining replicas cannot revive the shard. If
///    they are fewer than a majority, they cannot elect a leader. If they are a majority, Raft guarantees that the leader that they
///    elect has the committed retirement entry. That leader applies the entry, and publishes the retirement again.
/// 3. The users and permissions in a retired shard's log are an exception: replicas stay until another shard has them
///    (<see cref="Topology.Ownership.AccessHolders"/>).
/// 4. As a precaution, gossip alone does not delete a replica that still follows a live leader: such a replica stays until it has applied
///    the retirement entry itself. If the shard has really retired, the leader will send that entry, so the deletion is only delayed.
///    If the gossip was wrong, the entry never comes, and the replica of a working shard is saved. Gossip can be wrong in this way only
///    if it contains data of another cluster.
/// 5. Replicas stay while any slot is at risk (<see cref="SlotsAtRisk"/>), because a recovery may need their records.
/// </remarks>
/// <param name="cluster">The retired shards.</param>
/// <param name="gossip">Knows the owners of slots.</param>
/// <param name="replicas">The replicas.</param>
/// <param name="timeout">How long the replicas stay.</param>
internal sealed class RetiredShards(ClusterState cluster, Gossip gossip, LocalReplicas replicas, TimeSpan timeout)
    : PeriodicTask("the removal of retired shards")
{
    private static readonly TimeSpan Period = TimeSpan.FromSeconds(1);

    private readonly Dictionary<ShardKey, Instant> _retiredSince = [];

    /// <inheritdoc/>
    protected override async ValueTask<TimeSpan?> TickAsync(CancellationToken stop)
    {
        var now = NodeClock.Now;
        foreach (var hosted in replicas.Host.Replicas)
        {
            var key = new ShardKey(hosted.Genesis.Shard, hosted.Genesis.Group.Value);
            if (!cluster.IsRetired(key) || AwaitsRetirementFromLeader(hosted))
            {
                _retiredSince.Remove(key);
                continue;
            }

            if (!_retiredSince.TryGetValue(key, out var since))
            {
                since = now;
                _retiredSince.Add(key, since);
            }

            var anotherShardHasUsers = cluster.Access.IsKept;
            if (now.MsSince(since) >= timeout.TotalMilliseconds && anotherShardHasUsers && SlotsAtRisk.Of(cluster, gossip.View).IsEmpty)
            {
                await replicas.Eraser.RetireAsync(hosted, stop);
            }
        }

        return Period;
    }

    /// <summary>The replica has not applied the retirement, and follows a leader (point 4 above).</summary>
    private static bool AwaitsRetirementFromLeader(HostedReplica hosted) =>
        hosted.News.State != ShardState.Retired && !hosted.Status.Leader.IsNone;
}
