using Flotilla.Raft;
using Flotilla.Raft.Membership;
using Flotilla.Raft.Quorum;
using Flotilla.Topology;

namespace Flotilla.Shards.Drivers.Placement;

/// <summary>
/// The members of a shard and their health, as input for the <see cref="PlacementRule"/>. A replica moves by a <em>swap</em>: a new node
/// joins as a learner, copies the data, and then replaces one voter.
/// </summary>
/// <param name="Shard">Its number.</param>
/// <param name="Voters">Its voters.</param>
/// <param name="Learners">Its other members.</param>
/// <param name="Removed">The data directories that an operator has removed from it.</param>
public sealed record ShardMembership(
    ShardId Shard, IReadOnlyList<NodeId> Voters, IReadOnlyList<NodeId> Learners, IReadOnlyList<RemovedMember> Removed)
{
    /// <summary>The two members of a swap under way (<see cref="Member.IsMoving"/>).</summary>
    public IReadOnlyList<NodeId> Moving { get; init; } = [];

    /// <summary>The voters that an operator removes.</summary>
    public IReadOnlyList<NodeId> Drained { get; init; } = [];

    /// <summary>The members that do not answer.</summary>
    public IReadOnlyList<NodeId> Silent { get; init; } = [];

    /// <summary>The members that have been silent for so long that they count as lost.</summary>
    public IReadOnlyList<NodeId> Gone { get; init; } = [];

    /// <summary>The voters that answer, but can't be relied on to store a write: they are full, stalled or in a crash loop.</summary>
    public IReadOnlyList<NodeId> Impaired { get; init; } = [];

    /// <summary>The impaired voters whose disks are full.</summary>
    public IReadOnlyList<NodeId> Full { get; init; } = [];

    /// <summary>The nodes that have recently refused a replica of this shard.</summary>
    public IReadOnlyList<NodeId> Refusing { get; init; } = [];

    /// <summary>About the size of a replica.</summary>
    public long Bytes { get; init; }

    /// <summary>Whether slots are moving from or to the shard, so that its size is changing.</summary>
    public bool MovesSlots { get; init; }

    /// <summary>Whether a learner is about to become a voter. A silent learner counts only if a swap waits for it.</summary>
    public bool IsCopying => Learners.Any(learner => Moving.Contains(learner) || !Silent.Contains(learner));

    /// <summary>The voters that answer and store writes.</summary>
    public IEnumerable<NodeId> Working => Voters.Except(Silent).Except(Impaired);

    /// <summary>How many more voters may fail while the shard still takes writes; negative if it takes none now.</summary>
    public int SpareVotes => Working.Count() - Majority.Of(Voters.Count);

    /// <summary>A majority of the voters answers, so the shard can change its members.</summary>
    public bool HasMajority => Voters.Except(Silent).Count() >= Majority.Of(Voters.Count);

    /// <summary>A swap under way replaces a voter that works, so it is no repair.</summary>
    public bool IsMovingVoluntarily => Working.Intersect(Moving).Any();

    /// <summary>Whether the shard takes writes now, but would refuse them without this voter because other voters are full.</summary>
    public bool NeedsForWrites(NodeId voter)
    {
        var writable = Voters.Except(Silent).Except(Full).ToList();
        var takesWritesNow = writable.Count >= Majority.Of(Voters.Count);
        return Full.Count > 0 && writable.Contains(voter) && takesWritesNow && writable.Count - 1 < Majority.Of(Voters.Count - 1);
    }

    /// <summary>The shard as it would be if the copy under way were given up.</summary>
    public ShardMembership WithoutCopy() => this with { Learners = [.. Learners.Except(Moving)], Moving = [] };

    /// <summary>Whether a node is a voter or a learner.</summary>
    public bool Has(NodeId node) => Voters.Contains(node) || Learners.Contains(node);

    /// <summary>Whether an operator has removed a data directory. If the member's directory was never known, all of them count.</summary>
    public bool HasRemoved(NodeId node, Incarnation directory) =>
        Removed.Any(member => member.Id == node && (member.Incarnation == directory || member.Incarnation.IsNone));
}

/// <summary>A node, as <see cref="PlacementRule"/> needs it.</summary>
/// <param name="Id">Its name.</param>
/// <param name="Directory">Its data directory.</param>
/// <param name="Zone">Its zone; null if its replicas move only on request.</param>
public sealed record FleetNode(NodeId Id, Incarnation Directory, string? Zone = null)
{
    /// <summary>The node's zone in lower case, since names that differ only in case mean one zone. Null if it has none.</summary>
    public string? Zone { get; } = Zone?.ToLowerInvariant();

    /// <summary>The node answers.</summary>
    public bool Answers { get; init; } = true;

