using System.Collections.Concurrent;
using Flotilla.Node.Network;
using Flotilla.Raft;
using Flotilla.Raft.Quorum;

namespace Flotilla.Node.Cluster;

/// <summary>
/// Tracks whether the routing table is up to date. A gossip exchange compares this node's table with that of another node. If the exchange
/// brings no news, this node has all that the other node knew. This class remembers when that last happened with each node. Thread-safe.
/// </summary>
/// <param name="cluster">The shards.</param>
/// <param name="transport">The streams to the nodes.</param>
/// <param name="exchange">Begins an exchange on a stream.</param>
internal sealed class Comparisons(ClusterState cluster, PeerTransport transport, Action<PeerSession> exchange)
{
    private const int PollMs = 5;
    private const int PollsPerExchange = 10;
    private const int TimeoutMs = 500;

    private readonly ConcurrentDictionary<NodeId, Instant> _comparedAt = [];

    /// <summary>Records that a gossip exchange with a node brought nothing new.</summary>
    public void Note(NodeId node) => _comparedAt[node] = NodeClock.Now;

    /// <summary>The nodes with which a gossip exchange brought nothing new within the last <c>ms</c> milliseconds.</summary>
    public NodeId[] Within(double ms) =>
        [.. _comparedAt.Where(node => NodeClock.Now.MsSince(node.Value) < ms).Select(static node => node.Key)];

    /// <summary>
    /// Catches up with the gossip of all reachable nodes. Returns true if this node and those that answer in time form a majority of at
    /// least one shard.
    /// </summary>
    public async Task<bool> CatchUpAsync()
    {
        var began = NodeClock.Now;
        for (var polls = 0; NodeClock.Now.MsSince(began) < TimeoutMs; polls++)
        {
            var uncompared = transport.Links
                .Where(link => !link.IsRouter && transport.IsAlive(link.Peer) && !IsCompared(link.Peer))
                .Select(static link => link.Session)
                .OfType<PeerSession>()
                .ToList();
            if (uncompared.Count == 0)
            {
                break;
            }

            if (polls % PollsPerExchange == 0)
            {
                uncompared.ForEach(exchange);
            }

            await Machine.Current.Delay(PollMs);
        }

        return cluster.Table.Shards.Any(route => !route.Slots.IsEmpty && HasComparedMajority(route));

        bool HasComparedMajority(ShardRoute route) =>
            route.Voters.Count(node => node == cluster.Self || IsCompared(node)) >= Majority.Of(route.Voters.Count);

        bool IsCompared(NodeId node) => _comparedAt.TryGetValue(node, out var at) && at > began;
    }
}
