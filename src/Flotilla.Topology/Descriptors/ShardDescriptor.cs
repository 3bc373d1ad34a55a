using System.Collections.Immutable;
using Flotilla.Topology.Access;

namespace Flotilla.Topology.Descriptors;

/// <summary>
/// Identifies a shard permanently: its number and its Raft group. Two groups with the same number are two different shards. Nodes
/// report such a duplicate number as a problem, and never merge the two shards.
/// </summary>
/// <param name="Shard">The number, from 1 on.</param>
/// <param name="Group">The Raft group, never 0.</param>
public readonly record struct ShardKey(ShardId Shard, ulong Group) : IComparable<ShardKey>
{
    /// <inheritdoc/>
    public int CompareTo(ShardKey other)
    {
        var byNumber = Shard.CompareTo(other.Shard);
        return byNumber == 0 ? Group.CompareTo(other.Group) : byNumber;
    }

    /// <inheritdoc/>
    public override string ToString() => $"{Shard}/g{Group:x}";
}

/// <summary>The addresses at which a node listens, each as <c>HOST:PORT</c>; null if unknown or off.</summary>
/// <param name="Http">HTTP.</param>
/// <param name="Rpc">For the other nodes.</param>
/// <param name="Resp">Redis protocol; serves all slots by forwarding.</param>
/// <param name="RespCluster">Redis Cluster protocol.</param>
public readonly record struct NodeAddresses(string? Http, string? Rpc, string? Resp, string? RespCluster)
{
    /// <summary>Redis Sentinel protocol. Only the node's own record has this address, and descriptors do not.</summary>
    public string? RespSentinel { get; init; }

    /// <summary>Redis protocol in the role of a replica. Only the node's own record has this address, and descriptors do not.</summary>
    public string? RespReplica { get; init; }
}

/// <summary>A replica of a shard.</summary>
/// <param name="Node">The node's id.</param>
/// <param name="Addresses">Its addresses as the shard's leader knew them. The node's own record is more reliable.</param>
public readonly record struct ShardMember(string Node, NodeAddresses Addresses)
{
    /// <inheritdoc/>
    public override string ToString() => Node;
}

/// <summary>A removed member. Listing it in the descriptor notifies the node of its removal.</summary>
/// <param name="Node">The node's id.</param>
/// <param name="Incarnation">The incarnation that was the member; never 0.</param>
public readonly record struct FormerMember(string Node, ulong Incarnation);

/// <summary>The progress of a slot move. Explicit and append-only. Later releases may send values that have no name here.</summary>
public enum MovePhase : byte
{
    /// <summary>The source serves the slots, and the target stores copies.</summary>
    Staging = 1,

    /// <summary>The target is ready for the last changes.</summary>
    Prepared = 2,

    /// <summary>No shard serves the slots, for some milliseconds.</summary>
    Frozen = 3,

    /// <summary>The target serves the slots.</summary>
    Accepted = 4,

    /// <summary>The source has released the slots and deletes the data.</summary>
    Purging = 5,

    /// <summary>The source asks the target whether it accepts the move.</summary>
    Offering = 6,

    /// <summary>The source has a new leader, which checks what the target already has.</summary>
    Comparing = 7,

    /// <summary>The target has a full copy, and the source sends the changes since then.</summary>
    CatchingUp = 8,

    /// <summary>The outcome of the move is decided. The two shards are confirming to each other that they know the outcome.</summary>
    Ending = 9,
}

/// <summary>A slot move as one of its two shards sees it. For display only.</summary>
/// <param name="Other">The other shard.</param>
/// <param name="Phase">The progress.</param>
/// <param name="Slots">The number of slots, 0 to 16384.</param>
/// <param name="RecordsDone">Records sent or stored so far.</param>
/// <param name="RecordsTotal">Records to move, approximately; 0 if unknown.</param>
/// <param name="Bytes">Bytes sent by the source's current leader so far; 0 at the target.</param>
/// <param name="BeganMs">The shard's log time at the start, in milliseconds since the Unix epoch; 0 if unknown.</param>
public readonly record struct MoveProgress(
    ShardKey Other,
    MovePhase Phase,
    int Slots,
    ulong RecordsDone,
    ulong RecordsTotal,
    ulong Bytes = 0,
    ulong BeganMs = 0);

/// <summary>
/// What the rest of the cluster needs to know about a shard: its leader, members, mode and slots. Only the shard's leader writes a
/// descriptor, and gossip spreads it. It may be outdated; the shard's log is the authority. Immutable and thread-safe.
/// </summary>
public sealed record ShardDescriptor
{
    /// <summary>The shard's number and group.</summary>
    public required ShardKey Key { get; init; }

    /// <summary>The version of this descriptor.</summary>
    public required DescriptorVersion Version { get; init; }

    /// <summary>The shard's state. A retired shard owns no slots.</summary>
    public required ShardState State { get; init; }

