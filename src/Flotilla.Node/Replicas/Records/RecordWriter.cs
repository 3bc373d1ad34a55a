using System.Buffers;
using Flotilla.Data.Cache;
using Flotilla.Machines.Disk;
using Flotilla.Node.Replicas.Disk;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Node.Replicas.Progress;
using Flotilla.Raft;
using Flotilla.Shards.Image;
using Flotilla.Shards.State;
using Flotilla.Storage.Records;

namespace Flotilla.Node.Replicas.Records;

/// <summary>
/// Writes the checkpoints of all replicas to the record store (RocksDB), on one thread and in the order of the calls. Thread-safe.
/// <para>A checkpoint has the records that a replica has changed since its last one. Once it is durable, the replica no longer needs the
/// log entries behind those changes. A view is a read snapshot of the store, for a backup or a transfer. A checkpoint's
/// head is the replica's state apart from its records.</para>
/// </summary>
/// <remarks>
/// <list type="number">
/// <item>A replica is notified of its checkpoint only after the commit has returned. So it frees its log only up to durable state.</item>
/// <item>After a lack of space the replica takes another checkpoint. Any other failure terminates the node, as a failure of the log
/// does.</item>
/// <item>A view of the records that a loop requests contains none of that loop's later checkpoints.</item>
/// <item>Checkpoints that are adjacent in the queue become one commit. So more loops add no more files to a backlog.</item>
/// </list>
/// </remarks>
internal sealed class RecordWriter(RecordStores stores, DiskMonitor disk, Obstacles obstacles, Action<Exception> failed) : IAsyncDisposable
{
    private const string Writing = "writing records to the disk";

    /// <summary>
    /// How long the lag is still reported after a checkpoint stopped waiting for compactions. This bridges the time to the next checkpoint.
    /// </summary>
    private const double ReportsLagForMs = 10_000;

    /// <summary>How long a commit waits at most for checkpoints that are about to begin.</summary>
    private const double MaxGatheringMs = 100;

    private static readonly TimeSpan GatheringPause = TimeSpan.FromMilliseconds(2);

    private readonly Lock _gate = new();
    private readonly WorkLane _lane = new("record-writer", failed);
    private readonly ArrayBufferWriter<byte> _buffer = new();
    private readonly CompactionWait _compactions = new();
    private readonly HashSet<ShardLoop> _loopsWithMore = []; // The loops whose further checkpoints are about to join the next batch.
    private List<(HostedReplica, StateCheckpoint)>? _joinableBatch; // The last queued work, if checkpoints can still join it.
    private long _changes;
    private long _reportsLagUntilUs = long.MinValue;
    private int _waitingCheckpoints;

    /// <summary>The number of commits of checkpoints and deletions so far. Each may leave more garbage on the disk.</summary>
    public long Changes => Volatile.Read(ref _changes);

    /// <summary>The views from <see cref="Open"/>.</summary>
    public OpenViews Views { get; } = new();

    /// <summary>Why checkpoints are stalled, or null. Failed checkpoints are recorded at their replicas instead.</summary>
    public Stall? Stall => _lane.Hangs ? Stall.Hangs("writing a checkpoint") : _compactions.Stall;

    /// <summary>How long the next checkpoint or import has been waiting for compactions; 0 if it is not waiting.</summary>
    public double WaitedForCompactionsMs => _compactions.WaitedMs;

    /// <summary>Whether a checkpoint has been waiting several seconds for compactions, or did so recently.</summary>
    public bool LagsLong =>
        (WaitedForCompactionsMs > CacheGauge.LongLagMs && Volatile.Read(ref _waitingCheckpoints) > 0)
        || NodeClock.Now.Microseconds < Volatile.Read(ref _reportsLagUntilUs);

