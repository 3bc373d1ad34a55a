using Flotilla.Raft;
using Flotilla.Shards.Drivers.Placement;
using Flotilla.Topology;
using Flotilla.Topology.Gossip;

namespace Flotilla.Node.Operations.Leading;

/// <summary>A shard, as <see cref="LeaderRule"/> needs it.</summary>
/// <param name="Shard">Its number.</param>
/// <param name="First">The first of the voters with which the shard was created; none if unknown.</param>
/// <param name="Voters">Its voters, at least one.</param>
/// <param name="Leader">Its leader; none if unknown.</param>
internal readonly record struct ShardInfo(ShardId Shard, NodeId First, IReadOnlyList<NodeId> Voters, NodeId Leader)
{
    /// <summary>The shard was created together with the cluster, and still has its first leader.</summary>
    public bool IsNew { get; init; }

    /// <summary>The shard serves in mode quorum or async, where the leader has no more work than the other voters.</summary>
    public bool IsLeaderless { get; init; }
}

/// <summary>Another voter, as <see cref="LeaderRule"/> needs it.</summary>
/// <param name="Load">The load that the voter last published.</param>
/// <param name="IsAlive">The voter answers.</param>
/// <param name="AvoidsLeadership">The voter prefers not to lead.</param>
/// <param name="IsElsewhere">The voter runs on another machine.</param>
internal readonly record struct PeerInfo(NodeLoad Load, bool IsAlive, bool AvoidsLeadership, bool IsElsewhere);

/// <summary>The cluster as one node knows it.</summary>
/// <param name="Shards">All shards.</param>
/// <param name="Peers">All their voters but this node.</param>
/// <param name="IsUpToDate">Whether a voter has nearly the whole log of a shard that this node leads.</param>
internal sealed record LeadershipInfo(
    IReadOnlyList<ShardInfo> Shards, IReadOnlyDictionary<NodeId, PeerInfo> Peers, Func<ShardId, NodeId, bool> IsUpToDate);

/// <summary>
/// Decides which shards this node should stop leading, and which nodes should lead them (docs/internals/leaders.md). Leaders on one node
/// share their disk syncs and network frames, which is cheaper. So leaders gather on one node while the load is light, and are spread out
/// when that node is busy. Reads no clock and has no side effects; one thread at a time.
/// </summary>
/// <remarks>
/// Each node publishes its load as light, moderate or busy. The plan (<see cref="LeadershipPlan"/>) names a preferred leader for each
/// shard, such that leaders are spread evenly. These rules keep leadership from moving back and forth:
/// <list type="number">
/// <item>While the load of all nodes is light, a shard goes to the voter that leads the most shards. Each such move makes the numbers
/// of led shards more uneven, so the moves come to an end.</item>
/// <item>A busy node gives a shard to the shard's preferred leader. A preferred leader keeps the shard even if it is busy, so these
/// moves come to an end too.</item>
/// <item>At a moderate load, no leader moves. <see cref="LoadHistory"/> reports a light load only after a long quiet time, so leaders
/// that were just spread out do not gather again at once.</item>
/// <item>A voter that publishes no load always follows the plan. All other nodes then follow it too, or they would undo its moves.</item>
/// </list>
/// </remarks>
/// <param name="self">This node.</param>
/// <param name="alwaysSpreads">This node follows the plan whatever the load.</param>
internal sealed class LeaderRule(NodeId self, bool alwaysSpreads)
{
    /// <summary>
    /// The time over which a busy node spreads its handovers, if it had to hand over every shard in which it votes. The pauses let the load
    /// show the effect of the first moves before the last ones begin, and hundreds of shards take little longer than three.
    /// </summary>
    private const double SpreadMs = 15_000;

    /// <summary>
    /// For this long after its first leader, a new cluster does not wait for light load, because starting the processes is load too.
    /// </summary>
    private const double BeginningMs = HandoverSchedule.SteadyMs;

    private readonly LoadHistory _load = new();
    private readonly HandoverSchedule _schedule = new();
    private Instant? _firstLeaderAt;

    /// <summary>The load for this node to publish.</summary>
    public NodeLoad Load => alwaysSpreads ? NodeLoad.Untold : _load.Level;

    /// <inheritdoc cref="HandoverSchedule.IsMoving"/>
    public bool IsMoving => _schedule.IsMoving;

