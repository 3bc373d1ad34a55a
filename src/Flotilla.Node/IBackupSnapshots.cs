using Flotilla.Raft;
using Flotilla.Shards.Requests;
using Flotilla.Topology;

namespace Flotilla.Node;

/// <summary>
/// Creates backup snapshots: states of all shards that together contain each transaction completely or not at all. Thread-safe.
/// </summary>
public interface IBackupSnapshots
{
    /// <summary>Creates a snapshot with every write that was acknowledged before the call. It expires after 30 s without a read.</summary>
    Task<BackupSnapshot> CreateAsync();

    /// <summary>Keeps a snapshot alive as if it were read now, if it exists.</summary>
    void Renew(ulong snapshotId);

    /// <summary>Drops a snapshot, if it exists.</summary>
    void Drop(ulong snapshotId);
}

/// <summary>A backup snapshot, or the reason why there is none.</summary>
/// <param name="Code">Ok, NoQuorum, Overloaded or NeedsUpgrade.</param>
/// <param name="Detail">For an error: an explanation for users.</param>
public sealed record BackupSnapshot(ResultCode Code, string? Detail)
{
    /// <summary>The ID of the snapshot, for <see cref="IBackups.Open"/>.</summary>
    public ulong Id { get; init; }

    /// <summary>The nodes that keep the state of each shard, the leader first.</summary>
    public IReadOnlyList<(ShardId Shard, IReadOnlyList<NodeId> Nodes)> Shards { get; init; } = [];
}
