using Flotilla.Raft;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State;
using Flotilla.Topology;

namespace Flotilla.Node;

/// <summary>Backs up shards for the HTTP and gRPC servers. Thread-safe.</summary>
public interface IBackups
{
    /// <summary>
    /// Returns the state of a shard from this node's replica, which may be a leader or a follower. The state contains every write
    /// that was acknowledged before the call. Later writes continue meanwhile. Expected failures are results, not exceptions.
    /// </summary>
    /// <param name="shard">The shard.</param>
    /// <param name="awaitsTransactions">If false, the state may lack the writes of transactions that are still open here.</param>
    ValueTask<BackupAnswer> TakeAsync(ShardId shard, bool awaitsTransactions);

    /// <summary>Returns a shard's state in a snapshot of <see cref="IBackupSnapshots"/>; NotFound if this node does not keep it.</summary>
    BackupAnswer Open(ShardId shard, ulong snapshotId);

    /// <summary>Call after sending this many bytes of a state. Waits as long as the node's throttle for bulk work requires.</summary>
    Task ThrottleAsync(int bytes);
}

/// <summary>A shard's state, or the reason why there is none.</summary>
/// <param name="Code">Ok; NotLeader if no replica on this node could answer; BadRequest if there is no such shard; NoQuorum,
/// Overloaded.</param>
/// <param name="ClusterId">The cluster.</param>
/// <param name="Image">The state; null unless Ok. Reading its records may block.</param>
/// <param name="Leader">The shard's leader, if known.</param>
/// <param name="LeaderHttp">The leader's HTTP address, or null.</param>
/// <param name="Detail">For an error: an explanation for users, or null.</param>
public sealed record BackupAnswer(ResultCode Code, ulong ClusterId, StateImage? Image, NodeId Leader, string? LeaderHttp, string? Detail)
{
    /// <summary>Keeps the records of <see cref="Image"/> on the disk. Dispose it once they are read.</summary>
    public IDisposable? View { get; init; }
}
