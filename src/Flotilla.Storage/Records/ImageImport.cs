using Flotilla.Data.Cache;
using Flotilla.Raft;
using Flotilla.Shards.Image;
using Flotilla.Shards.State;

namespace Flotilla.Storage.Records;

/// <summary>
/// Imports a snapshot's content (a <i>state image</i>) into a new store, which is one replica's key range in RocksDB. The image need
/// not fit into memory: the caller adds some blocks, commits their records (<see cref="TakePart"/>), and repeats.
/// <para>The store becomes the replica's state only when a checkpoint writes its <i>head</i>, which is all state other than the
/// records. If that does not happen, the caller must abandon the store. One thread at a time.</para>
/// </summary>
public sealed class ImageImport
{
    private readonly GroupId _group;
    private readonly SnapshotMeta _snapshot;
    private readonly string _name;
    private readonly ImageReader _image;

    /// <summary>Creates the store.</summary>
    /// <param name="stores">The node's stores.</param>
    /// <param name="group">The replica's group.</param>
    /// <param name="snapshot">What the image should be.</param>
    /// <param name="name">The image's source, to begin a sentence with.</param>
    public ImageImport(RecordStores stores, GroupId group, SnapshotMeta snapshot, string name)
    {
        ArgumentNullException.ThrowIfNull(stores);
        _group = group;
        _snapshot = snapshot;
        _name = name;
        Store = stores.Create();
        _image = new ImageReader(Store.Records);

        // Bypass the cache. Once everything is evicted, the cache keeps no inserted record, so the import takes no cache memory.
        Store.MaxBytes = 0;
        Store.EvictAll();
    }

    /// <summary>The new store.</summary>
    public CachedStore Store { get; }

    /// <summary>Whether the last block was added, and the image's counts match what its first block announced.</summary>
    public bool IsComplete => _image.IsComplete;

    /// <summary>Adds the next block, without using the disk.</summary>
    /// <exception cref="IOException">The block is malformed.</exception>
    public void Add(ReadOnlyMemory<byte> block)
    {
        if (IsComplete)
        {
            throw LoadedState.Unreadable(_name, "a block follows its end");
        }

        try
        {
            _image.Read(block);
        }
        catch (MalformedImageException e)
        {
            throw LoadedState.Unreadable(_name, e.Message);
        }
    }

    /// <summary>Takes the records that are not on disk yet. Commit them, and then call <see cref="StoreCheckpoint.Committed"/>.</summary>
    public ReplicaCheckpoint TakePart() => new(_group, _snapshot.Index, _snapshot.Term, Store.TakeCheckpoint(), Head: null);

    /// <summary>The state of the whole image.</summary>
    /// <exception cref="IOException">The image is incomplete, or not the announced one.</exception>
    public LoadedState Finish() => LoadedState.Of(_snapshot, _image, Store, _name);
}