    /// <summary>The replication mode.</summary>
    public ShardMode Mode { get; init; } = ShardMode.Raft;

    /// <summary>The leader in the version's term; null if it has stepped down.</summary>
    public string? Leader { get; init; }

    /// <summary>The log index of the Raft configuration that has these <see cref="Voters"/> and <see cref="Learners"/>.</summary>
    public ulong ConfigurationIndex { get; init; }

    /// <summary>
    /// The voters, ordered by node id. Voters and learners together are at most <see cref="DescriptorCodec.MaxMembers"/>.
    /// </summary>
    public ImmutableArray<ShardMember> Voters { get; init; } = [];

    /// <summary>The learners, ordered by node id.</summary>
    public ImmutableArray<ShardMember> Learners { get; init; } = [];

    /// <summary>While automatic placement moves a replica: the new learner, and the voter that it will replace; ordered.</summary>
    public ImmutableArray<string> Moving { get; init; } = [];

    /// <summary>The voters that an operator is removing, and that stay until another node has a copy; ordered.</summary>
    public ImmutableArray<string> Drained { get; init; } = [];

    /// <summary>The in-sync set: voters that must acknowledge writes in the modes sync and chain, ordered.</summary>
    public ImmutableArray<string> InSync { get; init; } = [];

    /// <summary>Members that were removed recently, at most <see cref="DescriptorCodec.MaxFormer"/>.</summary>
    public ImmutableArray<FormerMember> Former { get; init; } = [];

    /// <summary>The slots that the shard owns according to its log.</summary>
    public SlotEpochs Slots { get; init; } = SlotEpochs.Empty;

    /// <summary>
    /// The <see cref="Ring.Digest"/> of the ring that the leader sees. Slots move only between shards that see the same ring.
    /// </summary>
    public ulong RingDigest { get; init; }

    /// <summary>Moves of slots from this shard, at most <see cref="DescriptorCodec.MaxMoves"/>.</summary>
    public ImmutableArray<MoveProgress> Outgoing { get; init; } = [];

    /// <summary>Moves of slots to this shard, at most <see cref="DescriptorCodec.MaxMoves"/>.</summary>
    public ImmutableArray<MoveProgress> Incoming { get; init; } = [];

    /// <summary>The transfers that the shard's leader is sending, at most <see cref="TransferProgress.MaxCount"/>.</summary>
    public ImmutableArray<TransferProgress> Transfers { get; init; } = [];

    /// <summary>
    /// While the shard runs in a leaderless mode (a period called a <i>register epoch</i>): the voters, ordered. Each of them then serves
    /// clients, instead of only the leader. Empty at all other times.
    /// </summary>
    public ImmutableArray<string> EpochVoters { get; init; } = [];

    /// <summary>The format level of the shard's log (docs/operate/upgrade.md), 1 to 255.</summary>
    public int FormatLevel { get; init; } = 1;

    /// <summary>The version of the ring in the shard's log, 1 to 255.</summary>
    public int RingVersion { get; init; } = Ring.First;

    /// <summary>The shard waits for the repair of slots after a recovery. All leaders take part in it, and none begins a move.</summary>
    public bool IsRecovering { get; init; }

    /// <summary>How often a repair of slots has brought the shard back after its retirement.</summary>
    public int Revivals { get; init; }

    /// <summary>An operator has paused moves, so the shard starts none.</summary>
    public bool IsPaused { get; init; }

    /// <summary>The version of the document of users and permissions in the shard's log; 0 if the log has none.</summary>
    public ulong AccessVersion => AccessVersions.Aggregate(0UL, static (sum, version) => unchecked(sum + version));

    /// <summary>The version of each page of the document of users and permissions; 0 for a missing page.</summary>
    public ImmutableArray<ulong> AccessVersions { get; init; } = [];

    /// <summary>
    /// The document of users and permissions. It is filled in a descriptor that this process created, or whose format level is below
    /// <see cref="DescriptorCodec.AccessPagesLevel"/>. Otherwise it is empty, because gossip spreads the pages separately.
    /// </summary>
    public AccessPages Access { get; init; } = AccessPages.Empty;

    /// <summary>A register epoch is open: the shard serves clients in a leaderless mode, quorum or async.</summary>
    public bool IsOpen => !EpochVoters.IsEmpty;

    /// <summary>The shard number.</summary>
    public ShardId Shard => Key.Shard;

    /// <summary>Whether two descriptors have the same content.</summary>
    public bool Equals(ShardDescriptor? other) =>
        other is not null && DescriptorCodec.Encode(this).AsSpan().SequenceEqual(DescriptorCodec.Encode(other));

    /// <inheritdoc/>
    public override int GetHashCode() => (int)StableHash.Mix((ulong)Key.Shard.Value ^ Key.Group ^ (Version.Term << 32) ^ Version.Index);

    /// <inheritdoc/>
    public override string ToString() => $"shard {Key} {State} at {Version}, leader {Leader ?? "-"}, {Slots}";
}
