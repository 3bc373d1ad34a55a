using Flotilla.Contracts;
using Flotilla.Node;
using Flotilla.Raft;
using Flotilla.Topology;

namespace Flotilla.Server.Redis.Masters;

/// <summary>Chooses the node that is reported to Redis Sentinel clients as their master. Does no I/O, and is not thread-safe.</summary>
/// <remarks>
/// <list type="number">
/// <item>The master is the first available node of a fixed order, so nodes agree without a vote. If they don't, no harm is done: any
/// node can carry out any command.</item>
/// <item>The order begins with the second node by name, and ends with the first. Libraries rely on the first Sentinel of their list. If
/// that node were also the master and froze, nobody would tell them about the new master.</item>
/// <item>A node without replicas is chosen only if no other one is available, since a removed node is about to be stopped.</item>
/// <item>A partitioned node still names a master, as Redis Sentinel does, because Predis and Lettuce take a null reply as final. It names
/// a node that it can't reach: if any node serves, it is one of those.</item>
/// </list>
/// </remarks>
/// <param name="database">The slot of database 0; null if that database is sharded.</param>
internal sealed class MasterChoice(Slot? database)
{
    private readonly Dictionary<NodeId, long> _lastAvailableRound = [];
    private long _round;
    private NodeId _master;

    /// <summary>Returns the state for the latest cluster status.</summary>
    /// <param name="status">The cluster as this node sees it.</param>
    /// <param name="isPartitioned">True if this node does not reach the shards that its clients need.</param>
    public SentinelState Next(ClusterStatus status, bool isPartitioned)
    {
        var byName = status.Nodes.Where(static node => node.Resp is not null).OrderBy(static node => node.Node).ToList();
        List<NodeStatus> order = [.. byName.Skip(1), .. byName.Take(1)];
        var available = order.FindAll(IsAvailable);
        _round++;
        foreach (var node in available)
        {
            _lastAvailableRound[node.Node] = _round;
        }

        var candidates = isPartitioned ? [] : PreferVoters(status, available);
        var master = candidates.Count > 0 ? candidates[0] : GuessMaster(order);
        _master = master?.Node ?? default;

        // Old releases promise an empty list. Clients connect to what is listed, so the list begins at the operator's word, not at a start.
        var listsSentinels = !status.IsBetweenConversionAndFinish;
        var sentinels = status.Nodes.Where(node => listsSentinels && node.RespSentinel is not null && node.Node != status.Node);
        var replicas = status.Nodes.Where(node => node.RespReplica is not null && node.Node != _master);
        return new SentinelState(
            MasterMap.IdOf(status, status.Node),
            master is null ? null : InstanceOf(master, master.Resp!, isDown: candidates.Count == 0),
            [.. candidates.Select(static node => node.Node)],
            [.. sentinels.Select(node => InstanceOf(node, node.RespSentinel!, !IsAvailable(node)))],
            [.. replicas.Select(ReplicaOf)]);

        SentinelInstance ReplicaOf(NodeStatus node) =>
            InstanceOf(node, node.RespReplica!, isDown: !candidates.Contains(node)) with { Name = node.RespReplica! };

        SentinelInstance InstanceOf(NodeStatus node, string address, bool isDown) =>
            new(node.Node, MasterMap.IdOf(status, node.Node), HostPort.Parse(address), isDown);
    }

    /// <summary>
    /// Whether this node reaches the shard of database 0. If that database is sharded, half of the shards will do: the others may be down
    /// for all nodes.
    /// </summary>
    public bool ReachesShards(ClusterStatus status)
    {
        var alive = status.Nodes.Where(static node => node.Alive).Select(static node => node.Node).ToHashSet();
        var slot = database?.Value;
        var neededShards = status.Shards
            .Where(shard => shard.Ranges.Any(range => slot is null || (range.First <= slot && slot <= range.Last)))
            .ToList();
        return neededShards.Count > 0 && 2 * neededShards.Count(IsReached) >= neededShards.Count;

        // Mode async serves with any one voter. The other modes need a majority.
        bool IsReached(ShardStatus shard) => shard.Voters.Count(alive.Contains) > (shard.Mode == "async" ? 0 : shard.Voters.Count / 2);
    }

    private static bool IsAvailable(NodeStatus node) => node.Alive && !node.IsShuttingDown;

    private static List<NodeStatus> PreferVoters(ClusterStatus status, List<NodeStatus> nodes)
    {
        var voters = status.Shards.SelectMany(static shard => shard.Voters).ToHashSet();
        var voting = nodes.FindAll(node => voters.Contains(node.Node));
        return voting.Count > 0 ? voting : nodes;
    }

    // Guesses the master when there is no candidate (rule 4). It keeps the previous master if possible, and otherwise takes the node that
    // was available most recently: a node that was lost earlier has probably failed, whereas the last ones were lost to the partition.
    private NodeStatus? GuessMaster(List<NodeStatus> order)
    {
        var unreachable = order.FindAll(static node => !node.Alive && !node.IsShuttingDown);
        var likely = unreachable.Count > 0 ? unreachable : order;
        return likely.Find(node => node.Node == _master) ?? likely.MaxBy(node => _lastAvailableRound.GetValueOrDefault(node.Node));
    }
}
