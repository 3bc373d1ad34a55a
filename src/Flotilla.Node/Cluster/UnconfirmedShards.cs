using Flotilla.Raft;
using Flotilla.Topology.Gossip;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Cluster;

/// <summary>
/// Holds back the shards and users in the stored gossip table after a start, until they are known to belong to this cluster. The data
/// directory may be from another cluster that began with equal flags, and its table would mislead the other nodes. The table is confirmed
/// when a local replica meets its leader. It is dropped if the shard knows this node under another data directory. Only one thread at a
/// time may use this class.
/// </summary>
/// <param name="kept">The stored table.</param>
internal sealed class UnconfirmedShards(GossipTable kept)
{
    /// <summary>After this time, routers get the unconfirmed shards anyway. Without a majority there is no leader to wait for.</summary>
    private const int TimeoutMs = 3000;

    private readonly Instant _began = NodeClock.Now;

    // Null once the table is confirmed; empty once it is dropped.
    private IReadOnlyList<GossipItem>? _heldBack = [.. kept.Items().Where(static item => item is not NodeItem)];

    /// <summary>The shards are still unconfirmed, because no replica has met its leader yet.</summary>
    public bool AreOpen => _heldBack is not null;

    /// <summary>Adds the unconfirmed shards to a table.</summary>
    public GossipTable With(GossipTable table) => _heldBack is { Count: > 0 } kept ? table.Merge(kept, out _) : table;

    /// <summary>A replica has met its leader: returns the shards to publish. The second call returns none.</summary>
    public IReadOnlyList<GossipItem> Confirm()
    {
        var confirmed = _heldBack ?? [];
        _heldBack = null;
        return confirmed;
    }

    /// <summary>Discards the unconfirmed shards, because another data directory is the member instead of a local replica.</summary>
    public void Drop()
    {
        if (AreOpen)
        {
            _heldBack = [];
        }
    }

    /// <summary>
    /// Answers a digest, with which another process begins a gossip exchange, while the shards are unconfirmed. The usual answer is a
    /// <c>Difference</c>, but one without shards would claim that no shards exist. So the answer is a <c>News</c> message.
    /// </summary>
    public GossipMessage Answer(Hello requester, ulong clusterId, GossipTable table)
    {
        var includesShards = requester.IsRouter && NodeClock.Now.MsSince(_began) >= TimeoutMs;
        return new GossipMessage.News(clusterId, [.. includesShards ? With(table).Items() : table.Nodes]);
    }

    /// <summary>Removes shards and users from a router's message. A router knows them only from nodes.</summary>
    public static GossipMessage OfRouter(GossipMessage message) => message switch
    {
        GossipMessage.News news => news with { Items = [.. news.Items.OfType<NodeItem>()] },
        GossipMessage.Difference difference => difference with { Items = [.. difference.Items.OfType<NodeItem>()] },
        _ => message,
    };
}