    /// <summary>Writes checkpoints in one commit, and tells their replicas.</summary>
    /// <param name="batch">One or more checkpoints, all from the same loop.</param>
    /// <param name="moreFollow">Whether to wait briefly for further checkpoints, because one large file needs less compaction.</param>
    public void Write(IReadOnlyList<(HostedReplica Hosted, StateCheckpoint Checkpoint)> batch, bool moreFollow)
    {
        lock (_gate)
        {
            if (_joinableBatch is null)
            {
                _loopsWithMore.Clear();
            }

            var loop = batch[0].Hosted.Loop;
            _ = moreFollow ? _loopsWithMore.Add(loop) : _loopsWithMore.Remove(loop);
            if (_joinableBatch is not null)
            {
                _joinableBatch.AddRange(batch);
                return;
            }

            var queuedAt = NodeClock.Now;
            List<(HostedReplica, StateCheckpoint)> newBatch = [.. batch];
            _joinableBatch = newBatch;
            Interlocked.Increment(ref _waitingCheckpoints);
            _lane.Add(() => WriteAsync(newBatch, queuedAt));
        }
    }

    /// <summary>Writes a part of an import, of about this many bytes. Returns why the disk had no space for it, or null.</summary>
    public Task<IOException?> WriteAsync(ReplicaCheckpoint part, long bytes)
    {
        var ended = new TaskCompletionSource<IOException?>(TaskCreationOptions.RunContinuationsAsynchronously);
        var queuedAt = NodeClock.Now;
        Add(async () =>
        {
            await _compactions.WaitAsync(stores.Disk, disk, _lane, queuedAt);
            _lane.BeginStep(bytes);
            try
            {
                stores.Commit(part);
                ended.SetResult(null);
            }
            catch (IOException e) when (NoSpace.IsCauseOf(e) || !disk.IsInPlace())
            {
                ended.SetResult(e);
            }
        });
        return ended.Task;
    }

    /// <summary>
    /// Writes a final checkpoint of each replica, so that the next start need not replay the log. Call it once the loops and this writer
    /// have ended.
    /// </summary>
    public void WriteLast(IEnumerable<HostedReplica> replicas)
    {
        try
        {
            // A replica that has nothing to write returns a null checkpoint, which the next line leaves out.
            var batch = replicas.Select(static hosted => (hosted, Checkpoint: hosted.Replica.Saves.TakeLastCheckpoint()!));
            _ = TryCommit([.. batch.Where(static item => item.Checkpoint is not null)]);
        }
        catch (IOException e)
        {
            obstacles.Note(Writing, e); // Nothing is lost, because the log still has every write.
        }
    }

    /// <summary>Makes the records of an image readable until the result is disposed. Call it on the loop that has just taken it.</summary>
    public Task<IDisposable> OpenAsync(StateImage image) => OpenAsync(image.Changes!);

    /// <summary>
    /// Makes the records of a checkpoint readable until the result is disposed. Call it on the loop that has just taken it.
    /// </summary>
    public Task<IDisposable> OpenAsync(StoreCheckpoint changes)
    {
        var opened = new TaskCompletionSource<IDisposable>(TaskCreationOptions.RunContinuationsAsynchronously);
        Open(changes, opened.SetResult);
        return opened.Task;
    }

    /// <summary>Makes the records of a checkpoint that was just taken readable, and hands over their view on the writer's thread.</summary>
    public void Open(StoreCheckpoint changes, Action<IDisposable> opened) => Add(() =>
    {
        var view = stores.Disk.TakeView();

        // The checkpoint has only the changed records. From now on it reads all other records from the view.
        _ = changes.Records.Over(stores.RecordsOf(changes.Store.Records, view));
        opened(Views.Add(view, Changes));
    });

    /// <summary>Deletes a store (the records of one replica) that no replica uses any more.</summary>
    /// <param name="store">The store.</param>
    /// <param name="deleted">Called on the writer's thread, unless the disk is too full for the deletion.</param>
    public void Abandon(CachedStore store, Action deleted) => Add(() =>
    {
        stores.Abandon(store.Number);

        // Even a commit without checkpoints deletes the abandoned stores.
        if (TryCommit([]))
        {
            deleted();
        }
    });

    /// <summary>Deletes the stores that were given up.</summary>
    public void Tidy() => Add(() => TryCommit([]));

