using Flotilla.Data.Cache;
using Flotilla.Shards.Image;
using Flotilla.Shards.State;
using Flotilla.Storage.Snapshots;

namespace Flotilla.Storage.Records;

/// <summary>
/// Copies a snapshot into a new store, a part at a time, so that it need not fit into memory. The store gets its head with the replica's
/// next checkpoint. Until then the snapshot is the durable state. One thread at a time, which may block.
/// </summary>
public sealed class SnapshotImport : IDisposable
{
    private readonly RecordStores _stores;
    private readonly SnapshotInfo _info;
    private readonly SnapshotReader _file;
    private readonly CachedStore _store;
    private readonly ImageReader _image;
    private readonly long _commitBytes;
    private bool _isRead;
    private bool _isFinished;

    /// <summary>Opens a snapshot, which then stays until this is disposed.</summary>
    public SnapshotImport(RecordStores stores, SnapshotStore snapshots, SnapshotInfo info, long commitBytes)
    {
        ArgumentNullException.ThrowIfNull(stores);
        ArgumentNullException.ThrowIfNull(snapshots);
        (_stores, _info, _commitBytes, _file, _store) = (stores, info, commitBytes, snapshots.OpenRead(info), stores.Create());
        _image = new ImageReader(_store.Records);

        // A cache that knows no range keeps no inserted record, and so takes no slabs.
        _store.MaxBytes = 0;
        _store.EvictAll();
    }

    /// <summary>The bytes of keys and values so far.</summary>
    public long Bytes => _store.Records.Bytes;

    /// <summary>All records are on disk.</summary>
    public bool IsDone => _isRead && _store.UnwrittenBytes == 0;

    private string Name => $"The snapshot {_info.FileName}";

    /// <summary>Copies the next part.</summary>
    public void Continue()
    {
        try
        {
            for (byte[] block = []; !_isRead && _store.UnwrittenBytes < _commitBytes;)
            {
                _isRead = !_file.TryRead(out var bytes);
                if (!_isRead)
                {
                    block = block.Length < bytes.Length ? new byte[2 * bytes.Length] : block;
                    bytes.CopyTo(block);
                    _image.Read(block.AsMemory(0, bytes.Length));
                }
            }
        }
        catch (MalformedImageException e)
        {
            throw LoadedState.Unreadable(Name, e.Message);
        }

        var changes = _store.TakeCheckpoint();
        _stores.Commit(new ReplicaCheckpoint(_info.Group, _info.Index, _info.Term, changes, Head: null));
        changes.Committed();
    }

    /// <summary>Copies the rest, and returns the state.</summary>
    public LoadedState Finish()
    {
        while (!IsDone)
        {
            Continue();
        }

        _isFinished = true;
        return LoadedState.Of(_info.Meta, _image, _store, Name);
    }

    /// <summary>Closes the snapshot, and gives up the store unless <see cref="Finish"/> has handed it out.</summary>
    public void Dispose()
    {
        _file.Dispose();
        if (!_isFinished)
        {
            _stores.Abandon(_store.Number);
        }
    }
}
