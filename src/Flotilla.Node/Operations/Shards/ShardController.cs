using Flotilla.Node.Cluster;
using Flotilla.Node.Replicas;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Node.Replicas.Pacing;
using Flotilla.Raft;
using Flotilla.Shards;
using Flotilla.Shards.Drivers.Moves;
using Flotilla.Shards.State;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using Flotilla.Topology.Ownership;
using Microsoft.Extensions.Logging;

namespace Flotilla.Node.Operations.Shards;

/// <summary>
/// Takes the shards led by this node through their states (joining, active, leaving, retired), and starts the moves of hash slots between
/// shards, by the rules of <see cref="ShardLife"/>. The ring (consistent hashing) says which slots each shard should own. A shard is at
/// home when it needs no further move for that.
/// <para>The controller only proposes steps, and the shard's log decides. So repeated proposals, or proposals from an old view, are
/// harmless.</para>
/// </summary>
/// <param name="cluster">The routing table.</param>
/// <param name="gossip">The present and the intended owners of slots, as far as known here.</param>
/// <param name="replicas">The replicas here.</param>
/// <param name="replication">The target number of replicas of a shard.</param>
/// <param name="isSingle">The process is for one shard. Only operators add replicas to it, so it does not wait for them.</param>
/// <param name="log">The log.</param>
internal sealed class ShardController(
    ClusterState cluster, Gossip gossip, LocalReplicas replicas, int replication, bool isSingle, ILogger log)
    : PeriodicTask("the control of new and retiring shards")
{
    private const int PeriodMs = 100;
    private static readonly TimeSpan BusyPause = TimeSpan.FromMilliseconds(10);

    /// <summary>The pause while every shard here has its slots. An idle node should need almost no CPU time.</summary>
    private static readonly TimeSpan IdlePause = TimeSpan.FromMilliseconds(250);

    private static readonly MoveLimits Limits = new();

    private readonly MoveAllowances _allowances = new(replicas.Throttle);
    private readonly Dictionary<ShardKey, Instant> _overruledSince = [];
    private readonly SurplusShards _surplus = new();
    private Ring? _toldRing;
    private IReadOnlyCollection<HostedReplica>? _toldReplicas;
    private IReadOnlyList<ShardId> _toldDoubled = [];
    private SlotSet _atRisk = SlotSet.Empty;
    private Instant _nextReconcileAt = NodeClock.Now;
    private bool _isIdle;

    /// <inheritdoc/>
    protected override ValueTask<TimeSpan?> TickAsync(CancellationToken stop)
    {
        var areSlotsMoving = ThrottleMoves();
        if (NodeClock.Now >= _nextReconcileAt)
        {
            _nextReconcileAt = NodeClock.Now.PlusMs(PeriodMs);
            _isIdle = Reconcile() && !areSlotsMoving;
        }

        return new(_isIdle ? IdlePause : BusyPause);
    }

    /// <summary>Divides the bytes that this node may spend on moves among its shards. Returns true if slots are moving.</summary>
    private bool ThrottleMoves()
    {
        var moving = replicas.Host.Replicas.Where(static hosted => hosted.News.NeedsAllowance).ToArray();
        if (moving.Length == 0)
        {
            return false;
        }

        _allowances.Grant(moving);
        return true;
    }

    /// <summary>Returns true if every shard led here has its slots.</summary>
    private bool Reconcile()
    {
        // The nodes with which this node has recently exchanged gossip. Read them before the view, so that it includes their reports.
        var recentlyCompared = gossip.Comparisons.Within(MissedMoves.TimeoutMs);
        var view = gossip.View;
        var hosted = replicas.Host.Replicas;
        TellSlots(view, hosted);
        var isSettled = true;
        foreach (var replica in hosted)
        {
            if (replica.Status.Role == Role.Leader)
            {
                isSettled &= Reconcile(replica, view, recentlyCompared);
            }
        }

        return isSettled;
    }

    /// <summary>Posts the next steps of one shard to its loop. Returns true if the shard needs none.</summary>
    private bool Reconcile(HostedReplica hosted, OwnershipView view, NodeId[] recentlyCompared)
    {
        var key = new ShardKey(hosted.Genesis.Shard, hosted.Genesis.Group.Value);
        var (configuration, isCommitted) = hosted.Configuration;

        // A joining shard becomes active once no other group with its number outranks it, and it has its replicas. A process for one
        // shard does not wait for replicas, but only for another shard from which slots can come.
        var isJoining = hosted.News.State == ShardState.Joining;
        var mayActivate = isCommitted && isJoining && !SurplusShards.Above(key, view).Any() && IsReadyForSlots();
        var isSurplus = hosted.News.State != ShardState.Retired && _surplus.ShouldGo(key, view, NodeClock.Now);
        var isOverruled = IsOverruled(key);
        if (hosted.News.State == ShardState.Retired)
        {
            return true;
        }

        var isAtHome = hosted.News.State == ShardState.Active && hosted.News.IsAtHome(view.Ring);
        if (isAtHome && !isSurplus && !isOverruled)
        {
            return true;
        }

        var gone = ShardLife.Gone(view);
        var atRisk = _atRisk;
        hosted.Loop.Inbox.Post(LoopInput.ForAct(hosted, (replica, _) =>
        {
            var steps = isSurplus && replica.Ownership.Slots.Count == 0
                ? SurplusShards.Steps(replica.Ownership)
                : Steps(replica, hosted, key, view, mayActivate);
            ProposeSteps(replica, key, steps, isSurplus);

            // Repair the effects of missed moves: give up slots that another shard owns, or serve frozen slots whose move is over.
            var corrections = isOverruled
                ? MissedMoves.Yield(replica.Ownership, view, atRisk)
                : MissedMoves.Unfreeze(replica.Ownership, view, replica.Moves.MoveStatus(), IsInSyncWithLeaderOf);
            ProposeCorrections(replica, key, corrections);

            foreach (var group in gone)
            {
                replica.Moves.TargetIsGone(group);
            }
        }));
        return false;

        bool IsReadyForSlots() =>
            isSingle ? HasPeer(key.Shard) : ShardLife.HasReplicas(configuration, replication, view, cluster.IsSingle);

        bool IsInSyncWithLeaderOf(ShardId shard) => cluster.Table.Of(shard)?.Leader.Leader is { } leader
            && (leader == cluster.Self ? gossip.IsComparedOrAlone : recentlyCompared.Contains(leader));
    }

    private void ProposeSteps(Replica replica, ShardKey key, IEnumerable<ShardLogEntry> steps, bool isSurplus)
    {
        foreach (var step in steps)
        {
            var isProposed = replica.Moves.Propose(step);
            if (isProposed && step is ShardLogEntry.SetState(var state))
            {
                if (isSurplus)
                {
                    log.SurplusShardRetires(key.Shard, key.Group);
                }

                var name = ClusterState.NameOf(state);
                log.ShardStateChanged(key.Shard, name);
            }
        }
    }

    private void ProposeCorrections(Replica replica, ShardKey key, IEnumerable<ShardLogEntry> corrections)
    {
        foreach (var correction in corrections)
        {
            var isProposed = replica.Moves.Propose(correction);
            if (isProposed && correction is ShardLogEntry.Yield { OwnerShard: var owner, Slots: var givenUp })
            {
                log.GivesUpSlots(key.Shard, givenUp.Count, owner);
            }
        }
    }

    /// <summary>
    /// Whether another shard has for a while had a newer claim (a higher slot epoch) to some slots that this shard believes it owns. This
    /// shard has then missed a move, and must give the slots up (<see cref="MissedMoves"/>).
    /// </summary>
    private bool IsOverruled(ShardKey key)
    {
        if (cluster.Table.Of(key.Shard) is not { Facts.Overruled.IsEmpty: false })
        {
            _overruledSince.Remove(key);
            return false;
        }

        _overruledSince.TryAdd(key, NodeClock.Now);
        return NodeClock.Now.MsSince(_overruledSince[key]) >= MissedMoves.TimeoutMs;
    }

    private IReadOnlyList<ShardLogEntry> Steps(Replica replica, HostedReplica hosted, ShardKey key, OwnershipView view, bool mayActivate)
    {
        // Writes in the modes quorum and async that are not in the log yet (the overlay) add to the size of a slot.
        var overlayPerSlot = MemoryMonitor.OverlayOf(hosted.Status) / Math.Max(1, hosted.Status.Slots);

        // Each move scans the shard, so a large shard makes few large moves.
        var scansOnce = replica.Moves.IsCostlyToScan;
        var shardsWithSlots = view.Shards.Count(static shard => shard.Slots.Count > 0);
        var limits = Limits with
        {
            FreeSpace = FreeSpaceAt,
            ShareForMore = scansOnce ? 1.0 / (Limits.Moves * Math.Max(1, shardsWithSlots)) : 0,
            BytesOf = slot => Math.Max(1, replica.Moves.BytesOf(slot) + overlayPerSlot),
        };
        var steps = ShardLife.Next(replica.Ownership, key, view, mayActivate, shard => GroupOf(shard, view), limits);
        hosted.News.NoteHome(view.Ring, steps.Count == 0 && ShardLife.IsHome(replica.Ownership, key, view));
        return steps;
    }

    /// <summary>
    /// The group of a target shard. Null if two groups have its number, if it sees another ring, or if it can't be reached. Also null
    /// during a recovery, whose repair needs the slots to stay where they are.
    /// </summary>
    private GroupId? GroupOf(ShardId shard, OwnershipView view)
    {
        if (view.IsRecovering || view.Doubled.Contains(shard) || cluster.Table.Of(shard) is not { } route || !IsReachable(route))
        {
            return null;
        }

        return gossip.RingReportedBy(new ShardKey(shard, route.Group.Value)) == view.Ring.Digest ? route.Group : null;
    }

    /// <summary>How many bytes fit on each voter of another shard.</summary>
    private long FreeSpaceAt(ShardId shard) => cluster.Table.Of(shard) is { } route
        ? route.Voters.Where(cluster.IsAlive).Select(replicas.Memory.FreeSpaceAt).DefaultIfEmpty(long.MaxValue).Min()
        : long.MaxValue;

    /// <summary>
    /// The shard's leader is alive, or this node can't reach it but reaches a majority of the other voters. They would elect a new
    /// leader if it were dead, and they relay messages to it.
    /// </summary>
    private bool IsReachable(ShardRoute route)
    {
        var leader = route.Leader.Leader;
        if (leader.IsNone)
        {
            return false;
        }

        return cluster.IsAlive(leader)
            || route.Voters.Count(voter => voter != leader && cluster.IsAlive(voter)) * 2 > route.Voters.Count;
    }

    /// <summary>Another shard has a leader, so slots may come from there.</summary>
    private bool HasPeer(ShardId shard) =>
        cluster.Table.Shards.Any(route => route.Shard != shard && !route.Leader.Leader.IsNone && cluster.IsAlive(route.Leader.Leader));

    /// <summary>Tells every replica which slots its shard should own, and which are at risk, because any of them may lead next.</summary>
    private void TellSlots(OwnershipView view, IReadOnlyCollection<HostedReplica> all)
    {
        var atRisk = SlotsAtRisk.Of(cluster, view);
        var isSameRing = ReferenceEquals(_toldRing, view.Ring) && _toldDoubled.SequenceEqual(view.Doubled);
        if (isSameRing && ReferenceEquals(_toldReplicas, all) && atRisk.Equals(_atRisk))
        {
            return;
        }

        _atRisk = atRisk;
        _toldRing = view.Ring;
        _toldReplicas = all;
        _toldDoubled = view.Doubled;
        foreach (var hosted in all)
        {
            var desired = ShardLife.DesiredSlotsOf(hosted.Genesis.Shard, view);
            hosted.Loop.Inbox.Post(LoopInput.ForAct(hosted, (replica, _) =>
            {
                replica.Moves.DesiredSlots = desired;
                replica.Moves.SlotsAtRisk = atRisk;
            }));
        }
    }
}
