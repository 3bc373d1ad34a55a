using System.Buffers;
using Flotilla.Machines.Disk;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Node.Replicas.Pacing;
using Flotilla.Node.Replicas.Progress;
using Flotilla.Node.Replicas.Records;
using Flotilla.Raft;
using Flotilla.Registers;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Image;
using Flotilla.Shards.State;
using Flotilla.Storage.Checkpoints;
using Flotilla.Storage.Records;
using Flotilla.Storage.Snapshots;
using Flotilla.Topology;
using Microsoft.Extensions.Logging;

namespace Flotilla.Node.Replicas.Disk;

/// <summary>
/// Does the disk work for snapshots that travel as files, in Raft groups that can't stream them yet. It writes images (a replica's state at
/// one log index) to files, reads and stores the chunks of transfers, and imports complete files. It also writes the checkpoints of
/// registers, which hold the writes of the modes quorum and async.
/// <para>It has three threads, so that transfers wait for neither images nor imports. Each result goes to the replica's loop as an input.
/// If the disk fails here, only a snapshot is lost.</para>
/// </summary>
internal sealed class SnapshotWorker : IAsyncDisposable
{
    /// <summary>The throttle counts this many sent bytes as one, since sending is far cheaper than writing or importing records.</summary>
    private const int SentBytesPerCost = 4;

    /// <summary>How long a failure is shown as a warning: a little longer than the pause before a failed snapshot is repeated.</summary>
    private const double WarningMs = 11_000;

    private static readonly TimeSpan PauseAfterFailure = TimeSpan.FromMilliseconds(500);

    private readonly SnapshotStore _store;
    private readonly CheckpointStore _checkpoints;
    private readonly Action<HostedReplica, ulong> _checkpointEnded;
    private readonly Action<Exception> _fatal;
    private readonly ILogger _log;
    private readonly WorkLane _images;
    private readonly WorkLane _transfers;
    private readonly WorkLane _imports;
    private readonly SnapshotTransfers _transferFiles; // Only for the thread of transfers.
    private readonly HashSet<ulong> _installed = []; // The ids of snapshots; only for the thread of imports.
    private readonly CompactionWait _compactions = new();
    private volatile Tuple<string, Instant>? _failure;

    /// <param name="store">The snapshots' files.</param>
    /// <param name="checkpoints">The checkpoints' files.</param>
    /// <param name="checkpointEnded">Called after each checkpoint, with the last register record that the durable file includes, or
    /// 0 if it failed.</param>
    /// <param name="fatal">Called when the node can't continue.</param>
    /// <param name="log">The log.</param>
    public SnapshotWorker(
        SnapshotStore store,
        CheckpointStore checkpoints,
        Action<HostedReplica, ulong> checkpointEnded,
        Action<Exception> fatal,
        ILogger log)
    {
        _store = store;
        _transferFiles = new SnapshotTransfers(store);
        _checkpoints = checkpoints;
        _checkpointEnded = checkpointEnded;
        _fatal = fatal;
        _log = log;
        _images = new WorkLane("snapshot-writer", Failed);
        _transfers = new WorkLane("snapshot-transfers", Failed);
        _imports = new WorkLane("snapshot-imports", Failed);
    }

    /// <summary>The records that snapshots come from and go to.</summary>
    public required LocalRecords Records { get; init; }

    /// <summary>The throttle for the node's bulk work.</summary>
    public BulkThrottle Throttle { get; init; } = new();

    /// <summary>Whether the log has outgrown its limit. Snapshots then bypass the throttle, because the log waits for them.</summary>
    public Func<bool> IsLogTooLong { get; init; } = static () => false;

    /// <summary>For operators: why a snapshot has failed lately, or null. Any thread.</summary>
    public string? Warning => _failure is (var text, var at) && NodeClock.Now.MsSince(at) < WarningMs ? text : null;

    /// <summary>Why the work on a snapshot is stalled, or null. Failures are recorded at the replica instead. Any thread.</summary>
    public Stall? Stall => _images.Hangs || _transfers.Hangs || _imports.Hangs ? Stall.Hangs("the work on a snapshot") : _compactions.Stall;

