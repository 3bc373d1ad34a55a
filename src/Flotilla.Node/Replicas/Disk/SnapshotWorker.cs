using System.Buffers;
using Flotilla.Machines.Disk;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Raft;
using Flotilla.Registers;
using Flotilla.Shards.Image;
using Flotilla.Storage.Checkpoints;
using Flotilla.Storage.Snapshots;
using Flotilla.Topology;
using Flotilla.Wire.Log;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Abstractions;

namespace Flotilla.Node.Replicas.Disk;

/// <summary>
/// Reads and writes snapshots for the loops: writes images, reads pieces to send, stores received pieces, and loads complete
/// snapshots. It also writes checkpoints of registers to their own files. It has two threads, so that transfers never wait for
/// images. Each result goes to the replica's loop as an input. If the disk fails here, only a snapshot is lost.
/// </summary>
internal sealed class SnapshotWorker : IAsyncDisposable
{
    /// <summary>
    /// The highest speed for writing images: 32 MiB a second. On a small machine, clients need the processor and the disk.
    /// </summary>
    private const double WriteBytesPerMs = 32 << 10;

    private const string Loading = "loading a received snapshot";

    private static readonly TimeSpan PauseAfterFailure = TimeSpan.FromMilliseconds(500);

    private readonly SnapshotStore _store;
    private readonly CheckpointStore _checkpoints;
    private readonly Action<HostedReplica, ulong> _checkpointEnded;
    private readonly Func<long, bool> _hasRoomFor;
    private readonly Action<Exception> _fatal;
    private readonly ILogger _log;
    private readonly WorkLane _images;
    private readonly WorkLane _transfers;
    private readonly SnapshotTransfers _underWay; // Only for the thread of transfers.

    /// <param name="store">The snapshots' files.</param>
    /// <param name="checkpoints">The checkpoints' files.</param>
    /// <param name="checkpointEnded">Called after each checkpoint, with the last register record that the durable file includes, or
    /// 0 if it failed.</param>
    /// <param name="hasRoomFor">Whether the disk has room for this many more bytes besides the log's reserve. May throw
    /// <see cref="IOException"/>.</param>
    /// <param name="fatal">Called when the node can't continue.</param>
    /// <param name="log">The log.</param>
    public SnapshotWorker(
        SnapshotStore store,
        CheckpointStore checkpoints,
        Action<HostedReplica, ulong> checkpointEnded,
        Func<long, bool> hasRoomFor,
        Action<Exception> fatal,
        ILogger log)
    {
        _store = store;
        _underWay = new SnapshotTransfers(store);
        _checkpoints = checkpoints;
        _checkpointEnded = checkpointEnded;
        _hasRoomFor = hasRoomFor;
        _fatal = fatal;
        _log = log;
        _images = new WorkLane("snapshot-writer", Failed);
        _transfers = new WorkLane("snapshot-transfers", Failed);
    }

    /// <summary>Gets the failures that are tried again.</summary>
    public Obstacles Obstacles { get; init; } = new(NullLogger.Instance);

    /// <summary>How many times faster than usual files may be written, because the log waits for them.</summary>
    public Func<double> Haste { get; init; } = static () => 1;

    /// <summary>An image or a checkpoint is being written, or waits to be. Any thread.</summary>
    public bool IsWriting => _images.IsBusy;

    /// <summary>Writes an image to a durable file.</summary>
    public void Write(HostedReplica hosted, StateImage image) => _images.Add(async () =>
    {
        var start = Machine.Current.GetTimestamp();
        SnapshotMeta? taken = null;
        try
        {
            var info = await WriteImageAsync(hosted.Genesis.Group, image, start);
            taken = info.Meta;
            var took = Machine.Current.GetElapsedTime(start);
            NodeMetrics.SnapshotSeconds.Record(took.TotalSeconds);
            _log.SnapshotTaken(hosted.Genesis.Shard, info.Index.Value, info.Bytes, took);
        }
        catch (IOException e)
        {
            _log.SnapshotFailed(hosted.Genesis.Shard, e.Message);
        }

        Tell(hosted, (replica, clock) => replica.SnapshotTaken(taken, clock));
    });

