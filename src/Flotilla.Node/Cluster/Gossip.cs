using System.Collections.Concurrent;
using Flotilla.Node.Network;
using Flotilla.Raft;
using Flotilla.Topology.Access;
using Flotilla.Topology.Descriptors;
using Flotilla.Topology.Gossip;
using Flotilla.Wire.Peers;
using Microsoft.Extensions.Logging;
using Addresses = Flotilla.Topology.Descriptors.NodeAddresses;

namespace Flotilla.Node.Cluster;

/// <summary>
/// Runs the gossip protocol (<see cref="Gossiper"/>), which spreads a descriptor of each shard: its members, leader and slots. This class
/// publishes the descriptors of the shards led here, starts an exchange each second and with each new stream, and updates the routing
/// table. Each second it also sends a heartbeat on every stream. Thread-safe.
/// </summary>
/// <remarks>
/// Two descriptors with one version can't be ordered. So a leader with news but no new log entry first commits an empty entry.
/// The ring says which slots each shard should own. When it changes, only leaders whose shards expect slots publish, so a new shard among
/// 1,000 makes one leader publish, not all. The progress of moves is published once a second, without broadcast. Node records are never
/// deleted; <see cref="ClusterState"/> hides nodes that were removed or stopped.
/// </remarks>
internal sealed partial class Gossip : IAsyncDisposable
{
    private const int PeriodMs = 1000;

    private const int MaxRebuildDelayMs = 100; // Changes that do not affect routing, like the progress of moves, wait this long.
    private const int ShardsPerMsOfDelay = 20;

    private readonly Lock _gate = new();
    private readonly ClusterState _cluster;
    private readonly PeerTransport _network;
    private readonly TopologySaver? _saver;
    private readonly ILogger _log;
    private readonly Topology _topology;
    private readonly Gossiper _gossiper;
    private readonly UnconfirmedShards _unconfirmed;
    private readonly ConcurrentQueue<AppliedShard> _appliedShards = new();
    private readonly ConcurrentQueue<(ShardKey Shard, bool IsMember)> _memberships = new();
    private readonly Dictionary<ShardKey, ShardDescriptor> _published = [];
    private readonly PeriodicCheck _work;
    private Addresses? _addresses;
    private long _lastExchangeUs = NodeClock.Now.Microseconds;
    private Instant _tickAt;
    private bool _hasRoutingNews;
    private bool _hasChanges;
    private bool _haveUsersChanged;
    private Instant _rebuiltAt;
    private bool _isCompared;
    private string? _lastRefusal;

    /// <summary>Starts from a stored table.</summary>
    /// <param name="cluster">Receives the changes.</param>
    /// <param name="network">The streams to other processes.</param>
    /// <param name="options">This process.</param>
    /// <param name="table">The stored table.</param>
    /// <param name="saver">Stores the table for the next start; null for a router.</param>
    /// <param name="log">The logger.</param>
    public Gossip(
        ClusterState cluster, PeerTransport network, GossipOptions options, GossipTable table, TopologySaver? saver, ILogger log)
    {
        _cluster = cluster;
        _network = network;
        _saver = saver;
        _log = log;
        _topology = new Topology(cluster);
        _gossiper = new Gossiper(options, GossipTable.Empty.Merge(table.Nodes, out _));
        _unconfirmed = new UnconfirmedShards(table);
        Comparisons = new Comparisons(cluster, network, Greet);
        _work = new PeriodicCheck("gossip with other nodes", Work);
        cluster.RememberTraits(table);
    }

    /// <summary>The table from other nodes, and the stored one of an earlier run.</summary>
    private GossipTable Known => _unconfirmed.With(_gossiper.Table);

    /// <summary>When to rebuild the routing table. A rebuild visits all shards, so changes are batched briefly if there are many.</summary>
    private Instant RebuildAt => this switch
    {
        { _hasRoutingNews: true } or { _haveUsersChanged: true } =>
            _rebuiltAt.PlusMs(Math.Min(MaxRebuildDelayMs, _cluster.Table.Shards.Count / ShardsPerMsOfDelay)),
        { _hasChanges: true } => _rebuiltAt.PlusMs(MaxRebuildDelayMs),
        _ => Instant.Never,
    };

