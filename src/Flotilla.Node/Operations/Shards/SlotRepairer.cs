using Flotilla.Contracts;
using Flotilla.Contracts.Http;
using Flotilla.Node.Cluster;
using Flotilla.Node.Network;
using Flotilla.Node.Operations.Admin;
using Flotilla.Node.Replicas;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Shards;
using Flotilla.Shards.Drivers.Recovery;
using Flotilla.Shards.State;
using Flotilla.Topology.Descriptors;
using Microsoft.Extensions.Logging;

namespace Flotilla.Node.Operations.Shards;

/// <summary>
/// While any shard is recovering, takes a census of the slots again and again, and proposes the steps of <see cref="SlotRepair"/> for the
/// shards that this node leads. The repair therefore ends even if the process that the operator has asked is gone.
/// </summary>
internal sealed class SlotRepairer(ClusterState cluster, PeerCalls calls, Gossip gossip, ReplicaHost host, ILogger log)
    : PeriodicTask("the repair of slots after a recovery")
{
    private static readonly TimeSpan BusyPause = TimeSpan.FromMilliseconds(20);
    private static readonly TimeSpan IdlePause = TimeSpan.FromMilliseconds(250);

    /// <summary>The retired shards that this node has recovered. Their logs may end before the operator removed them.</summary>
    private readonly HashSet<ShardKey> _revived = [];

    private volatile string? _obstacle;

    /// <summary>Says which shards the repair waits for. Any thread may read it.</summary>
    public IEnumerable<StatusProblem> Problems => _obstacle is { } text
        ? [new(StatusProblem.Bad, text, ShellLine.Flotilla("recover --all-shards")) { Kind = StatusKinds.RecoveryUnfinished }]
        : [];

    /// <inheritdoc/>
    protected override async ValueTask<TimeSpan?> TickAsync(CancellationToken stop)
    {
        if (!gossip.View.IsRecovering)
        {
            _obstacle = null;
            return IdlePause;
        }

        if (await SlotCensus.TakeAsync(cluster, calls, gossip) is not { Repair: var repair } census)
        {
            return BusyPause;
        }

        foreach (var holdings in census.Shards.Where(shard => shard.Node == cluster.Self).Select(static shard => shard.Holdings))
        {
            if (host.Replicas.FirstOrDefault(replica => replica.Genesis.Group == holdings.Group) is { } hosted)
            {
                Continue(hosted, holdings, repair);
            }
        }

        var hasWork = repair.HasWork;
        _obstacle = hasWork ? null : repair.Obstacle;
        return hasWork ? BusyPause : IdlePause;
    }

    private void Continue(HostedReplica hosted, SlotHoldings holdings, SlotRepair repair)
    {
        if (repair.ToRevive.Contains(holdings))
        {
            _revived.Add(holdings.Key);
            hosted.Tell((replica, clock) => replica.Raft.Recover(clock.WallMs, clock.Now, cluster.DirectoryOf));
            return;
        }

        // Other nodes never host a retired shard again, so a revived one must hand its slots on.
        var mustLeave = _revived.Contains(holdings.Key) && holdings.State is ShardState.Joining or ShardState.Active;
        var steps = mustLeave ? [new ShardLogEntry.SetState(ShardState.Leaving)] : repair.StepsOf(holdings.Key);
        if (steps.Count > 0)
        {
            hosted.Tell((replica, _) => Propose(replica, holdings, steps));
        }
    }

    private void Propose(Replica replica, SlotHoldings planned, IReadOnlyList<ShardLogEntry> steps)
    {
        // This process may have been paused since the census. An old plan could drop a new move.
        if (!replica.Moves.Holdings(planned.Source).IsSameAs(planned))
        {
            return;
        }

        foreach (var step in steps.Where(replica.Moves.Propose))
        {
            if (step is ShardLogEntry.Yield yield)
            {
                log.GivesUpSlots(planned.Key.Shard, yield.Slots.Count, yield.OwnerShard);
            }
            else if (step is ShardLogEntry.Confirm confirm)
            {
                log.ServesRepairedSlots(planned.Key.Shard, confirm.Slots.Count);
            }
        }
    }
}