    /// <summary>
    /// Writes a checkpoint of registers to a durable file. Its contents are already durable in the log, up to the register record
    /// <paramref name="through"/>.
    /// </summary>
    public void Write(HostedReplica hosted, RegisterCheckpoint checkpoint, ulong through) => _images.Add(async () =>
    {
        if (hosted.IsGone)
        {
            return; // The checkpoint's file has been deleted, and must not be created again.
        }

        var ended = 0UL;
        var failed = false;
        try
        {
            ended = through > 0 ? await WriteCheckpointAsync(hosted, checkpoint, through) : 0;
        }
        catch (IOException e)
        {
            failed = true;
            _log.CheckpointFailed(hosted.Genesis.Shard, e.Message);
            await _images.PauseAsync(PauseAfterFailure);
        }

        _checkpointEnded(hosted, ended);
        Tell(hosted, (_, _) => hosted.EndCheckpoint(failed));
    });

    /// <summary>Reads a piece to send.</summary>
    public void Read(HostedReplica hosted, Effect.ReadSnapshot read) => _transfers.Add(() =>
    {
        var data = Array.Empty<byte>();
        try
        {
            var source = _underWay.SourceFor(read.To, hosted.Genesis.Group, read.Snapshot);
            data = new byte[(int)Math.Min(read.MaxBytes, read.Snapshot.Bytes - read.Offset)];
            if (source.Read(read.Offset, data) != data.Length)
            {
                throw new IOException($"{source.Info.FileName} is shorter than it was.");
            }
        }
        catch (IOException e)
        {
            _log.SnapshotUnreadable(hosted.Genesis.Shard, read.To, e.Message);
            data = [];
        }

        var crc = Crc32C.Compute(0, data);
        Tell(hosted, (replica, clock) => replica.SnapshotRead(read.To, read.Snapshot.Id, read.Offset, data, crc, clock));
    });

    /// <summary>Stores a received piece. After the last one, the snapshot is verified, made durable and loaded.</summary>
    public void Store(HostedReplica hosted, Effect.StoreSnapshot store) => _transfers.Add(async () =>
    {
        var id = store.Snapshot.Id;
        try
        {
            var receiver = _underWay.ReceiverOf(hosted.Genesis.Group, store.Snapshot, RequireRoom);
            _ = receiver.Write(store.Offset, store.Data.Span, store.Crc); // NextOffset contains the result.
            var next = receiver.NextOffset;
            Tell(hosted, (replica, clock) => replica.SnapshotStored(id, next, clock));
            if (receiver.IsWhole)
            {
                await InstallAsync(hosted, receiver);
            }
        }
        catch (IOException e)
        {
            _log.SnapshotNotStored(hosted.Genesis.Shard, e.Message);
            _underWay.Forget(hosted.Genesis.Group)?.Dispose();
            await _transfers.PauseAsync(PauseAfterFailure);
            Tell(hosted, (replica, clock) => replica.SnapshotStored(id, 0, clock));
        }
    });

    /// <summary>Deletes a snapshot that is no longer needed, or an incomplete one.</summary>
    public void Drop(HostedReplica hosted, SnapshotMeta snapshot) =>
        _transfers.Add(() => _underWay.Drop(hosted.Genesis.Group, snapshot));

    /// <summary>Deletes all files of a group that this node no longer hosts, after the work under way for it.</summary>
    public void Remove(HostedReplica hosted) => _images.Add(() =>
    {
        _checkpoints.Remove(hosted.Genesis.Group);
        _transfers.Add(() => _underWay.Remove(hosted.Genesis.Group));
    });

    /// <summary>Ends the threads. Images and transfers under way are cancelled.</summary>
    public async ValueTask DisposeAsync()
    {
        await _images.DisposeAsync();
        await _transfers.DisposeAsync();
        _underWay.GiveUp();
    }

    private async Task<SnapshotInfo> WriteImageAsync(GroupId group, StateImage image, long start)
    {
        // The file's approximate size. A snapshot should free space for the log, so it must not fill the disk.
        RequireRoom(image.Records.Bytes + (image.Records.Count * ImageWriter.BytesBesideRecord));
        using var writer = _store.Create(group, image.LastApplied, image.LastTerm);
        var blocks = new ImageWriter(image);
        var buffer = new ArrayBufferWriter<byte>(ImageWriter.MaxBlockBytes);
        while (blocks.TryWrite(buffer))
        {
            _images.Stopping.ThrowIfCancellationRequested();
            RequireRoom(buffer.WrittenCount);
            writer.Append(buffer.WrittenSpan);
            buffer.ResetWrittenCount();
            await PaceAsync(writer.Bytes, start);
        }

        return writer.Complete();
    }