    /// <summary>Milliseconds since the last completed exchange with another process.</summary>
    public long AgeMs => (long)NodeClock.Now.MsSince(new Instant(Volatile.Read(ref _lastExchangeUs)));

    /// <summary>Whether an exchange since startup brought nothing new, and the routing table reflects all earlier changes.</summary>
    public bool IsCompared => Volatile.Read(ref _isCompared);

    /// <summary><see cref="IsCompared"/>, or there is no other node. Until then, this node may lack the newest shards and users.</summary>
    public bool IsComparedOrAlone => IsCompared || _cluster.Nodes.Count <= 1;

    /// <summary>The present and the intended owner of each slot, as far as known here.</summary>
    public Flotilla.Topology.Ownership.OwnershipView View
    {
        get
        {
            lock (_gate)
            {
                return _topology.View;
            }
        }
    }

    /// <summary>The digest of the ring that a shard's leader has published; 0 if none has. The shard's log does not contain it.</summary>
    public ulong RingReportedBy(ShardKey key)
    {
        lock (_gate)
        {
            return _gossiper.Table.Find(key)?.Descriptor.RingDigest ?? 0;
        }
    }

    /// <summary>Before the start: takes the shards that are on this node's disk, and publishes the first routing table.</summary>
    public void Begin(IEnumerable<(ShardDescriptor Shard, IReadOnlyList<NodeId> First)> shards)
    {
        lock (_gate)
        {
            var hosted = shards.ToArray();
            foreach (var (shard, first) in hosted)
            {
                _topology.Know(shard);
                _topology.KnowFirst(shard.Key, first);
            }

            LearnNodes(_gossiper.Table.Nodes);
            _topology.Rebuild(Known, _gossiper.ClusterId);
            if (hosted.Length == 0)
            {
                Confirm();
            }
        }
    }

    /// <summary>
    /// A replica here has learned whether it is a member of its shard. The data directory may be from another cluster with equal flags,
    /// so stored shards are gossiped only once a replica is a member, and a non-member is ignored. Called by the loops; never waits.
    /// </summary>
    public void NoteMembership(ShardKey shard, bool isMember)
    {
        _memberships.Enqueue((shard, isMember));
        _work.Wake();
    }

    /// <summary>Starts publishing descriptors and exchanging gossip.</summary>
    /// <param name="self">This node's addresses; null for a router.</param>
    /// <param name="obstacles">Receives the failures.</param>
    /// <param name="fatal">Terminates the process after a bug; null to retry instead.</param>
    public void Start(Addresses? self, Obstacles obstacles, Action<Exception>? fatal)
    {
        _addresses = self;
        _work.Start(obstacles, fatal);
    }

    /// <summary>A replica here has applied news about its shard. Called by the loops; never waits.</summary>
    public void Applied(AppliedShard shard)
    {
        _appliedShards.Enqueue(shard);
        _work.Wake();
    }

    /// <summary>Tells the other nodes at once whether this node avoids leadership.</summary>
    public void Announce()
    {
        lock (_gate)
        {
            AnnounceThisNode();
        }
    }

    /// <summary>Publishes the descriptor of a shard that has no replica left to do so.</summary>
    public void PublishFor(ShardDescriptor shard)
    {
        using var scope = _gate.EnterScope();
        HandleOutput(_gossiper.Publish(shard), toAll: true);
    }

    /// <summary>Connects to all known nodes.</summary>
    public void ConnectAll()
    {
        foreach (var (node, addresses) in _cluster.Nodes)
        {
            _network.Connect(node, addresses.Rpc);
        }
    }

    /// <summary>A stream begins: both ends compare their tables at once.</summary>
    public void Greet(PeerSession session)
    {
        lock (_gate)
        {
            session.Send(_gossiper.Exchange(RandomNumber(), [session.Remote.Node.Value]));
        }
    }

