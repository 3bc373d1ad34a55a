using System.Collections.Immutable;
using Flotilla.Raft;
using Flotilla.Raft.Membership;
using Flotilla.Shards;
using Flotilla.Topology;
using Flotilla.Topology.Access;
using Flotilla.Topology.Descriptors;
using Addresses = Flotilla.Topology.Descriptors.NodeAddresses;

namespace Flotilla.Node.Cluster;

/// <summary>A local replica has become the shard's leader, perhaps not for the first time.</summary>
/// <param name="PauseMs">
/// Milliseconds for which the shard had no leader in contact with a majority; null if this process knows of no earlier leader, or if writes
/// need no leader.
/// </param>
internal sealed record TakenOver(double? PauseMs);

/// <summary>
/// A shard's members, slots and mode, as far as a replica on this node has applied the log. This state is never wrong but may be old. So
/// routing uses either it or the shard's descriptor from gossip, whichever is newer. Only the leader publishes it as a descriptor.
/// Immutable.
/// </summary>
/// <param name="Key">The shard.</param>
/// <param name="Version">The last entry applied and its term.</param>
/// <param name="Leads">The replica leads, and has applied an entry of its own term.</param>
/// <param name="State">Joining, active, leaving or retired.</param>
/// <param name="ConfigurationIndex">The index of the configuration's entry.</param>
/// <param name="Configuration">The newest Raft configuration that is known to be committed.</param>
/// <param name="Slots">The slots that it owns.</param>
/// <param name="Outgoing">The moves of slots from this shard to others.</param>
/// <param name="Incoming">The moves of slots from other shards to this one.</param>
internal sealed record AppliedShard(
    ShardKey Key,
    DescriptorVersion Version,
    bool Leads,
    ShardState State,
    LogIndex ConfigurationIndex,
    Configuration Configuration,
    SlotEpochs Slots,
    ImmutableArray<MoveProgress> Outgoing,
    ImmutableArray<MoveProgress> Incoming)
{
    /// <summary>The progress of the transfers that the shard's leader is sending.</summary>
    public ImmutableArray<TransferProgress> Transfers { get; init; } = [];

    /// <summary>The shard's replication mode.</summary>
    public ShardMode Mode { get; init; } = ShardMode.Raft;

    /// <summary>The version of the consistent-hashing ring, which says which slots each shard should own.</summary>
    public int RingVersion { get; init; } = Ring.First;

    /// <summary>Whether the shard's moves are paused, so that it starts no new ones.</summary>
    public bool IsPaused { get; init; }

    /// <inheritdoc cref="ShardDescriptor.IsRecovering"/>
    public bool IsRecovering { get; init; }

    /// <inheritdoc cref="ShardDescriptor.Revivals"/>
    public int Revivals { get; init; }

    /// <summary>The users and permissions in the shard's log.</summary>
    public AccessPages Access { get; init; } = AccessPages.Empty;

    /// <summary>The in-sync set; null in modes where a majority is enough.</summary>
    public IReadOnlyList<NodeId>? InSync { get; init; }

    /// <summary>
    /// The voters that serve requests without the log, while the shard runs in mode quorum or async. Ordered by name; otherwise empty.
    /// </summary>
    public IReadOnlyList<string> EpochVoters { get; init; } = [];

    /// <summary>Whether to broadcast this state at once. Otherwise the next gossip exchanges carry it.</summary>
    public bool IsUrgent { get; init; } = true;

    /// <summary>Set if the replica has just become leader. From now on the shard accepts writes.</summary>
    public TakenOver? TakenOver { get; init; }

    /// <summary>Makes the descriptor.</summary>
    /// <param name="self">This node.</param>
    /// <param name="nodes">The addresses of the nodes.</param>
    /// <param name="ringDigest">The digest of the ring that this node sees.</param>
    public ShardDescriptor Describe(NodeId self, IReadOnlyDictionary<NodeId, NodeAddresses> nodes, ulong ringDigest)
    {
        var voters = Members(Configuration.Voters, nodes);
        var members = ShardMembers.Of(ConfigurationIndex, Configuration);
        return new ShardDescriptor
        {
            Key = Key,
            Version = Version,
            State = State,
            Leader = Leads ? self.Value : null,
            ConfigurationIndex = ConfigurationIndex.Value,
            Voters = voters,
            Learners = Members(Configuration.Learners, nodes),
            Moving = [.. members.Moving.Select(static node => node.Value)],
            Drained = [.. members.Drained.Select(static node => node.Value)],
            Mode = Mode,
            InSync = [.. voters.Select(static m => m.Node).Where(node => InSync is null || InSync.Contains(new NodeId(node)))],
            Former = FormerMembers(),
            Slots = Slots,
            RingDigest = ringDigest,
            Outgoing = Outgoing,
            Incoming = Incoming,
            Transfers = Transfers,
            EpochVoters = [.. EpochVoters],
            FormatLevel = Configuration.Level,
            RingVersion = RingVersion,
            IsPaused = IsPaused,
            IsRecovering = IsRecovering,
            Revivals = Revivals,
            Access = Access,
            AccessVersions = Access.Versions,
        };
    }

    /// <summary>The descriptor of a shard of which only the genesis, its initial state, is known.</summary>
    public static ShardDescriptor DescribeFirst(ShardGenesis genesis, IReadOnlyDictionary<NodeId, NodeAddresses> nodes) => new()
    {
        Key = new ShardKey(genesis.Shard, genesis.Group.Value),
        Version = default,
        State = genesis.Slots.Count > 0 ? ShardState.Active : ShardState.Joining,
        Mode = genesis.Mode,
        Voters = Members(genesis.Voters, nodes),
        InSync = [.. genesis.Voters.Order().Select(static id => id.Value)],
        Slots = SlotEpochs.Of(SlotSet.Of(genesis.Slots), SlotEpoch.First),
        FormatLevel = genesis.Level,
        RingVersion = genesis.Ring,
    };

    /// <summary>The descriptor of a retired shard, for a node that knows nothing else about it.</summary>
    public static ShardItem RetiredItem(ShardId shard, GroupId group) => ShardItem.Of(
        new ShardDescriptor { Key = new ShardKey(shard, group.Value), Version = default, State = ShardState.Retired });

    /// <summary>The most recently removed members whose data directory is known, as many as fit into a descriptor.</summary>
    private ImmutableArray<FormerMember> FormerMembers() =>
    [
        .. Configuration.Removed
            .Where(member => !member.Incarnation.IsNone && !Configuration.NamesNoNode(member))
            .TakeLast(DescriptorCodec.MaxFormer)
            .Select(static member => new FormerMember(member.Id.Value, member.Incarnation.Value))
    ];

    private static ImmutableArray<ShardMember> Members(IReadOnlyList<NodeId> ids, IReadOnlyDictionary<NodeId, NodeAddresses> nodes) =>
        [
            .. ids.Order().Select(id => new ShardMember(
                id.Value, nodes.TryGetValue(id, out var at) ? new Addresses(at.Http, at.Rpc, null, null) : default))
        ];
}
