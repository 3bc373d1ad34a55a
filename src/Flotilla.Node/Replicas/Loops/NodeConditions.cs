using Flotilla.Raft;
using Flotilla.Shards;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Hosting.Memory;

namespace Flotilla.Node.Replicas.Loops;

/// <summary>What all replicas of a loop must know of their node and its peers.</summary>
/// <param name="Replication">The conditions that may make a replica act without a request, so the loop flushes it after a change.</param>
/// <param name="Writes">The conditions that matter only when a write arrives.</param>
internal readonly record struct NodeConditions(ReplicationConditions Replication, WriteLimits Writes)
{
    /// <summary>The present conditions.</summary>
    public static NodeConditions Of(LoopServices services)
    {
        var host = services.Host;
        return new(
            new ReplicationConditions(host.AvoidsLeadership, host.IsFull, host.Memory, services.LoopLag.All, host.Clocks),
            new WriteLimits(host.MaxBatchBytes, host.ReplicaCount, host.MaxIdempotencyBytes, host.IsDiskVeryLow));
    }

    /// <summary>Gives the conditions to a replica.</summary>
    public void ApplyTo(Replica replica)
    {
        replica.Raft.AvoidsLeadership = Replication.AvoidsLeadership;
        replica.HasNoSpace = Replication.IsFull;
        replica.Capacity.Memory = Replication.Memory;
        replica.Raft.LoopLag = Replication.LoopLag;
        replica.Clocks.Peers = Replication.Clocks;
        replica.Admission.LimitBatches(Writes.MaxBatchBytes, Writes.ReplicaCount);
        replica.Admission.MaxIdempotencyBytes = Writes.MaxIdempotencyBytes;
        replica.Capacity.IsDiskVeryLow = Writes.IsDiskVeryLow;
    }
}

/// <summary>The conditions that affect elections and replication. <see cref="ILoopHost"/> describes each.</summary>
internal readonly record struct ReplicationConditions(
    bool AvoidsLeadership, bool IsFull, MemoryLevels Memory, LoopLag LoopLag, PeerClocks Clocks);

/// <summary>The conditions that limit new writes. <see cref="ILoopHost"/> describes each.</summary>
internal readonly record struct WriteLimits(long MaxBatchBytes, int ReplicaCount, long? MaxIdempotencyBytes, bool IsDiskVeryLow);