    /// <inheritdoc/>
    public ValueTask DisposeAsync() => _work.DisposeAsync();

    private static ulong RandomNumber() => (ulong)Machine.Current.Random.NextInt64(long.MinValue, long.MaxValue);

    private double Work()
    {
        HandleArrived();
        lock (_gate)
        {
            TakeMemberships();
            Publish();
            if (NodeClock.Now.PlusMs(Wheel.EarlyMs) >= _tickAt)
            {
                _tickAt = NodeClock.Now.PlusMs(PeriodMs);
                Tick();
            }

            RebuildTable();
            return Instant.Min(_tickAt, RebuildAt).MsSince(NodeClock.Now);
        }
    }

    /// <summary>Publishes the newest state of each shard led here. The ring is computed from all of them first.</summary>
    private void Publish()
    {
        var led = new SortedDictionary<ShardKey, AppliedShard>();
        while (_appliedShards.TryDequeue(out var shard))
        {
            var descriptor = shard.Describe(_cluster.Self, _cluster.Nodes, _topology.RingDigest);
            _topology.Know(descriptor);
            NoteChange(descriptor);
            if (shard.Leads)
            {
                var replacesUrgent = led.TryGetValue(shard.Key, out var before) && before.IsUrgent;
                led[shard.Key] = replacesUrgent ? shard with { IsUrgent = true } : shard;
            }
            else
            {
                led.Remove(shard.Key);
                _published.Remove(shard.Key);
            }
        }

        RebuildTable();
        foreach (var (key, shard) in led)
        {
            var descriptor = shard.Describe(_cluster.Self, _cluster.Nodes, _topology.RingDigest);
            _published[key] = descriptor;
            HandleOutput(_gossiper.Publish(descriptor, shard.IsUrgent), toAll: true);
        }
    }

    private void Tick()
    {
        AnnounceThisNode();
        var reachable = new List<string>();
        foreach (var link in _network.Links)
        {
            if (link.Session is { } session)
            {
                session.Pulse();
                if (!link.IsRouter)
                {
                    reachable.Add(link.Peer.Value);
                }
            }
        }

        // Prefer voters. A node without replicas can't confirm its table, so it answers with no shards and no users.
        var allVoters = _cluster.Table.Shards.SelectMany(static route => route.Voters, static (_, node) => node.Value);
        List<string> voters = [.. reachable.Intersect(allVoters, StringComparer.Ordinal)];
        HandleOutput(_gossiper.Exchange(RandomNumber(), voters.Count > 0 ? voters : reachable));
        RepublishOldRings();
        RepublishProgress();
    }

    private void AnnounceThisNode()
    {
        if (_addresses is { } addresses)
        {
            HandleOutput(_cluster.AnnounceThrough(_gossiper, addresses), toAll: true);
        }
    }

    /// <summary>Republishes shards that expect slots but name an old ring. A source moves slots only to shards with its own ring.</summary>
    private void RepublishOldRings()
    {
        foreach (var (key, descriptor) in _published)
        {
            if (descriptor.RingDigest != _topology.RingDigest && !_topology.View.ExpectedBy(key, descriptor.Slots.Slots).IsEmpty)
            {
                RepublishAbove(key, descriptor.Version);
            }
        }
    }

    /// <summary>Publishes the progress of moves and snapshots once a second, because they may have no log entry for a while.</summary>
    private void RepublishProgress()
    {
        foreach (var (key, descriptor) in _published)
        {
            if (descriptor.Outgoing.Length + descriptor.Incoming.Length + descriptor.Transfers.Length > 0)
            {
                RepublishAbove(key, descriptor.Version, isUrgent: false);
            }
        }
    }

    private void RepublishAbove(ShardKey key, DescriptorVersion version, bool isUrgent = true) =>
        _cluster.ReplicaOf(new GroupId(key.Group))?.TellBeyond(version, isUrgent);

