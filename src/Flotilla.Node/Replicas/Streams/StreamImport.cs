using Flotilla.Data.Cache;
using Flotilla.Node.Replicas.Disk;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Node.Replicas.Records;
using Flotilla.Raft;
using Flotilla.Storage.Records;

namespace Flotilla.Node.Replicas.Streams;

/// <summary>
/// Imports one snapshot that a leader streams, into a new record store. It collects the records for the next sorted file while the previous
/// file is being written. Only the thread of <see cref="IncomingStreams"/> (the lane) may use it.
/// </summary>
internal sealed class StreamImport(HostedReplica hosted, SnapshotMeta snapshot, LocalRecords records, WorkLane lane)
{
    /// <summary>The size limit of a file, because checkpoints wait while one is written.</summary>
    private const long MaxFileBytes = 16 << 20;

    private readonly long _fileBytes = Math.Min(MaxFileBytes, MemoryBudget.OfProcess.CheckpointBytes / (2 * IncomingStreams.MaxRunning));
    private readonly ImageImport _import = new(records.Stores, hosted.Genesis.Group, snapshot, "The leader's snapshot");
    private PendingFile? _writing;

    public HostedReplica Hosted => hosted;

    public SnapshotMeta Snapshot => snapshot;

    public CachedStore Store => _import.Store;

    /// <summary>About how many bytes have yet to come.</summary>
    public long MissingBytes { get; private set; } = snapshot.Bytes;

    /// <inheritdoc cref="InstallSnapshot.IsUrgent"/>
    public bool IsUrgent { get; private set; }

    /// <summary>Adds the next chunk. Returns the state after the last one, and null before.</summary>
    /// <exception cref="IOException">The chunk is malformed, or the disk has no free space.</exception>
    public async Task<LoadedState?> AddAsync(Effect.ImportChunk chunk)
    {
        _import.Add(chunk.Data);
        IsUrgent = chunk.IsUrgent;
        MissingBytes = _import.IsComplete ? 0 : Math.Max(0, MissingBytes - chunk.Data.Length);

        // Begin the next file at the end of the snapshot, or once enough records have come beyond those of the file being written.
        if (_import.IsComplete || Store.UnwrittenBytes - (_writing?.Bytes ?? 0) >= _fileBytes)
        {
            await EndFileAsync();
            records.RequireSpace(Store.FileBytes + MissingBytes);
            var part = _import.TakePart();
            _writing = new PendingFile(part.Changes, Store.UnwrittenBytes, records.Writer.WriteAsync(part, _fileBytes));
        }

        if (!_import.IsComplete)
        {
            return null;
        }

        await EndFileAsync();
        return _import.Finish();
    }

    private async Task EndFileAsync()
    {
        if (_writing is { } file)
        {
            await lane.WaitAsync(file.Failure);
            if (await file.Failure is { } failure)
            {
                throw failure;
            }

            file.Changes.Committed();
            _writing = null;
        }
    }

    private sealed record PendingFile(StoreCheckpoint Changes, long Bytes, Task<IOException?> Failure);
}
