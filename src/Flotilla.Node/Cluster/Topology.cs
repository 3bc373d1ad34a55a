using Flotilla.Raft;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using Flotilla.Topology.Gossip;
using Flotilla.Topology.Ownership;

namespace Flotilla.Node.Cluster;

/// <summary>
/// Builds the routing table from the shards' descriptors, which name each shard's members, leader and slots. Descriptors come from gossip,
/// and from the logs of the local replicas. If both have one for a shard, the newer counts. The ring says which slots each shard should
/// own. Only one thread at a time may call this class; any thread may read what it publishes.
/// </summary>
/// <param name="cluster">Receives the table.</param>
internal sealed class Topology(ClusterState cluster)
{
    private readonly Dictionary<ShardKey, ShardItem> _localDescriptors = [];
    private readonly Dictionary<ShardKey, IReadOnlyList<NodeId>> _firstVoters = [];
    private readonly Dictionary<ShardKey, ShardRoute> _routes = [];
    // The descriptors from which the routes got their members and facts.
    private readonly Dictionary<ShardKey, ShardDescriptor> _appliedDescriptors = [];
    private readonly HashSet<ShardKey> _notMemberOf = [];
    private Dictionary<ShardKey, SlotSet> _previousSlots = [];

    /// <summary>The present and the intended owner of each slot, as far as known.</summary>
    public OwnershipView View { get; private set; } = OwnershipView.Of(GossipTable.Empty);

    /// <summary>The digest of the ring in <see cref="View"/>.</summary>
    public ulong RingDigest => View.Ring.Digest;

    /// <summary>Whether a descriptor changes routing or the ring. The progress of moves does not.</summary>
    public bool IsNews(ShardDescriptor next) =>
        View.Find(next.Key) is not { } old
        || (old.State, old.Mode, old.Leader, old.RingDigest, old.ConfigurationIndex)
            != (next.State, next.Mode, next.Leader, next.RingDigest, next.ConfigurationIndex)
        || old.AccessVersion != next.AccessVersion
        || old.IsRecovering != next.IsRecovering
        || !old.Slots.Equals(next.Slots)
        || !old.InSync.SequenceEqual(next.InSync)
        || !old.EpochVoters.SequenceEqual(next.EpochVoters);

    /// <summary>Stores a descriptor made from local state, unless a newer one is stored.</summary>
    public void Know(ShardDescriptor descriptor)
    {
        if (_notMemberOf.Contains(descriptor.Key))
        {
            return;
        }

        var item = ShardItem.Of(descriptor);
        if (!_localDescriptors.TryGetValue(descriptor.Key, out var old) || ShardItem.Compare(item, old) > 0)
        {
            _localDescriptors[descriptor.Key] = item;
        }
    }

    /// <summary>
    /// Stores whether the replica here is a member. If not, its log may be another cluster's, so its state is ignored.
    /// Returns true if this has changed.
    /// </summary>
    public bool NoteMembership(ShardKey key, bool isMember)
    {
        if (isMember)
        {
            return _notMemberOf.Remove(key);
        }

        if (!_notMemberOf.Add(key))
        {
            return false;
        }

        _localDescriptors.Remove(key);
        _routes.Remove(key); // The route may have taken a high term from that log, and would then ignore the real leader.
        cluster.Access.Forget();
        return true;
    }

    /// <summary>Stores the first voters of a shard. The first of them is the preferred leader while it votes.</summary>
    public void KnowFirst(ShardKey key, IReadOnlyList<NodeId> voters) => _firstVoters[key] = voters;

