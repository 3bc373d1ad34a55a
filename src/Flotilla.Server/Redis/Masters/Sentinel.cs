using System.Text;
using Flotilla.Node;

namespace Flotilla.Server.Redis.Masters;

/// <summary>
/// Follows the cluster for the clients of Redis Sentinel: it keeps the state that <see cref="MasterChoice"/> gives, and publishes the
/// changes. Some libraries ask for the master again only when their connection ends. So a node that should have no clients closes their
/// connections, as Redis Sentinel does at a master that it has replaced. Thread-safe.
/// </summary>
/// <param name="sentinelServer">The listener for Sentinel's commands.</param>
/// <param name="dataServer">The listener of this node for all other commands.</param>
internal sealed class Sentinel(RedisServer sentinelServer, RedisServer dataServer)
{
    private const int PollMs = 100;

    /// <summary>How long a node is partitioned before it closes connections. A failover takes less.</summary>
    private const int CloseAfterMs = 3000;

    private readonly Lock _lock = new();
    private readonly MasterChoice _choice = new(dataServer.Options.Database?.Slot);
    private volatile SentinelState _state = SentinelState.Unknown;
    private volatile NodeCondition _condition;

    /// <summary>Whether this node should have clients, or why not.</summary>
    private enum NodeCondition
    {
        /// <summary>The node may keep its clients.</summary>
        Serves,

        /// <summary>The node does not reach the shards that its clients need.</summary>
        Partitioned,

        /// <summary>An operator has removed the node. It still forwards requests.</summary>
        Removed,
    }

    /// <summary>The name under which clients ask for the master.</summary>
    public string MasterName => dataServer.Options.SentinelName;

    /// <summary>
    /// The state that is reported to clients now. It is refreshed at once if the master no longer takes clients, without waiting for the
    /// next poll: a client asks as soon as it loses its master, and node-redis 5.8 never asks again if it is given the same master.
    /// </summary>
    public SentinelState State
    {
        get
        {
            if (_state is { KnowsMaster: true, Master: { } master } && dataServer.Served.Probes?.TakesClients(master.Node) == false)
            {
                Refresh();
            }

            return _state;
        }
    }

    /// <summary>Learns the first state, and then follows the cluster until the listener stops.</summary>
    public void Start()
    {
        Refresh();
        _ = Machine.Current.Pool.Run(FollowAsync);
    }

    private async Task FollowAsync()
    {
        var hasServed = false;
        var before = _condition;
        var outageMs = 0L;
        while (!dataServer.IsStopping)
        {
            Refresh();
            var condition = _condition;
            hasServed |= condition != NodeCondition.Partitioned;
            outageMs = condition == NodeCondition.Partitioned ? outageMs + PollMs : 0;

            // Clients are sent away in three cases: once when a partition has lasted for CloseAfterMs, again at that interval while this
            // node is in a minority, and when the node has just been removed. The first case is skipped if the node has never served.
            if (outageMs == CloseAfterMs && hasServed)
            {
                AbortConnections();
            }
            else if (outageMs > 0 && outageMs % CloseAfterMs == 0 && !ReachesMostNodes())
            {
                // Libraries may have reconnected to this node. Close gracefully, so that they first get the errors that tell the cause.
                dataServer.EndConnections();
            }
            else if (condition == NodeCondition.Removed && before != NodeCondition.Removed)
            {
                dataServer.EndConnections();
            }

            before = condition;
            await Machine.Current.Delay(PollMs);
        }
    }

    private void Refresh()
    {
        lock (_lock)
        {
            var status = dataServer.Served.Gateway.Status;
            var isPartitioned = dataServer.Served.Probes is { CanServe: false } || !_choice.ReachesShards(status);
            var before = _state;
            var state = _choice.Next(status, isPartitioned);
            _state = state;
            _condition = ConditionOf(status, state, isPartitioned);
            foreach (var (channel, text) in state.EventsSince(before, MasterName))
            {
                var message = new ChannelMessage(Encoding.UTF8.GetBytes(channel), Encoding.UTF8.GetBytes(text));
                _ = sentinelServer.Subscribers.Take(message, ISubscribers.Released);
            }
        }
    }

    private static NodeCondition ConditionOf(ClusterStatus status, SentinelState state, bool isPartitioned)
    {
        if (isPartitioned)
        {
            return NodeCondition.Partitioned;
        }

        var isReplaced = state.KnowsMaster && !state.Candidates.Contains(status.Node);
        return isReplaced && status.IsDrained ? NodeCondition.Removed : NodeCondition.Serves;
    }

    // If this node reaches most nodes, the unreachable shard is probably down for every node. Sending clients elsewhere would not help.
    private bool ReachesMostNodes()
    {
        var nodes = dataServer.Served.Gateway.Status.Nodes;
        return 2 * nodes.Count(static node => node.Alive) > nodes.Count;
    }

    private void AbortConnections()
    {
        foreach (var client in dataServer.Clients.Values.Where(static client => !client.Ends.IsCluster))
        {
            client.AbortAfterPop();
        }
    }
}
