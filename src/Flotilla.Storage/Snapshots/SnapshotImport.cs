using Flotilla.Storage.Records;

namespace Flotilla.Storage.Snapshots;

/// <summary>
/// Copies a snapshot file into a new store, a part at a time. The store gets its head with the replica's next checkpoint. Until then the
/// file is the durable state. One thread at a time, which may block.
/// </summary>
public sealed class SnapshotImport : IDisposable
{
    private readonly RecordStores _stores;
    private readonly SnapshotReader _file;
    private readonly ImageImport _import;
    private readonly long _commitBytes;
    private bool _isRead;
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
    public bool IsDone => _isRead && _import.Store.UnwrittenBytes == 0;

    /// <summary>Copies the next part.</summary>
    public void Continue()
    {
        for (byte[] block = []; !_isRead && _import.Store.UnwrittenBytes < _commitBytes;)
        {
            _isRead = !_file.TryRead(out var bytes);
            if (!_isRead)
            {
                block = block.Length < bytes.Length ? new byte[2 * bytes.Length] : block;
                bytes.CopyTo(block);
                _import.Add(block.AsMemory(0, bytes.Length));
            }
        }

        var part = _import.TakePart();
        _stores.Commit(part);
        part.Changes.Committed();
    }

    /// <summary>Copies the rest, and returns the state.</summary>
    public LoadedState Finish()
    {
        while (!IsDone)
        {
            Continue();
        }

        _isFinished = true;
        return _import.Finish();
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
