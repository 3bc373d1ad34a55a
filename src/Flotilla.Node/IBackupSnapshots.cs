using Flotilla.Raft;
using Flotilla.Shards.Requests;
using Flotilla.Topology;

namespace Flotilla.Node;

/// <summary>Makes views for backups: states of all shards that together have each transaction whole or not at all. Thread-safe.</summary>
public interface IBackupSnapshots
{
    /// <summary>Makes a view with every write that was acknowledged before the call. It ends when nobody has read it for 30 s.</summary>
    Task<BackupSnapshot> CreateAsync();

    /// <summary>Keeps a view as if it were read now, if it exists.</summary>
    void Renew(ulong snapshotId);

    /// <summary>Ends a view, if it exists.</summary>
    void Drop(ulong snapshotId);
}

/// <summary>A view, or the reason why there is none.</summary>
/// <param name="Code">Ok, NoQuorum, Overloaded or NeedsUpgrade.</param>
/// <param name="Detail">For an error: an explanation for users.</param>
public sealed record BackupSnapshot(ResultCode Code, string? Detail)
{
    /// <summary>Its name for <see cref="IBackups.Open"/>.</summary>
    public ulong Id { get; init; }

    /// <summary>The nodes that keep the state of each shard, the leader first.</summary>
    public IReadOnlyList<(ShardId Shard, IReadOnlyList<NodeId> Nodes)> Shards { get; init; } = [];
}
