using Flotilla.Storage.Records;

namespace Flotilla.Storage.Snapshots;

/// <summary>
/// Copies a snapshot file into a new store (a replica's key range in RocksDB), in several commits, so that the snapshot need not fit
/// into memory. The store becomes the replica's durable state only with the replica's next checkpoint. Until then, a restart imports
/// the file again. One thread at a time, which may block.
/// </summary>
public sealed class SnapshotImport : IDisposable
{
    private readonly RecordStores _stores;
    private readonly SnapshotReader _file;
    private readonly ImageImport _import;
    private readonly long _commitBytes;
    private bool _isAtEndOfFile;
    private bool _isFinished;

    /// <summary>Opens a snapshot, which then stays until this is disposed.</summary>
    public SnapshotImport(RecordStores stores, SnapshotStore snapshots, SnapshotInfo info, long commitBytes)
    {
        ArgumentNullException.ThrowIfNull(snapshots);
        ArgumentNullException.ThrowIfNull(info);
        _stores = stores;
        _commitBytes = commitBytes;
        _file = snapshots.OpenRead(info);
        _import = new ImageImport(stores, info.Group, info.Meta, $"The snapshot {info.FileName}");
    }

    /// <summary>The bytes of keys and values so far.</summary>
    public long Bytes => _import.Store.Records.Bytes;

    /// <summary>All records are on disk.</summary>
    public bool IsDone => _isAtEndOfFile && _import.Store.UnwrittenBytes == 0;

    /// <summary>Reads blocks until enough records for one commit are in memory, and commits them.</summary>
    public void Continue()
    {
        byte[] block = [];
        while (!_isAtEndOfFile && _import.Store.UnwrittenBytes < _commitBytes)
        {
            if (!_file.TryRead(out var bytes))
            {
                _isAtEndOfFile = true;
                break;
            }

            if (block.Length < bytes.Length)
            {
                block = new byte[2 * bytes.Length]; // Twice the size, so that the buffer rarely grows again.
            }

            bytes.CopyTo(block);
            _import.Add(block.AsMemory(0, bytes.Length));
        }

        var records = _import.TakePart();
        _stores.Commit(records);
        records.Changes.Committed();
    }

    /// <summary>Copies the rest, and returns the state.</summary>
    public LoadedState Finish()
    {
        while (!IsDone)
        {
            Continue();
        }

        var state = _import.Finish(); // If this throws, Dispose must still give up the store.
        _isFinished = true;
        return state;
    }

    /// <summary>Closes the snapshot, and gives up the store unless <see cref="Finish"/> has handed it out.</summary>
    public void Dispose()
    {
        _file.Dispose();
        if (!_isFinished)
        {
            _stores.Abandon(_import.Store.Number);
        }
    }
}
