using Flotilla.Contracts;
using Flotilla.Node.Cluster;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Raft;
using Flotilla.Topology;
using Microsoft.Extensions.Logging;

namespace Flotilla.Node.Operations.Leading;

/// <summary>
/// Balances leadership. Once a second it gives <see cref="LeaderRule"/> this node's load and the state of the cluster. If the rule chooses
/// a shard that should be led elsewhere, this task starts a Raft leadership transfer.
/// </summary>
internal sealed class LeaderMover : PeriodicTask
{
    /// <summary>How many entries the next leader may lack. Under load it always lacks some.</summary>
    private const ulong MaxLag = 128;

    private static readonly TimeSpan Period = TimeSpan.FromSeconds(1);
    private static readonly TimeSpan PeriodWhileMoving = TimeSpan.FromMilliseconds(50);

    private readonly NodeOptions _options;
    private readonly ClusterState _cluster;
    private readonly ILogger _log;
    private readonly LeaderRule _rule;
    private readonly LoadMeter _meter;

    /// <summary>Create it before gossip starts, or the other nodes would take this one for a node that keeps leaders spread.</summary>
    public LeaderMover(NodeOptions options, ClusterState cluster, IReadOnlyList<ShardLoop> loops, ILogger log)
        : base("the placement of leaders")
    {
        _options = options;
        _cluster = cluster;
        _log = log;
        _rule = new LeaderRule(cluster.Self, options.SpreadsLeaders);
        _meter = new LoadMeter(loops);
        cluster.LearnLoad(cluster.Self, _rule.Load);
    }

    /// <summary>Whether an RPC address is on another machine than this node. Only its own machine reaches a node on loopback.</summary>
    internal static bool IsElsewhere(HostPort own, string? other) =>
        HostPort.TryParse(other, out var address, out _)
        && !own.IsLoopback
        && !address.IsLoopback
        && !own.Host.Equals(address.Host, StringComparison.OrdinalIgnoreCase);

    /// <inheritdoc/>
    protected override ValueTask<TimeSpan?> TickAsync(CancellationToken stop)
    {
        var info = DescribeCluster();
        var now = NodeClock.Now;
        if (_meter.Take(now) is { } share)
        {
            _rule.Measure(share, info, now);
            _cluster.LearnLoad(_cluster.Self, _rule.Load);
        }

        if (_rule.Next(info, now) is var (shard, to, reason) && _cluster.Table.Of(shard) is { Hosted: { } local })
        {
            var why = Describe(reason);
            _log.MovesLeader(shard, to, why);
            local.Loop.Inbox.Post(LoopInput.ForAct(local, (replica, clock) => replica.TransferLeadership(to, clock)));
        }

        return new(_rule.IsMoving ? PeriodWhileMoving : Period);
    }

    private static string Describe(MoveReason reason) => reason switch
    {
        MoveReason.Busy => "this node is busy",
        MoveReason.Spread => "a node has --leaders spread",
        _ => "leaders cost less on one node",
    };

    private LeadershipInfo DescribeCluster()
    {
        ShardInfo[] shards = [.. _cluster.Table.Shards.Where(static route => route.Voters.Count > 0).Select(DescribeShard)];
        var peers = shards.SelectMany(static shard => shard.Voters).Distinct().Where(voter => voter != _cluster.Self);
        return new LeadershipInfo(shards, peers.ToDictionary(static peer => peer, DescribePeer), IsUpToDate);
    }

    // The local replica knows earlier than the routing table whether it leads. If only the table still names this node, the leader is
    // unknown.
    private NodeId LeaderOf(ShardRoute route)
    {
        var leaderInTable = route.Leader.Leader;
        if (route.Local is { Status.Role: Role.Leader })
        {
            return _cluster.Self;
        }

        return leaderInTable == _cluster.Self ? default : leaderInTable;
    }

    private ShardInfo DescribeShard(ShardRoute route)
    {
        var leader = LeaderOf(route);
        return new ShardInfo(route.Shard, route.First, route.Voters, leader)
        {
            IsNew = route.Local is { Status.Term.Value: 1 } && !route.First.IsNone,
            IsLeaderless = route.Facts.IsOpen,
        };
    }

    private PeerInfo DescribePeer(NodeId peer) => new(
        _cluster.LoadOf(peer),
        _cluster.IsAlive(peer),
        _cluster.AvoidsLeadership(peer),
        IsElsewhere(_options.Rpc, _cluster.Nodes.GetValueOrDefault(peer).Rpc));

    // Whether the voter could take over now. A leader that is sending a snapshot or many slots (RunsTransfer) stays, since a new leader
    // would repeat that work, and balancing can wait.
    private bool IsUpToDate(ShardId shard, NodeId voter) =>
        _cluster.Table.Of(shard)?.Hosted is { Status.RunsTransfer: false } hosted && hosted.LagOf(voter) <= MaxLag;
}