    /// <summary>Whether the node responds, may hold replicas, and reports no trouble.</summary>
    public bool TakesReplicas { get; init; } = true;

    /// <summary>The node has failed repeatedly of late, so it gets a replica only if a shard would otherwise lack one.</summary>
    public bool IsUnstable { get; init; }

    /// <summary>The node's disk is so full that its replicas store no new records.</summary>
    public bool IsFull { get; init; }

    /// <summary>Whether the node's disk is so full that replicas should move elsewhere.</summary>
    public bool IsCrowded { get; init; }

    /// <summary>The bytes of the largest replica that fits.</summary>
    public long UsableSpace { get; init; } = long.MaxValue;

    /// <summary>The bytes that the node can take while staying well below the threshold of <c>IsCrowded</c>.</summary>
    public long SpareBytes { get; init; } = long.MaxValue;
}

/// <summary>All nodes with the number of their replicas, as one process knows them. Immutable.</summary>
public sealed class Fleet
{
    private readonly Dictionary<NodeId, FleetNode> _nodes;
    private readonly Dictionary<NodeId, int> _counts = [];
    private readonly HashSet<NodeId> _drained = [];

    /// <summary>Counts the replicas. A swap under way counts as done.</summary>
    public Fleet(IEnumerable<FleetNode> nodes, IReadOnlyList<ShardMembership> shards)
    {
        ArgumentNullException.ThrowIfNull(shards);
        _nodes = nodes.ToDictionary(static node => node.Id);
        foreach (var shard in shards)
        {
            foreach (var member in shard.Voters.Where(voter => !shard.Moving.Contains(voter)).Concat(shard.Learners))
            {
                _counts[member] = CountOf(member) + 1;
            }

            _drained.UnionWith(shard.Drained);
        }

        // A node that an operator has removed from a shard, and that has no replicas left, also counts as drained.
        _drained.UnionWith(
            from shard in shards
            from removed in shard.Removed
            where CountOf(removed.Id) == 0 && shard.HasRemoved(removed.Id, Find(removed.Id)?.Directory ?? default)
            select removed.Id);
        Targets =
        [
            .. _nodes.Values.Where(node => node.TakesReplicas && !IsDrained(node.Id)).OrderBy(static node => node.Id)
                .GroupBy(static node => node.Zone, StringComparer.Ordinal)
                .Select(RanksOf),
        ];
    }

    /// <summary>How many members a shard should have.</summary>
    public required int Replicas { get; init; }

    /// <summary>Whether replicas may move between nodes with a zone, although no operator has asked for it.</summary>
    public bool AutoBalances { get; init; }

    /// <summary>All nodes.</summary>
    public IEnumerable<FleetNode> Nodes => _nodes.Values;

    /// <summary>The zones of the nodes that have replicas or may get some.</summary>
    public ZoneLayout Zones => field ??= new ZoneLayout(
        _nodes.Values.Where(node => !IsDrained(node.Id) && (node.TakesReplicas || CountOf(node.Id) > 0)), Replicas);

    /// <summary>For each zone the nodes that may get replicas, in ranks of equally good ones, the best rank first.</summary>
    internal IReadOnlyList<FleetNode[][]> Targets { get; }

    /// <summary>A node, or null if nothing is known of it.</summary>
    public FleetNode? Find(NodeId node) => _nodes.GetValueOrDefault(node);

    /// <summary>The number of a node's replicas.</summary>
    public int CountOf(NodeId node) => _counts.GetValueOrDefault(node);

    /// <summary>Whether a shard still takes writes after the loss of any one zone. A voter without a zone may be in any.</summary>
    public bool SurvivesZone(ShardMembership shard)
    {
        ArgumentNullException.ThrowIfNull(shard);
        var zones = shard.Working.Select(voter => Find(voter)?.Zone).ToList();
        var votersPerZone = zones.OfType<string>().CountBy(static zone => zone).Select(static count => count.Value);
        var mostInOneZone = votersPerZone.DefaultIfEmpty().Max();
        var withoutZone = zones.Count(static zone => zone is null);
        return mostInOneZone + withoutZone <= shard.SpareVotes;
    }

    /// <summary>An operator wants a node empty: it is being removed from a shard, or was removed and has no replicas left.</summary>
    public bool IsDrained(NodeId node) => _drained.Contains(node);

    // Groups equally good nodes. Stable nodes come first, then those whose disks are not crowded, then those with fewer replicas.
    private FleetNode[][] RanksOf(IEnumerable<FleetNode> nodesOfZone) => nodesOfZone
        .GroupBy(node => (node.IsUnstable, node.IsCrowded, CountOf(node.Id)))
        .OrderBy(static rank => rank.Key)
        .Select(static rank => rank.ToArray())
        .ToArray();
}