    /// <summary>An image or a checkpoint is being written, or waits to be. Any thread.</summary>
    public bool IsWriting => _images.IsBusy;

    /// <summary>Writes an image to a durable file. On the loop that has just taken it.</summary>
    public void Write(HostedReplica hosted, StateImage image) => Write(hosted, image, Records.Writer.OpenAsync(image));

    private void Write(HostedReplica hosted, StateImage image, Task<IDisposable> opening) => _images.Add(async () =>
    {
        await _images.WaitAsync(opening);
        using var view = await opening;
        var start = Machine.Current.GetTimestamp();
        SnapshotMeta? taken = null; // If it stays null, the replica learns that the snapshot has failed.
        try
        {
            var info = await WriteImageAsync(hosted, image);
            hosted.Progress.SnapshotWrite.End();
            taken = info.Meta;
            _failure = null;
            var took = Machine.Current.GetElapsedTime(start);
            NodeMetrics.SnapshotSeconds.Record(took.TotalSeconds);
            _log.SnapshotTaken(hosted.Genesis.Shard, info.Index.Value, info.Bytes, took);
        }
        catch (DamagedRecordsException e)
        {
            Records.Fail(e);
        }
        catch (IOException e)
        {
            // A lack of space is no stall: a disk may be too small for a second copy of a shard, and still serve that shard.
            if (!NoSpace.IsLackOfSpace(e))
            {
                hosted.Progress.SnapshotWrite.Fail(e);
            }

            _log.SnapshotFailed(hosted.Genesis.Shard, e.Message);
            _failure = new(
                $"shard {hosted.Genesis.Shard} can't write a snapshot, so a replica may lag: {e.Message} "
                    + "Check that disk, or let another node lead (flotilla transfer-leader)",
                NodeClock.Now);
        }

        hosted.Tell((replica, clock) => replica.Saves.SnapshotTaken(taken, clock));
    });

    /// <summary>
    /// Writes a checkpoint of registers to a durable file. Its contents are already durable in the log, up to the register record
    /// <paramref name="through"/>. If that is 0, the log has no such records, and no file is written.
    /// </summary>
    public void Write(HostedReplica hosted, RegisterCheckpoint checkpoint, ulong through) => _images.Add(async () =>
    {
        if (hosted.IsGone)
        {
            return; // The checkpoint's file has been deleted, and must not be created again.
        }

        var durableThrough = 0UL;
        var failed = false;
        try
        {
            durableThrough = through > 0 ? await WriteCheckpointAsync(hosted, checkpoint, through) : 0;
        }
        catch (IOException e)
        {
            failed = true;
            _log.CheckpointFailed(hosted.Genesis.Shard, e.Message);
            await _images.PauseAsync(PauseAfterFailure);
        }

        _checkpointEnded(hosted, durableThrough);
        hosted.Tell((_, _) => hosted.EndCheckpoint(failed));
    });

    /// <summary>Reads a chunk of a snapshot to send.</summary>
    public void Read(HostedReplica hosted, Effect.ReadSnapshot read) => _transfers.Add(async () =>
    {
        var data = Array.Empty<byte>();
        try
        {
            var source = _transferFiles.SourceFor(read.To, hosted.Genesis.Group, read.Snapshot);
            data = new byte[(int)Math.Min(read.MaxBytes, read.Snapshot.Bytes - read.Offset)];
            if (source.Read(read.Offset, data) != data.Length)
            {
                throw new IOException($"{source.Info.FileName} is shorter than it was.");
            }

            hosted.Progress.SnapshotRead.End();
        }
        catch (IOException e)
        {
            _log.SnapshotUnreadable(hosted.Genesis.Shard, read.To, e.Message);
            hosted.Progress.SnapshotRead.Fail(e);
            data = []; // An empty chunk tells Raft that the read has failed.
        }

        var crc = Crc32C.Compute(0, data);
        hosted.Tell((replica, clock) => replica.Raft.Files.ChunkRead(read.To, read.Snapshot.Id, read.Offset, data, crc, clock.Now));
        await ThrottleAsync(_transfers, data.Length / SentBytesPerCost);
    });

