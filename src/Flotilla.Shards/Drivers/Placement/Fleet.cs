using Flotilla.Raft;
using Flotilla.Raft.Membership;
using Flotilla.Topology;

namespace Flotilla.Shards.Drivers.Placement;

/// <summary>A shard, as <see cref="PlacementRule"/> needs it.</summary>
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

    /// <summary>Those of them that have been silent for so long that they count as lost.</summary>
    public IReadOnlyList<NodeId> Gone { get; init; } = [];

    /// <summary>The nodes that have lately refused a copy of it.</summary>
    public IReadOnlyList<NodeId> Refusing { get; init; } = [];

    /// <summary>About the size of a replica.</summary>
    public long Bytes { get; init; }

    /// <summary>Slots move from it or to it, so its size is changing.</summary>
    public bool MovesSlots { get; init; }

    /// <summary>A learner is about to become a voter. One that is silent is not, unless a swap waits for it.</summary>
    public bool IsCopying => Learners.Any(learner => Moving.Contains(learner) || !Silent.Contains(learner));

    /// <summary>Whether a node is a voter or a learner.</summary>
    public bool Has(NodeId node) => Voters.Contains(node) || Learners.Contains(node);

    /// <summary>Whether an operator has removed a data directory. If that of the member was never known, it holds for all.</summary>
    public bool HasRemoved(NodeId node, Incarnation directory) =>
        Removed.Any(member => member.Id == node && (member.Incarnation == directory || member.Incarnation.IsNone));
}

/// <summary>A node, as <see cref="PlacementRule"/> needs it.</summary>
/// <param name="Id">Its name.</param>
/// <param name="Directory">Its data directory.</param>
/// <param name="Zone">Its zone; null if its replicas move only on request.</param>
public sealed record FleetNode(NodeId Id, Incarnation Directory, string? Zone = null)
{
    /// <summary>It answers, may hold replicas, and reports no trouble.</summary>
    public bool TakesReplicas { get; init; } = true;

    /// <summary>Its disk is so full that replicas should leave.</summary>
    public bool IsCrowded { get; init; }

    /// <summary>The bytes of the largest replica that fits.</summary>
    public long Room { get; init; } = long.MaxValue;

    /// <summary>The bytes that it can take, and still be far from crowded.</summary>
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

        _drained.UnionWith(
            from shard in shards
            from removed in shard.Removed
            where CountOf(removed.Id) == 0 && shard.HasRemoved(removed.Id, Find(removed.Id)?.Directory ?? default)
            select removed.Id);
        Targets =
        [
            .. _nodes.Values.Where(node => node.TakesReplicas && !IsDrained(node.Id)).OrderBy(static node => node.Id)
                .GroupBy(static node => node.Zone, StringComparer.Ordinal)
                .Select(zone => zone.GroupBy(node => (node.IsCrowded, CountOf(node.Id))).OrderBy(static rank => rank.Key)
                    .Select(static rank => rank.ToArray()).ToArray()),
        ];
    }

    /// <summary>How many members a shard should have.</summary>
    public required int Replicas { get; init; }

    /// <summary>Whether replicas may move between nodes with a zone, although no operator has asked for it.</summary>
    public bool MovesUnasked { get; init; }

    /// <summary>All nodes.</summary>
    public IEnumerable<FleetNode> Nodes => _nodes.Values;

    /// <summary>For each zone the nodes that may get replicas, in ranks of equally good ones, the best rank first.</summary>
    internal IReadOnlyList<FleetNode[][]> Targets { get; }

    /// <summary>A node, or null if nothing is known of it.</summary>
    public FleetNode? Find(NodeId node) => _nodes.GetValueOrDefault(node);

    /// <summary>The number of a node's replicas.</summary>
    public int CountOf(NodeId node) => _counts.GetValueOrDefault(node);

    /// <summary>An operator wants a node empty: it is being removed from a shard, or was removed from one and is in none.</summary>
    public bool IsDrained(NodeId node) => _drained.Contains(node);
}