    /// <summary>
    /// Records this node's load of the last second, from 0 to 1. If all voters run on one machine, the load counts as 0, because
    /// spreading the leaders would not relieve that machine.
    /// </summary>
    public void Measure(double load, LeadershipInfo info, Instant now)
    {
        var hasOtherMachines = info.Peers.Values.Any(static peer => peer.IsElsewhere);
        var isAnotherBusy = info.Peers.Values.Any(static peer => peer is { IsAlive: true, Load: NodeLoad.Busy });
        _load.Add(hasOtherMachines ? load : 0, isAnotherBusy, now);
    }

    /// <summary>Returns the move to begin now, or null. Call it once a second, and more often while <see cref="IsMoving"/>.</summary>
    public LeaderMove? Next(LeadershipInfo info, Instant now)
    {
        if (_firstLeaderAt is null && info.Shards.Any(static shard => !shard.Leader.IsNone))
        {
            _firstLeaderAt = now;
        }

        IEnumerable<LeaderMove> moves;
        var gapMs = 0.0;
        var hasPeerWithoutLoad = info.Peers.Values.Any(static peer => peer.Load == NodeLoad.Untold);
        if (alwaysSpreads || hasPeerWithoutLoad)
        {
            moves = MovesToPreferredLeaders(info, MoveReason.Spread);
        }
        else if (_load.Share >= LoadHistory.BusyShare)
        {
            moves = MovesToPreferredLeaders(info, MoveReason.Busy);
            gapMs = SpreadMs / Math.Max(1, info.Shards.Count(shard => shard.Voters.Contains(self)));
        }
        else
        {
            var isStarting = now.MsSince(_firstLeaderAt ?? now) < BeginningMs;
            moves = MovesThatGatherLeaders(info, isStarting);
        }

        var possible = moves.Where(move => AcceptsLeadership(info.Peers[move.To]) && info.IsUpToDate(move.Shard, move.To));
        return _schedule.Next([.. possible], gapMs, now);
    }

    private static bool AcceptsLeadership(PeerInfo peer) => peer is { IsAlive: true, AvoidsLeadership: false };

    /// <summary>Whether handing the shard to a peer would take work off this machine, without adding it to a busy node.</summary>
    private static bool Relieves(ShardInfo shard, PeerInfo to) =>
        !shard.IsLeaderless && to is { IsElsewhere: true, Load: not NodeLoad.Busy };

    private IEnumerable<LeaderMove> MovesToPreferredLeaders(LeadershipInfo info, MoveReason reason)
    {
        var plan = LeadershipPlan.Of(info.Shards.Select(static shard => (shard.Shard, shard.First, shard.Voters)));
        return info.Shards
            .Where(shard => shard.Leader == self && plan[shard.Shard] != self)
            .Where(shard => reason == MoveReason.Spread || Relieves(shard, info.Peers[plan[shard.Shard]]))
            .Select(shard => new LeaderMove(shard.Shard, plan[shard.Shard], reason));
    }

    /// <summary>The moves that give each shard led here to its voter that already leads the most shards, if the load allows.</summary>
    private IEnumerable<LeaderMove> MovesThatGatherLeaders(LeadershipInfo info, bool isStarting)
    {
        var highestLoad = info.Peers.Values.Where(static peer => peer.IsAlive).Select(static peer => peer.Load).Append(Load).Max();
        var shards = info.Shards.Where(static shard => !shard.IsLeaderless).ToArray();
        var ledCounts = shards.CountBy(static shard => shard.Leader).ToDictionary();
        foreach (var shard in shards)
        {
            var isNewShard = isStarting && shard.IsNew;
            var allowedLoad = isNewShard ? NodeLoad.Moderate : NodeLoad.Light;
            if (shard.Leader == self && highestLoad <= allowedLoad)
            {
                // The voter that leads the most shards wins. Among equals, the lowest name wins.
                var candidates = shard.Voters.Where(voter => voter != self && AcceptsLeadership(info.Peers[voter])).Append(self);
                var target = candidates.MinBy(voter => (-ledCounts.GetValueOrDefault(voter), voter));
                if (target != self)
                {
                    yield return new LeaderMove(shard.Shard, target, isNewShard ? MoveReason.Beginning : MoveReason.Together);
                }
            }
        }
    }
}
