using Flotilla.Raft;
using Flotilla.Raft.Membership;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Shards;

/// <summary>
/// The initial state of a shard, from which each of its replicas starts before the first log entry (see <see cref="Genesis"/>).
/// </summary>
/// <param name="Shard">Its number.</param>
/// <param name="Group">Its Raft group.</param>
/// <param name="Voters">The first voters. The first of them is the preferred leader when leaders are balanced over the nodes.</param>
/// <param name="Slots">The first slots, in order, with slot epoch 1.</param>
public sealed record ShardGenesis(ShardId Shard, GroupId Group, IReadOnlyList<NodeId> Voters, IReadOnlyList<Slot> Slots)
{
    /// <summary>The mode until the log changes it. It is part of the first state, so it must be the same at every replica.</summary>
    public ShardMode Mode { get; init; } = ShardMode.Raft;

    /// <summary>The version of the ring until the log changes it. The same at every replica.</summary>
    public int Ring { get; init; } = Topology.Ring.First;

    /// <summary>The format level with which the log begins. The same at every replica.</summary>
    public int Level
    {
        get => Genesis.LevelOf(Ring, field);
        init;
    }
}
