using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards;
using Flotilla.Storage;
using Flotilla.Storage.Checkpoints;
using Flotilla.Storage.Identity;
using Flotilla.Storage.Records;
using Microsoft.Extensions.Logging.Abstractions;

namespace Flotilla.Node;

/// <summary>
/// What a node has read from its data directory, and the callbacks that write to it. Genesis is the cluster's initial layout of nodes and
/// shards. Registers hold the writes of the modes quorum and async. A retired shard was removed from the cluster for good.
/// </summary>
/// <param name="Genesis">The cluster's beginning, with the members' present addresses.</param>
/// <param name="Flags">The flags of the first start.</param>
/// <param name="Known">The nodes that this one learned of when it joined.</param>
/// <param name="HasEntered">The node joined an existing cluster, so it begins no group by itself.</param>
/// <param name="Incarnation">The id of this data directory.</param>
/// <param name="BootNumber">How often the node was started.</param>
/// <param name="Wal">The open log. Only the shell uses it until it has stopped.</param>
/// <param name="Checkpoints">The checkpoints of its shards' registers.</param>
/// <param name="FreeBytes">Returns the free bytes on the log's disk.</param>
/// <param name="Topology">The stored gossip table.</param>
/// <param name="LateShards">The hosted shards that are not in genesis.</param>
/// <param name="KeepShard">
/// Stores durably that the node hosts another shard. Only one thread at a time calls this or <paramref name="KeepRetired"/>. If it
/// throws <see cref="IOException"/>, nothing has changed.
/// </param>
/// <param name="Retired">The retired shards that the node hosted once.</param>
/// <param name="KeepRetired">Stores durably that the node never hosts a shard again, with the same rules as <c>KeepShard</c>.</param>
public sealed record NodeState(
    Genesis Genesis, GenesisFlags Flags, IReadOnlyList<ClusterMember> Known, bool HasEntered, Incarnation Incarnation,
    ulong BootNumber, Wal Wal, CheckpointStore Checkpoints, Func<long> FreeBytes, HintFile Topology,
    IReadOnlyList<LateShard> LateShards, Action<LateShard> KeepShard, IReadOnlyList<RetiredShard> Retired,
    Action<RetiredShard> KeepRetired)
{
    /// <summary>Files that reveal a rollback of this data directory or of another node's.</summary>
    public required RollbackFiles Rollback { get; init; }

    /// <summary>The memory that other nodes last reported.</summary>
    public required HintFile MemberBudgets { get; init; }

    /// <summary>The records of its replicas.</summary>
    public required RecordStores Records { get; init; }

    /// <summary>The removed replicas that the node has deleted.</summary>
    public IReadOnlyList<DeletedReplica> Deleted { get; init; } = [];

    /// <summary>Stores durably that the node is deleting a replica, or has, with the same rules as <see cref="KeepShard"/>.</summary>
    public required Action<DeletedReplica> KeepDeleted { get; init; }

    /// <summary>Whether the data directory is still where the node opened it.</summary>
    public Func<bool> IsInPlace { get; init; } = static () => true;

    /// <summary>Returns the length of all files in the data directory.</summary>
    public Func<long> UsedBytes { get; init; } = static () => 0;

    /// <summary>Returns the size of the data directory's file system.</summary>
    public Func<long> TotalBytes { get; init; } = static () => 0;

    /// <summary>The operations that currently fail in the node's process, and are being retried.</summary>
    public Obstacles Obstacles { get; init; } = new(NullLogger.Instance);

    /// <summary>Collects the problems that the node reports about itself.</summary>
    public ProblemRegistry Problems { get; init; } = new();

    /// <inheritdoc cref="NodeIdentity.AssignedBootstrapId"/>
    public ulong AssignedBootstrapId { get; init; }

    /// <summary>Stores the assigned bootstrap id durably, with the same rules as <see cref="KeepShard"/>.</summary>
    public Action<ulong> KeepBootstrapId { get; init; } = static _ => { };

    /// <summary>The highest format level that any of its data has reached.</summary>
    public int Level { get; init; } = FormatLevel.First;

    /// <inheritdoc cref="NodeIdentity.WasConverted"/>
    public bool WasConverted { get; init; }

    /// <summary>Stores a format level durably, with the same rules as <see cref="KeepShard"/>.</summary>
    public Action<int> KeepLevel { get; init; } = static _ => { };
}