    /// <summary>Stores a received chunk. After the last one, the snapshot is verified, made durable and imported.</summary>
    public void Store(HostedReplica hosted, Effect.StoreSnapshot store) => _transfers.Add(async () =>
    {
        var id = store.Snapshot.Id;
        hosted.Progress.SnapshotImport.Continue();
        _transfers.BeginStep(store.Snapshot.Bytes); // The first chunk reserves the whole file, and the last one verifies it.
        try
        {
            // The file needs disk space, and so does its import.
            var receiver = _transferFiles.ReceiverOf(hosted.Genesis.Group, store.Snapshot, bytes => Records.RequireSpace(2 * bytes));
            // If the receiver rejects the chunk, NextOffset stays as it was, and so tells the sender where to continue.
            _ = receiver.Write(store.Offset, store.Data.Span, store.Crc);
            var next = receiver.NextOffset;
            hosted.Tell((replica, _) => replica.Raft.Files.ChunkStored(id, next));
            if (receiver.IsWhole)
            {
                Import(hosted, receiver);
            }
        }
        catch (IOException e)
        {
            ReportNotStored(hosted, e);
            _transferFiles.Forget(hosted.Genesis.Group)?.Dispose();
            await _transfers.PauseAsync(PauseAfterFailure);
            hosted.Tell((replica, _) => replica.Raft.Files.ChunkStored(id, 0)); // The sender must start over.
        }
    });

    /// <summary>Deletes a snapshot that is no longer needed, or an incomplete one.</summary>
    public void Drop(HostedReplica hosted, SnapshotMeta snapshot) =>
        _transfers.Add(() => _transferFiles.Drop(hosted.Genesis.Group, snapshot));

    /// <summary>Deletes all files of a group that this node no longer hosts, after the work under way. False if one may be left.</summary>
    public Task<bool> TryRemoveAsync(GroupId group)
    {
        var removed = new TaskCompletionSource<bool>(TaskCreationOptions.RunContinuationsAsynchronously);

        // Passing through both queues puts the removal behind all earlier images and transfers.
        _images.Add(() => _transfers.Add(() =>
        {
            try
            {
                _transferFiles.Remove(group);
                _checkpoints.Remove(group);
                removed.SetResult(true);
            }
            catch (IOException)
            {
                removed.SetResult(false);
            }
        }));
        return removed.Task;
    }

    /// <summary>Ends the threads. Images and transfers under way are cancelled.</summary>
    public async ValueTask DisposeAsync()
    {
        await _images.DisposeAsync();
        await _transfers.DisposeAsync();
        await _imports.DisposeAsync();
        _transferFiles.GiveUp();
    }

    private async Task<SnapshotInfo> WriteImageAsync(HostedReplica hosted, StateImage image)
    {
        // The file's approximate size. A snapshot should free space for the log, so it must not fill the disk.
        Records.RequireSpace(ImageWriter.SizeOf(image.Records));
        using var writer = _store.Create(hosted.Genesis.Group, image.LastApplied, image.LastTerm);
        var blocks = new ImageWriter(image);
        var buffer = new ArrayBufferWriter<byte>(ImageWriter.MaxBlockBytes);
        while (blocks.TryWrite(buffer))
        {
            _images.Stopping.ThrowIfCancellationRequested();
            Records.RequireSpace(buffer.WrittenCount);
            writer.Append(buffer.WrittenSpan);
            hosted.Progress.SnapshotWrite.Continue();
            await ThrottleAsync(_images, buffer.WrittenCount);
            buffer.ResetWrittenCount();
        }

        _images.BeginStep(writer.Bytes);
        return writer.Complete();
    }

    private async Task<ulong> WriteCheckpointAsync(HostedReplica hosted, RegisterCheckpoint checkpoint, ulong through)
    {
        var start = Machine.Current.GetTimestamp();
        Records.RequireSpace(checkpoint.Items.Bytes + (checkpoint.Items.Count * ImageWriter.BytesBesideRecord));
        var info = await RegisterDisk.WriteAsync(_checkpoints, hosted.Genesis.Group, through, checkpoint, async (written, block) =>
        {
            _images.Stopping.ThrowIfCancellationRequested();
            Records.RequireSpace(block);
            await ThrottleAsync(_images, block);
            _images.BeginStep(written); // The sync of the whole file may follow.
        });
        var took = Machine.Current.GetElapsedTime(start);
        _log.CheckpointWritten(hosted.Genesis.Shard, checkpoint.Items.Count, info.Bytes, took);
        return info.Through;
    }

