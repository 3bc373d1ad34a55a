using Flotilla.Contracts;
using Flotilla.Contracts.Http;
using Flotilla.Node.Cluster;
using Flotilla.Node.Network;
using Flotilla.Node.Operations.Admin;
using Flotilla.Node.Replicas;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Raft;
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

    /// <summary>A repair that takes longer than this is reported.</summary>
    private static readonly TimeSpan UsualTime = TimeSpan.FromSeconds(5);

    /// <summary>The retired shards that this node has recovered. Their logs may end before the operator removed them.</summary>
    private readonly HashSet<ShardKey> _revived = [];

    private volatile string? _obstacle;
    private Instant _lateAt = Instant.Never;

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
            _lateAt = Instant.Never;
            return IdlePause;
        }

        _lateAt = Instant.Min(_lateAt, NodeClock.After(UsualTime));
        var isLate = NodeClock.Now >= _lateAt;
        if (await SlotCensus.TakeAsync(cluster, calls, gossip) is not { Repair: var repair } census)
        {
            _obstacle ??= isLate ? "The recovery is not finished, because replicas are still applying their logs." : null;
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
        _obstacle = repair.Obstacle ?? (hasWork && isLate ? WhyLate(repair) : null);
        return hasWork ? BusyPause : IdlePause;
    }

    private static string WhyLate(SlotRepair repair) =>
        "The recovery is not finished until these shards have repaired their slots: "
        + $"{string.Join(", ", repair.Working.Select(static shard => shard.Key.Shard))}. "
        + $"Until then no slots move, and {repair.UnconfirmedSlots} slots are not served. "
        + "A shard in the mode async needs all its voters for that, so start or remove those that are down.";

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
            var level = cluster.Level;
            hosted.Tell((replica, clock) =>
            {
                // A shard that retired before the upgrade was finished still has the old level. Its members can read the new one, because
                // the cluster refuses all processes that can't.
                if (replica.Raft.Level < level)
                {
                    replica.RaiseLevel(level, static _ => true, clock);
                }

                Propose(replica, holdings, steps);
            });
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
