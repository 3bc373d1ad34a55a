using Flotilla.Raft;
using Flotilla.Shards.Drivers.Placement;
using Flotilla.Topology;
using Flotilla.Topology.Gossip;

namespace Flotilla.Node.Operations.Leading;

/// <summary>A shard, as <see cref="LeaderRule"/> needs it.</summary>
/// <param name="Shard">Its number.</param>
/// <param name="First">The voter that genesis put first; none if unknown.</param>
/// <param name="Voters">Its voters, at least one.</param>
/// <param name="Leader">Its leader; none if unknown.</param>
internal readonly record struct ShardInfo(ShardId Shard, NodeId First, IReadOnlyList<NodeId> Voters, NodeId Leader)
{
    /// <summary>The shard was created at genesis, and still has its first leader.</summary>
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
/// Decides which shards this node hands over, and to which nodes (docs/internals/leaders.md). Leaders on one node share their syncs and
/// frames, so they stay together until that node is busy. Reads no clock and has no side effects; one thread at a time.
/// </summary>
/// <remarks>
/// <list type="number">
/// <item>While the load of all nodes is light, a shard goes to the voter that leads most shards. Each such move makes the counts more
/// uneven, so the moves end.</item>
/// <item>A busy node gives a shard to its node of <see cref="LeadershipPlan"/>. No busy node moves it on from there, so these moves
/// end too.</item>
/// <item>Between the two nothing moves. <see cref="LoadHistory"/> keeps them apart.</item>
/// <item>If any voter publishes no load, all nodes follow the plan, because that voter does.</item>
/// </list>
/// </remarks>
/// <param name="self">This node.</param>
/// <param name="alwaysSpreads">This node follows the plan whatever the load.</param>
internal sealed class LeaderRule(NodeId self, bool alwaysSpreads)
{
    /// <summary>
    /// A busy node would take this long to give away a leader for each of its replicas. So the load shows the effect of the first
    /// moves before the last ones begin, and hundreds of shards take little longer than three.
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
    /// Adds this node's load of the last second, from 0 to 1. It does not count if all voters share one machine, where leaders are
    /// best together under any load.
    /// </summary>
    public void Measure(double share, LeadershipInfo info, Instant now) => _load.Add(
        info.Peers.Values.Any(static peer => peer.IsElsewhere) ? share : 0,
        info.Peers.Values.Any(static peer => peer is { IsAlive: true, Load: NodeLoad.Busy }),
        now);

    /// <summary>Returns the move to begin now, or null. Call it once a second, and more often while <see cref="IsMoving"/>.</summary>
    public LeaderMove? Next(LeadershipInfo info, Instant now)
    {
        _firstLeaderAt ??= info.Shards.Any(static shard => !shard.Leader.IsNone) ? now : null;
        var begins = now.MsSince(_firstLeaderAt ?? now) < BeginningMs;
        var spreads = alwaysSpreads || info.Peers.Values.Any(static peer => peer.Load == NodeLoad.Untold);
        var isBusy = !spreads && _load.Share >= LoadHistory.BusyShare;
        var moves = spreads ? ToPlan(info, MoveReason.Spread) : isBusy ? ToPlan(info, MoveReason.Busy) : ToMost(info, begins);
        return _schedule.Next(
            [.. moves.Where(move => Takes(info.Peers[move.To]) && info.IsUpToDate(move.Shard, move.To))],
            isBusy ? SpreadMs / Math.Max(1, info.Shards.Count(shard => shard.Voters.Contains(self))) : 0,
            now);
    }

    private static bool Takes(PeerInfo peer) => peer is { IsAlive: true, AvoidsLeadership: false };

    private static bool Relieves(ShardInfo shard, PeerInfo to) =>
        !shard.IsLeaderless && to is { IsElsewhere: true, Load: not NodeLoad.Busy };

    private IEnumerable<LeaderMove> ToPlan(LeadershipInfo info, MoveReason reason)
    {
        var plan = LeadershipPlan.Of(info.Shards.Select(static shard => (shard.Shard, shard.First, shard.Voters)));
        return info.Shards
            .Where(shard => shard.Leader == self && plan[shard.Shard] != self)
            .Where(shard => reason == MoveReason.Spread || Relieves(shard, info.Peers[plan[shard.Shard]]))
            .Select(shard => new LeaderMove(shard.Shard, plan[shard.Shard], reason));
    }

    private IEnumerable<LeaderMove> ToMost(LeadershipInfo info, bool begins)
    {
        var highest = info.Peers.Values.Where(static peer => peer.IsAlive).Select(static peer => peer.Load).Append(Load).Max();
        var shards = info.Shards.Where(static shard => !shard.IsLeaderless).ToArray();
        var leads = shards.CountBy(static shard => shard.Leader).ToDictionary();
        foreach (var shard in shards)
        {
            var isNew = begins && shard.IsNew;
            if (shard.Leader == self && highest <= (isNew ? NodeLoad.Moderate : NodeLoad.Light))
            {
                var most = shard.Voters.Where(voter => voter != self && Takes(info.Peers[voter])).Append(self)
                    .MinBy(voter => (-leads.GetValueOrDefault(voter), voter));
                if (most != self)
                {
                    yield return new LeaderMove(shard.Shard, most, isNew ? MoveReason.Beginning : MoveReason.Together);
                }
            }
        }
    }
}
