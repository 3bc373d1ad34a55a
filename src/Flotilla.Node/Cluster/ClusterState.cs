using System.Collections.Immutable;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using Flotilla.Topology.Gossip;

namespace Flotilla.Node.Cluster;

/// <summary>A node's addresses. What is unknown is null.</summary>
internal readonly record struct NodeAddresses(string? Http, string? Rpc, RedisAddresses? Redis)
{
    /// <summary>The addresses that a node has published in its gossip record.</summary>
    public static NodeAddresses Of(NodeRecord record)
    {
        var at = record.Addresses;
        return new NodeAddresses(at.Http, at.Rpc, new RedisAddresses(at.Resp, at.RespCluster, at.RespSentinel, at.RespReplica));
    }
}

/// <summary>A node's addresses for Redis clients, one per role: standalone, cluster, Sentinel and replica. Null if disabled.</summary>
public sealed record RedisAddresses(string? Single, string? Cluster, string? Sentinel = null, string? Replica = null);

/// <summary>Why this node avoids leadership.</summary>
[Flags]
internal enum AvoidanceReason
{
    /// <summary>The node is shutting down.</summary>
    Leaves = 1,

    /// <summary>The node's disk is nearly full.</summary>
    HasNoSpace = 2,

    /// <summary>The node's data directory will be replaced.</summary>
    IsUnfit = 4,

    /// <summary>The node makes no progress.</summary>
    IsStalled = 8,

    /// <summary>The node's disk is much slower than those of its peers.</summary>
    IsSlow = 16,
}

/// <summary>
/// What this process knows about the cluster: the routing table, the nodes' addresses, and which nodes are alive. Published as
/// immutable snapshots; thread-safe.
/// </summary>
/// <param name="self">This node, or the router's name.</param>
/// <param name="isAlive">Whether a peer's stream is up and was heard from lately.</param>
internal sealed class ClusterState(NodeId self, Func<NodeId, bool> isAlive)
{
    private const int MaxRouters = 64;

    private ImmutableSortedDictionary<NodeId, NodeAddresses> _nodes = ImmutableSortedDictionary<NodeId, NodeAddresses>.Empty;
    private ImmutableHashSet<NodeId> _avoidingLeadership = [];
    private ImmutableHashSet<NodeId> _shuttingDown = [];
    private ImmutableDictionary<NodeId, (Incarnation Directory, ulong Boot)> _lastShutdowns = [];
    private ImmutableHashSet<NodeId> _singleShardNodes = [];
    private ImmutableDictionary<NodeId, NodeLoad> _loads = ImmutableDictionary<NodeId, NodeLoad>.Empty;
    private ImmutableDictionary<NodeId, NodeTraits> _traits = ImmutableDictionary<NodeId, NodeTraits>.Empty;
    private ImmutableList<string> _routers = [];
    private ImmutableDictionary<NodeId, Incarnation> _directories = ImmutableDictionary<NodeId, Incarnation>.Empty;
    private ImmutableHashSet<ShardKey> _retired = [];
    private ImmutableDictionary<GroupId, ILocalReplica> _replicas = ImmutableDictionary<GroupId, ILocalReplica>.Empty;
    private RoutingTable _table = RoutingTable.Empty;
    private int _ownAvoidanceReasons;
    private TaskCompletionSource _tableChanged = new(TaskCreationOptions.RunContinuationsAsynchronously);

    /// <summary>This node.</summary>
    public NodeId Self => self;

    /// <summary>The routing table, from slot to shard.</summary>
    public RoutingTable Table => Volatile.Read(ref _table);

    /// <summary>The users of the cluster and their permissions.</summary>
    public KnownAccess Access { get; } = new();

    /// <summary>Completes when the table is replaced. Read it before <see cref="Table"/>.</summary>
    public Task TableChanged => Volatile.Read(ref _tableChanged).Task;

    /// <summary>Whether a shard with this number was removed. Such a shard is in no table, and its number is not reused.</summary>
    public bool IsRetired(ShardId shard) => Volatile.Read(ref _retired).Any(key => key.Shard == shard);

