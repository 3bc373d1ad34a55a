using Flotilla.Node.Replicas.Disk;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Node.Replicas.Records;
using Flotilla.Raft;
using Flotilla.Shards;
using Flotilla.Storage.Identity;
using Microsoft.Extensions.Logging;

namespace Flotilla.Node.Replicas;

/// <summary>Deletes replicas from the node's memory and disk. Thread-safe.</summary>
/// <remarks>
/// <list type="number">
/// <item>A deletion is recorded durably before any data is removed. After a crash the next start finishes it, and does not mistake the
/// remains for a replica.</item>
/// <item>A removed replica leaves a <see cref="Tombstone"/>: the Raft state that a later replica of the shard on this node must still
/// honour. The replica stops before its tombstone is stored, so it promises nothing that the tombstone lacks.</item>
/// <item>A shard can return to this node only once the old replica is durably erased from the log, the files and the records.</item>
/// </list>
/// </remarks>
internal sealed class ReplicaEraser(
    ReplicaHost host, WalWriter wal, RegisterCheckpointWriter registerCheckpoints, LocalRecords records, ILogger log)
{
    private static readonly TimeSpan PauseAfterFailure = TimeSpan.FromSeconds(1);

    /// <summary>Deletes the replica of a retired shard for good. It does nothing if the disk fails before that is stored.</summary>
    public async Task RetireAsync(HostedReplica hosted, CancellationToken stop)
    {
        var (shard, group) = (hosted.Genesis.Shard, hosted.Genesis.Group);
        if (!host.Record.TryRetire(shard, group))
        {
            return;
        }

        var hasEnded = await host.EndAsync(hosted, condition: static _ => true).Until(stop);
        if (hasEnded)
        {
            log.RetiredShardIsRemoved(shard, group.Value);
            await EraseAsync(group, hosted, stop);
        }
    }

    /// <summary>
    /// Deletes a removed replica, unless <paramref name="tombstoneOf"/> returns null. That function runs on the replica's loop.
    /// </summary>
    public async Task DeleteAsync(HostedReplica hosted, Func<Replica, Tombstone?> tombstoneOf, CancellationToken stop)
    {
        Tombstone? tombstone = null;
        var hasEnded = await host.EndAsync(hosted, replica =>
        {
            tombstone = tombstoneOf(replica);
            return tombstone is not null;
        }).Until(stop);
        if (!hasEnded)
        {
            return;
        }

        var deleted = new DeletedReplica(hosted.Genesis.Shard, hosted.Genesis.Group, tombstone!.Value, IsErased: false);
        await RetryUntilTrueAsync(() => Task.FromResult(host.Record.TryDelete(deleted)), stop);
        log.RemovedReplicaIsDeleted(deleted.Shard, hosted.Status.Bytes);
        await FinishAsync(deleted, hosted, stop);
    }

    /// <summary>Finishes a deletion that is stored. <paramref name="hosted"/> is null if it began before this start.</summary>
    public async Task FinishAsync(DeletedReplica deleted, HostedReplica? hosted, CancellationToken stop)
    {
        await EraseAsync(deleted.Group, hosted, stop);
        await RetryUntilTrueAsync(() => Task.FromResult(host.Record.TryDelete(deleted with { IsErased = true })), stop);
        host.AllowReturn(deleted.Group);
    }

    private static async Task RetryUntilTrueAsync(Func<Task<bool>> step, CancellationToken stop)
    {
        while (!await step().Until(stop))
        {
            await Machine.Current.Delay(PauseAfterFailure, stop);
        }
    }

    // The log is erased first, because its writer may still pass on a checkpoint, which would create a file of this group again.
    private async Task EraseAsync(GroupId group, HostedReplica? hosted, CancellationToken stop)
    {
        await wal.ForgetAsync(group).Until(stop);
        wal.Reclaimer.Shorten();
        await RetryUntilTrueAsync(() => records.TryRemoveAsync(group, hosted), stop);
        await RetryUntilTrueAsync(() => registerCheckpoints.TryRemoveAsync(group), stop);
    }
}