    /// <summary>
    /// Deletes the records of a replica that is gone, and its store if that is known. False if the disk is too full for that.
    /// </summary>
    public Task<bool> TryRemoveAsync(GroupId group, uint? store)
    {
        var removed = new TaskCompletionSource<bool>(TaskCreationOptions.RunContinuationsAsynchronously);
        Add(() =>
        {
            stores.Remove(group);
            if (store is { } number)
            {
                stores.Abandon(number);
            }

            removed.SetResult(TryCommit([]));
        });
        return removed.Task;
    }

    /// <summary>Ends the thread after the present commit, and closes all views.</summary>
    public async ValueTask DisposeAsync()
    {
        await _lane.DisposeAsync();
        Views.CloseAll();
    }

    private void Add(Action work) => Add(() =>
    {
        work();
        return Task.CompletedTask;
    });

    /// <summary>Queues work that no later checkpoint may overtake.</summary>
    private void Add(Func<Task> work)
    {
        lock (_gate)
        {
            _joinableBatch = null;
            _lane.Add(work);
        }
    }

    private async Task WriteAsync(List<(HostedReplica Hosted, StateCheckpoint Checkpoint)> batch, Instant queuedAt)
    {
        var start = Machine.Current.GetTimestamp();
        await _compactions.WaitAsync(stores.Disk, disk, _lane, queuedAt);
        while (ExpectsMoreIn(batch) && NodeClock.Now.MsSince(queuedAt) < MaxGatheringMs)
        {
            await _lane.PauseAsync(GatheringPause);
        }

        // Checkpoints could join this batch during the waits. From now on they must begin a new one.
        lock (_gate)
        {
            if (_joinableBatch == batch)
            {
                _joinableBatch = null;
            }
        }

        // If the backlog is still there, the wait was cut short, and the next checkpoint will have to wait again.
        if (stores.Disk.Backlog != CompactionBacklog.Usual)
        {
            Volatile.Write(ref _reportsLagUntilUs, NodeClock.Now.PlusMs(ReportsLagForMs).Microseconds);
        }

        Interlocked.Decrement(ref _waitingCheckpoints);
        _lane.BeginStep(batch.Sum(static item => item.Hosted.Cache.CheckpointBytes));
        var isWritten = TryCommit(batch);
        NodeMetrics.CheckpointSeconds.Record(Machine.Current.GetElapsedTime(start).TotalSeconds);
        foreach (var (hosted, taken) in batch)
        {
            hosted.Tell((replica, clock) => replica.Saves.CheckpointTaken(isWritten ? taken : null, clock));
        }
    }

    private bool ExpectsMoreIn(List<(HostedReplica, StateCheckpoint)> batch)
    {
        lock (_gate)
        {
            return _loopsWithMore.Count > 0 && _joinableBatch == batch;
        }
    }

    private bool TryCommit(IReadOnlyList<(HostedReplica Hosted, StateCheckpoint Checkpoint)> batch)
    {
        try
        {
            if (!disk.IsInPlace())
            {
                // The data directory was deleted or replaced. The node keeps running, so that a backup can still read the open files.
                return false;
            }

            stores.Commit([.. batch.Select(item => ReplicaCheckpoint.Of(item.Hosted.Genesis.Group, item.Checkpoint, _buffer))]);
            Interlocked.Increment(ref _changes);
            obstacles.End(Writing);
            foreach (var (hosted, _) in batch)
            {
                hosted.Progress.Checkpoint.End();
            }

            return true;
        }
        catch (IOException e) when (NoSpace.IsCauseOf(e) || !disk.IsInPlace())
        {
            NoteFailure(batch, e);
            return false;
        }
    }

    private void NoteFailure(IReadOnlyList<(HostedReplica Hosted, StateCheckpoint Checkpoint)> batch, IOException failure)
    {
        foreach (var (hosted, _) in batch)
        {
            obstacles.Note(Writing, failure);
            hosted.Progress.Checkpoint.Fail(failure);
        }
    }
}