    /// <summary>Whether exactly this shard was removed, as opposed to another group with the same shard number.</summary>
    public bool IsRetired(ShardKey shard) => Volatile.Read(ref _retired).Contains(shard);

    /// <summary>This shard owns slots, and another group with its number is retired.</summary>
    public bool ReusesNumber(ShardRoute route) =>
        !route.Slots.IsEmpty && Volatile.Read(ref _retired).Any(key => key.Shard == route.Shard && key.Group != route.Group.Value);

    /// <summary>The highest number of any shard that this process ever heard of, or 0.</summary>
    public ShardId HighestShard => Table.Shards
        .Select(static route => route.Shard)
        .Concat(Volatile.Read(ref _retired).Select(static key => key.Shard))
        .DefaultIfEmpty()
        .Max();

    /// <summary>Replaces the set of retired shards.</summary>
    public void LearnRetired(ImmutableHashSet<ShardKey> shards) => Volatile.Write(ref _retired, shards);

    /// <summary>The nodes' addresses.</summary>
    public IReadOnlyDictionary<NodeId, NodeAddresses> Nodes => Volatile.Read(ref _nodes);

    /// <summary>
    /// The highest format level of the shards (docs/operate/upgrade.md). Shards that are being converted count as converted, so that no
    /// process of an old release is let in meanwhile.
    /// </summary>
    public int Level => Table.Shards.Select(static route => route.Members.Level).Append(FormatLevel.Oldest).Max();

    /// <summary>Publishes a new table, and wakes the requests that wait on a route that the table no longer has.</summary>
    public void Publish(RoutingTable table)
    {
        var before = Interlocked.Exchange(ref _table, table);
        var nextChange = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        Interlocked.Exchange(ref _tableChanged, nextChange).TrySetResult();

        // A route that has left the table will never learn of a new leader, so its waiters must look up the shard again.
        foreach (var route in before.Shards.Where(route => table.Of(route.Shard) != route))
        {
            route.WakeWaiters();
        }
    }

    /// <summary>Merges a node's addresses; null keeps the known address. Returns true if something changed.</summary>
    public bool Learn(NodeId node, NodeAddresses addresses)
    {
        while (true)
        {
            var seen = Volatile.Read(ref _nodes);
            seen.TryGetValue(node, out var old);
            var merged = new NodeAddresses(addresses.Http ?? old.Http, addresses.Rpc ?? old.Rpc, addresses.Redis ?? old.Redis);
            if (merged == old && seen.ContainsKey(node))
            {
                return false;
            }

            if (Interlocked.CompareExchange(ref _nodes, seen.SetItem(node, merged), seen) == seen)
            {
                return true;
            }
        }
    }

    /// <summary>
    /// Merges the leader of a shard, as <see cref="ShardRoute.Merge(Term, NodeId, NodeId, NodeId)"/> does. Another group with the
    /// same number is another shard, so its leader is ignored.
    /// </summary>
    public void LearnLeader(ShardKey shard, Term term, NodeId leader, NodeId source)
    {
        if (Table.Of(shard.Shard) is { } route && route.Group.Value == shard.Group)
        {
            route.Merge(term, leader, source, Self);
        }
    }

    /// <summary>Whether this node avoids leadership.</summary>
    public bool AvoidsLeadershipHere => Volatile.Read(ref _ownAvoidanceReasons) != 0;

    /// <summary>This node makes no progress.</summary>
    public bool IsStalledHere => (Volatile.Read(ref _ownAvoidanceReasons) & (int)AvoidanceReason.IsStalled) != 0;

    /// <summary>Passes this node's current state to the gossiper, and returns the gossiper's output.</summary>
    public GossipOutput AnnounceThrough(Gossiper gossiper, Flotilla.Topology.Descriptors.NodeAddresses addresses) =>
        gossiper.Announce(addresses, AvoidsLeadershipHere, LoadOf(Self), TraitsOf(Self) ?? default, IsShuttingDown(Self));

    /// <summary>Adds or removes a reason for this node to avoid leadership. Other nodes learn of it within a second.</summary>
    public void SetAvoidsLeadership(AvoidanceReason why, bool applies)
    {
        if (applies)
        {
            Interlocked.Or(ref _ownAvoidanceReasons, (int)why);
        }
        else
        {
            Interlocked.And(ref _ownAvoidanceReasons, ~(int)why);
        }
    }