    /// <summary>Builds the routing table again.</summary>
    /// <param name="table">The gossip table.</param>
    /// <param name="clusterId">The cluster.</param>
    public void Rebuild(GossipTable table, ulong clusterId)
    {
        View = OwnershipView.Of(table.Merge([.. _localDescriptors.Values], out _), View);
        var slots = SlotsByShard(View);
        var shards = new List<ShardRoute>();
        var past = new List<ShardRoute>();
        foreach (var descriptor in View.Shards)
        {
            if (descriptor.State == ShardState.Retired)
            {
                // Retired shards that this process never knew are left out.
                if (_routes.TryGetValue(descriptor.Key, out var known))
                {
                    past.Add(known);
                }
                else if (cluster.ReplicaOf(new GroupId(descriptor.Key.Group)) is not null)
                {
                    past.Add(UpdatedRouteOf(descriptor, SlotSet.Empty));
                }

                continue;
            }

            var route = UpdatedRouteOf(descriptor, slots.GetValueOrDefault(descriptor.Key) ?? SlotSet.Empty);

            // If two groups have one number, the group that owns slots is the shard, or else the lower group. So all nodes choose alike.
            // The descriptors are ordered by number and group, so such a rival is the last route that was added.
            var rival = shards.Count > 0 && shards[^1].Shard == route.Shard ? shards[^1] : null;
            if (rival is null)
            {
                shards.Add(route);
            }
            else if (rival.Slots.IsEmpty && !route.Slots.IsEmpty)
            {
                shards[^1] = route;
            }
        }

        cluster.LearnRetired([.. View.Shards.Where(static d => d.State == ShardState.Retired).Select(static d => d.Key)]);
        var next = new RoutingTable(clusterId, shards, past);
        if (!next.HoldsSameAs(cluster.Table))
        {
            cluster.Publish(next);
        }

        var accessPages = table.Access.With(_localDescriptors.Values.SelectMany(static own => own.Descriptor.Access.Present));
        cluster.Access.Learn(View.Shards, accessPages, next.IsComplete);

        // A replica may have reported its leader before the table had its route. Skip a replica whose place in the shard belongs to
        // another data directory, because its log may be from another cluster.
        foreach (var route in shards)
        {
            if (route.Local is { Status: var own } && !own.MembershipIsTaken)
            {
                route.Merge(own.Term, own.Leader, cluster.Self, cluster.Self);
            }
        }
    }

    private ShardRoute UpdatedRouteOf(ShardDescriptor descriptor, SlotSet slots)
    {
        var group = new GroupId(descriptor.Key.Group);
        if (!_routes.TryGetValue(descriptor.Key, out var route))
        {
            var firstVoters = _firstVoters.GetValueOrDefault(descriptor.Key) ?? [];
            var initialMembers = firstVoters.Count > 0
                ? ShardMembers.First(firstVoters) with { Level = descriptor.FormatLevel }
                : ShardMembers.Of(descriptor);
            route = new ShardRoute(descriptor.Shard, group, initialMembers, slots, cluster.ReplicaOf(group))
            {
                First = firstVoters.Count > 0 ? firstVoters[0] : default,
            };
            _routes.Add(descriptor.Key, route);
            _appliedDescriptors.Remove(descriptor.Key);
        }

        var isUpToDate = ReferenceEquals(_appliedDescriptors.GetValueOrDefault(descriptor.Key), descriptor)
            && ReferenceEquals(route.Slots, slots);
        if (!isUpToDate)
        {
            _appliedDescriptors[descriptor.Key] = descriptor;
            UpdateRoute(route, descriptor, slots);
        }

        if (descriptor.Leader is { } leader)
        {
            route.Merge(new Term(descriptor.Version.Term), new NodeId(leader), source: default, cluster.Self);
        }

        return route;
    }

    private static void UpdateRoute(ShardRoute route, ShardDescriptor descriptor, SlotSet slots)
    {
        route.Merge(ShardMembers.Of(descriptor));
        var wasOpen = route.Facts.IsOpen;
        route.Facts = new ShardFacts(
            descriptor.State, descriptor.Mode, descriptor.Version, slots, MoveSummary.Of(descriptor.Outgoing, descriptor.Incoming))
        {
            InSync = descriptor.InSync.Length == descriptor.Voters.Length
                ? null
                : [.. descriptor.InSync.Select(static id => new NodeId(id))],
            EpochVoters = [.. descriptor.EpochVoters.Select(static id => new NodeId(id))],
            Transfers = descriptor.Transfers,
            Overruled = descriptor.Slots.Slots.Except(slots),
            Ring = (descriptor.RingVersion, descriptor.IsPaused),
        };
        if (wasOpen != route.Facts.IsOpen)
        {
            route.WakeWaiters(); // Waiting requests now need another replica.
        }
    }

    /// <summary>
    /// The slots of each shard. A slot without a known owner stays with its last one: gossip may tell that a shard gave the slot
    /// away before it tells which shard has it. The last owner knows where the slot went, unless it is retired.
    /// </summary>
    private Dictionary<ShardKey, SlotSet> SlotsByShard(OwnershipView view)
    {
        var unowned = view.Unowned;
        var slots = new Dictionary<ShardKey, SlotSet>();
        foreach (var shard in view.Shards.Where(static d => d.State != ShardState.Retired))
        {
            var owned = view.OwnedBy(shard);
            if (!unowned.IsEmpty && _previousSlots.TryGetValue(shard.Key, out var before))
            {
                owned = owned.Union(before.Intersect(unowned));
            }

            slots.Add(shard.Key, owned);
        }

        _previousSlots = slots;
        return slots;
    }
}
