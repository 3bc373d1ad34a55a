using Flotilla.Data;
using Flotilla.Node.Cluster;
using Flotilla.Node.Gateways.Backups;
using Flotilla.Node.Replicas.Disk;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Node.Replicas.Records;
using Flotilla.Topology;

namespace Flotilla.Node.Gateways;

/// <summary>
/// Runs reads that go through many records of a shard, on a thread of their own, so that they do not delay clients. Like a backup, such a
/// read uses a read-only view of the disk plus the changes not yet written there. The thread starts with the first read.
/// </summary>
internal sealed class BulkReads(ClusterState cluster, RecordWriter writer, Action<Exception> fatal) : IBulkReads, IAsyncDisposable
{
    // The queue needs a limit of its own, because a read stays in it even after its client has left.
    private const int MaxWaiting = 16;

    private readonly Lazy<WorkLane> _lane = new(() => new WorkLane("bulk-reader", fatal));
    private int _waiting;

    /// <inheritdoc/>
    public async Task<T?> ReadAsync<T>(ShardId shard, Func<IRecordView, SlotSet, T> read, int timeoutMs)
        where T : class
    {
        var route = cluster.Table.Shards.FirstOrDefault(candidate => candidate.Shard == shard);
        if (route?.Serving is not { } local)
        {
            return null;
        }

        if (Interlocked.Increment(ref _waiting) > MaxWaiting)
        {
            Interlocked.Decrement(ref _waiting);
            return null;
        }

        var reader = new ReplicaReader(route, local, NodeClock.Now.PlusMs(timeoutMs));
        var done = new TaskCompletionSource<T?>(TaskCreationOptions.RunContinuationsAsynchronously);
        _lane.Value.Add(async () =>
        {
            Interlocked.Decrement(ref _waiting);
            var began = Machine.Current.GetTimestamp();
            try
            {
                using var records = await reader.OpenRecordsAsync(writer, _lane.Value.Stopping);
                await _lane.Value.Thread; // Returns to the thread for bulk reads.
                began = Machine.Current.GetTimestamp(); // Waiting for the records to open does not count as work.
                var hasTimedOut = done.Task.IsCompleted;
                done.TrySetResult(records is null || hasTimedOut ? null : read(records.Records, records.Slots));
            }
            catch (Exception e)
            {
                // A failure while inspecting the records must not crash the node.
                if (e is IOException or OperationCanceledException)
                {
                    done.TrySetResult(null);
                }
                else
                {
                    done.TrySetException(e);
                }
            }

            // Leaves the disk and the CPU to clients for at least half of the time, however many bulk reads are queued.
            await _lane.Value.PauseAsync(Machine.Current.GetElapsedTime(began));
        });
        await ((Task)done.Task).Within(TimeSpan.FromMilliseconds(timeoutMs)).Quietly();
        done.TrySetResult(null); // Takes effect only after a timeout.
        return await done.Task;
    }

    /// <summary>Waits for the present read, and drops the others.</summary>
    public ValueTask DisposeAsync() => _lane.IsValueCreated ? _lane.Value.DisposeAsync() : default;
}