    /// <summary>This node's replica of a group, or null.</summary>
    public ILocalReplica? ReplicaOf(GroupId group) => Volatile.Read(ref _replicas).GetValueOrDefault(group);

    /// <summary>Registers this node's replica of a group, or unregisters it if <c>replica</c> is null.</summary>
    public void Host(GroupId group, ILocalReplica? replica)
    {
        ImmutableInterlocked.Update(
            ref _replicas,
            static (hosted, change) => change.replica is null ? hosted.Remove(change.group) : hosted.SetItem(change.group, change.replica),
            (group, replica));

        // The group's route may belong to a retired shard.
        var table = Table;
        table.Shards.Concat(table.Past).FirstOrDefault(route => route.Group == group)?.Host(replica);
    }

    /// <summary>Stores whether another node avoids leadership.</summary>
    public void LearnAvoidsLeadership(NodeId node, bool avoidsLeadership) =>
        ImmutableInterlocked.Update(ref _avoidingLeadership, (seen, node) => avoidsLeadership ? seen.Add(node) : seen.Remove(node), node);

    /// <summary>Stores whether the process of another node, with this data directory and boot number, is shutting down.</summary>
    public void LearnShutdown(NodeId node, Incarnation directory, ulong boot, bool applies)
    {
        ImmutableInterlocked.Update(ref _shuttingDown, (seen, node) => applies ? seen.Add(node) : seen.Remove(node), node);
        if (applies)
        {
            ImmutableInterlocked.Update(ref _lastShutdowns, seen => seen.SetItem(node, (directory, boot)));
        }
    }

    /// <summary>Whether a process of another node has announced a graceful shutdown. That stays known after its restart.</summary>
    public bool HasAnnouncedShutdown(NodeId node, Incarnation directory, ulong boot) =>
        Volatile.Read(ref _lastShutdowns).TryGetValue(node, out var last) && last == (directory, boot);

    /// <summary>Stores all that another node has published about itself. Returns true if its addresses are new.</summary>
    public bool Learn(NodeRecord record)
    {
        var node = new NodeId(record.Node);
        var hasNewAddress = Learn(node, NodeAddresses.Of(record));
        LearnShutdown(node, new Incarnation(record.Incarnation), record.Boot, record.IsShuttingDown);
        LearnAvoidsLeadership(node, record.AvoidsLeadership);
        LearnLoad(node, record.Load);
        LearnTraits(node, record.Traits);
        LearnDirectory(node, new Incarnation(record.Incarnation));
        return hasNewAddress;
    }

    /// <summary>Whether this or another node has begun a graceful shutdown.</summary>
    public bool IsShuttingDown(NodeId node) => node == Self
        ? (Volatile.Read(ref _ownAvoidanceReasons) & (int)AvoidanceReason.Leaves) != 0
        : Volatile.Read(ref _shuttingDown).Contains(node);

    /// <summary>Stores whether another node's process is for one shard only.</summary>
    public void LearnSingle(NodeId node, bool isSingle) =>
        ImmutableInterlocked.Update(ref _singleShardNodes, (seen, node) => isSingle ? seen.Add(node) : seen.Remove(node), node);

    /// <summary>The node has said that it hosts one shard only. It may be down now.</summary>
    public bool IsSingle(NodeId node) => Volatile.Read(ref _singleShardNodes).Contains(node);

    /// <summary>Stores a node's load. Other nodes hear of this node's load within a second.</summary>
    public void LearnLoad(NodeId node, NodeLoad load) =>
        ImmutableInterlocked.Update(ref _loads, static (seen, update) => seen.SetItem(update.node, update.load), (node, load));

    /// <summary>The load that a node has last published, also if it is down.</summary>
    public NodeLoad LoadOf(NodeId node) => Volatile.Read(ref _loads).GetValueOrDefault(node);

    /// <summary>Stores a node's zone and the state of its disk. Other nodes hear of this node's within a second.</summary>
    public void LearnTraits(NodeId node, NodeTraits traits) =>
        ImmutableInterlocked.Update(ref _traits, static (seen, update) => seen.SetItem(update.node, update.traits), (node, traits));

