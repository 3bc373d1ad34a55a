using Flotilla.Node.Cluster;
using Flotilla.Node.Network;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Raft;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Hosting.Memory;
using Flotilla.Shards.Hosting.Moves;
using Flotilla.Topology;

namespace Flotilla.Node.Tests.Clusters;

/// <summary>Stands for the node around a loop that runs alone: what the loop sends is lost.</summary>
internal sealed class NoNode : ILoopHost
{
    /// <summary>What stopped the loop.</summary>
    public TaskCompletionSource<Exception> Failed { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);

    public bool IsDiskLow { get; set; }

    public string? StalledBecause => null;

    public int ReplicaCount => 1;

    public bool IsDiskVeryLow => false;

    public long MaxBatchBytes => long.MaxValue;

    public long? MaxIdempotencyBytes => null;

    public string? NoWritesBecause => IsDiskLow ? "the disk is low" : null;

    public string? NoRegisterWritesBecause => null;

    public bool AvoidsLeadership => IsDiskLow;

    public bool IsFull => false;

    public MemoryLevels Memory => MemoryLevels.None;

    public long CheckpointBytes => 64 << 20;

    public PeerClocks Clocks => PeerClocks.None;

    public bool HasWillingVoter(ShardId shard) => false;

    public void Send(List<OutboundMessage> messages)
    {
    }

    public void Send(IReadOnlyList<(ShardId Shard, GroupId Group, MoveMessage Message)> messages)
    {
    }

    public void Beat(IReadOnlyList<NodeId> to, uint loop)
    {
    }

    public void RoleChanged(HostedReplica hosted)
    {
    }

    public void ConfigurationChanged(HostedReplica hosted)
    {
    }

    public void ShardChanged(AppliedShard shard)
    {
    }

    public void Fail(Exception reason) => Failed.TrySetResult(reason);
}
