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

    // Each running import holds two files in memory: the one that it collects, and the one that is being written.
    private readonly long _fileBytes = Math.Min(MaxFileBytes, MemoryBudget.OfProcess.CheckpointBytes / (2 * IncomingStreams.MaxRunning));
    private readonly ImageImport _import = new(records.Stores, hosted.Genesis.Group, snapshot, "The leader's snapshot");
    private PendingFile? _pendingFile;
    private long _receivedBytes;

    public HostedReplica Hosted => hosted;

    public SnapshotMeta Snapshot => snapshot;

    public CachedStore Store => _import.Store;

    /// <summary>About how many bytes have yet to come.</summary>
    public long MissingBytes { get; private set; } = snapshot.Bytes;

    /// <summary>When the import began.</summary>
    public Instant BeganAt { get; } = NodeClock.Now;

    /// <summary>
    /// The disk space that the import needs for each byte of the stream, if the rest compresses like the files so far. Null before the
    /// first file is written.
    /// </summary>
    public double? SpacePerByte { get; private set; }

    /// <inheritdoc cref="InstallSnapshot.IsUrgent"/>
    public bool IsUrgent { get; private set; }

    /// <summary>Adds the next chunk. Returns the state after the last one, and null before.</summary>
    /// <exception cref="IOException">The chunk is malformed, or the disk has no free space.</exception>
    public async Task<LoadedState?> AddAsync(Effect.ImportChunk chunk)
    {
        _import.Add(chunk.Data);
        IsUrgent = chunk.IsUrgent;
        _receivedBytes += chunk.Data.Length;
        MissingBytes = _import.IsComplete ? 0 : Math.Max(0, MissingBytes - chunk.Data.Length);

        // Begin the next file at the end of the snapshot, or once enough records have come beyond those of the file being written.
        var collectedBytes = Store.UnwrittenBytes - (_pendingFile?.Bytes ?? 0);
        if (_import.IsComplete || collectedBytes >= _fileBytes)
        {
            await AwaitPendingFileAsync();
            BeginFile();
        }

        if (!_import.IsComplete)
        {
            return null;
        }

        await AwaitPendingFileAsync();
        return _import.Finish();
    }

    private void BeginFile()
    {
        // Nobody knows how well the records compress before they are written. So each file must fit uncompressed, but not the whole rest.
        records.RequireSpace(Store.FileBytes);
        var part = _import.TakePart();
        _pendingFile = new PendingFile(part.Changes, Store.UnwrittenBytes, _receivedBytes, records.Writer.WriteAsync(part, _fileBytes));
    }

    private async Task AwaitPendingFileAsync()
    {
        if (_pendingFile is { } file)
        {
            await lane.WaitAsync(file.Written);
            if (await file.Written is { } failure)
            {
                throw failure;
            }

            file.Changes.Committed();
            _pendingFile = null;

            // Until its last file is written, the import needs the uncompressed size of one file in addition.
            var compression = (double)records.Stores.MeasureStore(Store.Number) / file.EndOffset;
            SpacePerByte = compression + ((double)Math.Max(file.Bytes, Store.FileBytes) / Math.Max(snapshot.Bytes, file.EndOffset));
        }
    }

    /// <summary>A file that is being written. Its task completes with null on success, or with the reason why there was no space.</summary>
    private sealed record PendingFile(StoreCheckpoint Changes, long Bytes, long EndOffset, Task<IOException?> Written);
}