    private async Task<ulong> WriteCheckpointAsync(HostedReplica hosted, RegisterCheckpoint checkpoint, ulong through)
    {
        var start = Machine.Current.GetTimestamp();
        RequireRoom(checkpoint.Items.Bytes + (checkpoint.Items.Count * ImageWriter.BytesBesideRecord));
        var info = await RegisterDisk.WriteAsync(_checkpoints, hosted.Genesis.Group, through, checkpoint, (written, block) =>
        {
            _images.Stopping.ThrowIfCancellationRequested();
            RequireRoom(block);
            return PaceAsync(written, start);
        });
        var took = Machine.Current.GetElapsedTime(start);
        _log.CheckpointWritten(hosted.Genesis.Shard, checkpoint.Items.Count, info.Bytes, took);
        return info.Through;
    }

    private Task PaceAsync(long written, long start) => _images.PauseAsync(TimeSpan.FromMilliseconds(
        (written / (WriteBytesPerMs * Haste())) - Machine.Current.GetElapsedTime(start).TotalMilliseconds));

    private void RequireRoom(long bytes)
    {
        if (!_hasRoomFor(bytes))
        {
            throw new IOException($"The disk has no room for {bytes} bytes of a snapshot beside what it reserves for the log.");
        }
    }

    private async Task InstallAsync(HostedReplica hosted, SnapshotReceiver receiver)
    {
        var info = receiver.Complete();
        _underWay.Forget(hosted.Genesis.Group)?.Dispose();
        if (await MakesWayAsync(hosted, info.Meta) is not { } makesWay)
        {
            return; // The node is stopping. It finds the file at its next start.
        }

        if (!makesWay)
        {
            Tell(hosted, (replica, clock) => replica.SnapshotOvertaken(info.Meta, clock));
            return;
        }

        var loaded = await LoadAsync(info);
        _log.SnapshotReceived(hosted.Genesis.Shard, info.Index.Value, info.Bytes);
        Tell(hosted, (replica, clock) => replica.SnapshotInstalled(info.Meta, loaded.State, loaded.Configuration, clock));
    }

    /// <summary>
    /// Makes the replica drop its state, so that memory need not hold two. Returns false if the replica is already beyond the
    /// snapshot, and null if its loop has ended.
    /// </summary>
    private async Task<bool?> MakesWayAsync(HostedReplica hosted, SnapshotMeta snapshot)
    {
        var done = new TaskCompletionSource<bool>(TaskCreationOptions.RunContinuationsAsynchronously);

        // If the replica was deleted meanwhile, this is harmless.
        if (!hosted.Loop.Inbox.Post(LoopInput.ForRun(() => done.SetResult(hosted.Replica.MakeWayFor(snapshot)))))
        {
            return null;
        }

        await _transfers.WaitAsync(done.Task);
        return await done.Task;
    }

    /// <summary>Loads the snapshot. The replica has dropped its state, so the node can't continue without this file.</summary>
    private async Task<LoadedSnapshot> LoadAsync(SnapshotInfo info)
    {
        try
        {
            while (true)
            {
                try
                {
                    var loaded = LoadedSnapshot.Read(_store, info);
                    Obstacles.End(Loading);
                    return loaded;
                }
                catch (IOException e) when (NoRoom.IsCauseOf(e))
                {
                    // The file is intact, but this process may not open it now.
                    Obstacles.Note(Loading, e);
                    await _transfers.PauseAsync(PauseAfterFailure);
                }
            }
        }
        catch (IOException e)
        {
            throw new NodeFailedException(
                $"The snapshot {info.FileName}, which was just received, can't be read back: {e.Message} "
                    + "The node stops. Check the disk, and start it again.",
                e);
        }
    }

    private static void Tell(HostedReplica hosted, Action<Shards.Replica, Shards.ClockReading> what) =>
        hosted.Loop.Inbox.Post(LoopInput.ForAct(hosted, what));

    private void Failed(Exception e) => _fatal(e as NodeFailedException ?? new NodeFailedException(
        $"A snapshot met a state that must not be ({e.GetType().Name}: {e.Message}). "
            + "The node stops rather than go on from it; its data is as durable as before. "
            + "Start it again, and report this with the log.",
        e));
}