    /// <summary>Loads the other nodes' traits from a stored table, because a node that stays down never announces its zone again.</summary>
    public void RememberTraits(GossipTable table)
    {
        foreach (var record in table.Nodes.Select(static item => item.Record).Where(record => record.Node != Self.Value))
        {
            LearnTraits(new NodeId(record.Node), record.Traits);
        }
    }

    /// <summary>The traits that a node last published, even if it is down; null until its first record has arrived.</summary>
    public NodeTraits? TraitsOf(NodeId node) => Volatile.Read(ref _traits).TryGetValue(node, out var traits) ? traits : null;

    /// <summary>A node's zone; null if it has none, or if that is not known yet.</summary>
    public string? ZoneOf(NodeId node) => TraitsOf(node)?.Zone;

    /// <summary>
    /// Whether the cluster places replicas on a node automatically. That needs a zone at this node and at all other voters. The node's own
    /// zone is not enough: the installation packages give new nodes a zone even if the operator runs the cluster without zones.
    /// </summary>
    public bool PlacesReplicasAt(NodeId node)
    {
        var others = Table.Shards.SelectMany(static route => route.Voters).Where(voter => voter != node).Distinct().ToList();
        return ZoneOf(node) is not null
            && others.Exists(voter => ZoneOf(voter) is not null)
            && !others.Exists(voter => TraitsOf(voter) is { Zone: null });
    }

    /// <summary>
    /// Stores a router's HTTP address. The last 64 are kept even when their routers are gone, because a web console that was loaded
    /// from such an address goes on to send its requests to other processes.
    /// </summary>
    public void LearnRouter(string http) =>
        ImmutableInterlocked.Update(
            ref _routers, static (seen, http) => [.. seen.Where(other => other != http).TakeLast(MaxRouters - 1), http], http);

    /// <summary>The HTTP addresses of routers that were connected.</summary>
    public IReadOnlyList<string> Routers => Volatile.Read(ref _routers);

    /// <summary>Stores the id of a node's data directory.</summary>
    public void LearnDirectory(NodeId node, Incarnation directory) =>
        ImmutableInterlocked.Update(ref _directories, (seen, update) => seen.SetItem(update.node, update.directory), (node, directory));

    /// <summary>The node's last known data directory, also from before this process started; or none.</summary>
    public Incarnation DirectoryOf(NodeId node) => Volatile.Read(ref _directories).GetValueOrDefault(node);

    /// <summary>Whether a peer avoids leadership, for example because its disk is nearly full or it is shutting down.</summary>
    public bool AvoidsLeadership(NodeId node) => Volatile.Read(ref _avoidingLeadership).Contains(node);

    /// <summary>A node's HTTP address, or null.</summary>
    public string? HttpOf(NodeId node) =>
        !node.IsNone && Volatile.Read(ref _nodes).TryGetValue(node, out var addresses) ? addresses.Http : null;

    /// <summary>Whether a node is this process, or a peer that was heard from recently.</summary>
    public bool IsAlive(NodeId node) => node == Self || isAlive(node);

    /// <summary>Adds the voters that do not answer, if any, to an error message about a shard.</summary>
    public string WithMissing(string why, ShardRoute route)
    {
        var missing = string.Join(", ", route.Voters.Where(voter => !IsAlive(voter)));
        return missing.Length == 0 ? why : $"{why}. No answer from {missing}";
    }

    /// <summary>The name in documents and commands.</summary>
    internal static string NameOf(ShardState state) => state switch
    {
        ShardState.Joining => "joining",
        ShardState.Active => "active",
        ShardState.Leaving => "leaving",
        _ => "retired",
    };

    /// <summary>The name in documents and commands.</summary>
    internal static string NameOf(ShardMode mode) => ShardModes.NameOf(mode);

    /// <summary>The nodes with which the cluster began; none for a router.</summary>
    public IReadOnlyList<NodeId> FirstNodes { get; init; } = [];

    /// <summary>Whether permissions are checked.</summary>
    public bool ChecksPermissions { get; set; }
}