    private Task ThrottleAsync(WorkLane lane, long bytes)
    {
        lane.BeginStep();
        return IsLogTooLong() ? Task.CompletedTask : Throttle.PayAsync(bytes, lane.PauseAsync);
    }

    // Imports a completely received file in the background. The replica goes on with its old state meanwhile.
    private void Import(HostedReplica hosted, SnapshotReceiver receiver)
    {
        var info = receiver.Complete();
        _transferFiles.Forget(hosted.Genesis.Group)?.Dispose();
        _imports.Add(async () =>
        {
            try
            {
                Install(hosted, await ImportAsync(hosted, info));
                _installed.Add(info.Id);
            }
            catch (IOException e) when (NoSpace.IsCauseOf(e) || _store.Find(info.Group, info.Id) is null)
            {
                // The disk is full, or the file was deleted meanwhile. Drop the file, or the next start would have to import it.
                ReportNotStored(hosted, e);
                _store.Drop(info, isUnused: !_installed.Contains(info.Id));
                Records.Writer.Tidy();
                hosted.Tell((replica, _) => replica.Raft.Files.ChunkStored(info.Id, 0)); // The sender must start over.
            }
            catch (IOException e)
            {
                Records.Fail(e);
            }
        });
    }

    private async Task<LoadedState> ImportAsync(HostedReplica hosted, SnapshotInfo info)
    {
        using var import = new SnapshotImport(Records.Stores, _store, info, MemoryBudget.OfProcess.CheckpointBytes);
        var throttledBytes = 0L;
        while (!import.IsDone)
        {
            await ThrottleAsync(_imports, import.Bytes - throttledBytes);
            throttledBytes = import.Bytes;
            await _compactions.WaitAsync(Records.Stores.Disk, Records.Space, _imports, NodeClock.Now);
            hosted.Progress.SnapshotImport.Continue();
            _imports.BeginStep(Math.Min(info.Bytes, MemoryBudget.OfProcess.CheckpointBytes));
            _imports.Stopping.ThrowIfCancellationRequested();
            Records.RequireSpace(info.Bytes - import.Bytes);
            import.Continue();
        }

        return import.Finish();
    }

    private void ReportNotStored(HostedReplica hosted, IOException cause)
    {
        hosted.Progress.SnapshotImport.Fail(cause);
        _log.SnapshotNotStored(hosted.Genesis.Shard, cause.Message);
        _failure = new($"a replica of shard {hosted.Genesis.Shard} lags, since it can't store a snapshot: {cause.Message}", NodeClock.Now);
    }

    private void Install(HostedReplica hosted, LoadedState loaded)
    {
        _log.SnapshotReceived(hosted.Genesis.Shard, loaded.Meta.Index.Value, loaded.Meta.Bytes);
        _failure = null;
        hosted.Progress.SnapshotImport.End();

        // One record store is left over: the new one if the replica declines the snapshot, and otherwise the replica's old one.
        var unused = loaded.Store;
        hosted.Tell((replica, clock) =>
        {
            var oldStore = replica.Cache!;
            replica.Saves.InstallFile(loaded.Meta, loaded.Machine, loaded.Configuration, clock);
            var wasInstalled = replica.Cache != oldStore;
            if (wasInstalled)
            {
                unused = oldStore;
            }
        });

        // The loop runs this after the input above, and even if that input was dropped because the replica is gone.
        hosted.Loop.Inbox.Post(LoopInput.ForRun(() => Records.Abandon(unused)));
    }

    private void Failed(Exception e) => _fatal(e as NodeFailedException ?? new NodeFailedException(
        $"Internal error in a snapshot ({e.GetType().Name}: {e.Message}). "
            + "The node stops. Its data on the disk is safe. "
            + "Start it again, and report this with the log.",
        e));
}
