using Flotilla.Node.Replicas.Memory;
using Flotilla.Shards;
using Flotilla.Topology;

namespace Flotilla.Node.Replicas.Progress;

/// <summary>Tracks the work that may stall one replica while the other replicas on the same disk go on. Thread-safe.</summary>
internal sealed class ReplicaProgress(ShardId shard)
{
    private volatile Stall? _lackOfMemory;

    public RetriedWork Checkpoint { get; } = new($"writing a checkpoint of shard {shard}");

    public RetriedWork SnapshotRead { get; } = new($"reading a snapshot of shard {shard}");

    public RetriedWork SnapshotImport { get; } = new($"importing a snapshot of shard {shard}");

    /// <summary>The stall of each kind of work, or null for those that advance.</summary>
    public IEnumerable<Stall?> Stalls => [_lackOfMemory, Checkpoint.Stall, SnapshotRead.Stall, SnapshotImport.Stall];

    /// <summary>Call it on the loop, after a flush.</summary>
    public void Note(Replica replica)
    {
        if (replica.OversizedEntryBytes is not { } bytes)
        {
            _lackOfMemory = null;
            return;
        }

        _lackOfMemory ??= new Stall(
            $"entry {replica.LastApplied.Next} of shard {shard} needs more memory than the node has. "
            + $"Restart the node with --memory {MemoryBudget.MemoryForEntry(bytes) >> 20}MiB. "
            + "Once it has caught up and was stopped cleanly, its current memory is enough again");
    }
}