    /// <summary>Sends the gossiper's messages and applies its changes. The worker updates the routing table later.</summary>
    private void HandleOutput(GossipOutput output, bool toAll = false)
    {
        foreach (var send in output.Sends)
        {
            _network.SendGossip(send, toAll);
        }

        foreach (var problem in output.Problems)
        {
            Report(problem);
        }

        if (output.Changed.Count > 0)
        {
            _hasChanges = true;
            _haveUsersChanged |= output.Changed.Any(static item => item is AccessPage);
            var hasNewAddress = LearnNodes(output.Changed.OfType<NodeItem>());
            if (hasNewAddress)
            {
                ConnectAll();
            }

            // Requests wait for new leaders, so the calling thread merges them at once.
            foreach (var shard in output.Changed.OfType<ShardItem>())
            {
                NoteChange(shard.Descriptor);
                if (shard.Descriptor.Leader is { } leader)
                {
                    _cluster.LearnLeader(shard.Key, new Term(shard.Descriptor.Version.Term), new NodeId(leader), source: default);
                }
            }

            _work.Wake();
        }
    }

    private void TakeMemberships()
    {
        while (_memberships.TryDequeue(out var membership))
        {
            _hasRoutingNews |= _topology.NoteMembership(membership.Shard, membership.IsMember);
            if (membership.IsMember)
            {
                Confirm();
            }
            else
            {
                _unconfirmed.Drop();
            }
        }
    }

    private void Confirm()
    {
        if (_unconfirmed.Confirm() is { Count: > 0 } shards)
        {
            HandleOutput(_gossiper.Receive(_cluster.Self.Value, new GossipMessage.News(_gossiper.ClusterId, [.. shards])));
        }
    }

    private void NoteChange(ShardDescriptor shard)
    {
        _hasChanges = true;
        _hasRoutingNews |= _topology.IsNews(shard);
    }

    private void RebuildTable(bool isUrgent = false)
    {
        if (isUrgent || NodeClock.Now >= RebuildAt)
        {
            _hasRoutingNews = false;
            _hasChanges = false;
            _rebuiltAt = NodeClock.Now;
            _topology.Rebuild(Known, _gossiper.ClusterId);
            _saver?.Offer(Known, _gossiper.ClusterId);
            if (_haveUsersChanged)
            {
                _haveUsersChanged = false;
                _saver?.Wake();
            }

            RepublishOldRings();
        }
    }

    private bool LearnNodes(IEnumerable<NodeItem> nodes)
    {
        var hasNewAddress = false;
        foreach (var record in nodes.Select(static item => item.Record))
        {
            var node = new NodeId(record.Node);
            if (node != _cluster.Self)
            {
                _hasRoutingNews |= _cluster.ZoneOf(node) != record.Traits.Zone; // A new zone must reach the stored table.
                hasNewAddress |= _cluster.Learn(record);
            }
        }

        return hasNewAddress;
    }

    private void Report(GossipProblem problem)
    {
        switch (problem)
        {
            case GossipProblem.Superseded(var standing):
                // The published descriptor is older than the known one. If that is this leader's own, publish a newer one.
                if (standing.State != ShardState.Retired && standing.Leader == _cluster.Self.Value)
                {
                    RepublishAbove(standing.Key, standing.Version);
                }

                break;
            case GossipProblem.DoubledShard(var shard):
                _log.ShardIsDoubled(shard);
                break;
            case GossipProblem.Impostor(var heard):
                _log.HeardOfItself(_cluster.Self, heard.Incarnation, heard.Addresses.Rpc ?? "?");
                break;
            case GossipProblem.Foreign(var from, var clusterId):
                Complain(new NodeId(from), $"it belongs to cluster {clusterId:x16}");
                break;
            case GossipProblem.Full:
                _log.TopologyIsFull();
                break;
        }
    }

    private void Complain(NodeId from, string? problem)
    {
        if (Interlocked.Exchange(ref _lastRefusal, problem) != problem)
        {
            _log.GossipRefused(from, problem ?? "?");
        }
    }
}
