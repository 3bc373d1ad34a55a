using Flotilla.Data.Cache;
using Flotilla.Raft;
using Flotilla.Shards.Image;
using Flotilla.Shards.State;

namespace Flotilla.Storage.Records;

/// <summary>
/// Builds a new store from the blocks of an image, a part at a time, so that it need not fit into memory. The caller commits the parts,
/// and abandons the store unless it gets a head. One thread at a time.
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

        // A cache that knows no range keeps no inserted record, and so takes no slabs.
        Store.MaxBytes = 0;
        Store.EvictAll();
    }

    /// <summary>The new store.</summary>
    public CachedStore Store { get; }

    /// <summary>The last block was added, and the counts are those that the first one has announced.</summary>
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

    /// <summary>The records that the disk lacks. Commit them, and then report <see cref="StoreCheckpoint.Committed"/>.</summary>
    public ReplicaCheckpoint TakePart() => new(_group, _snapshot.Index, _snapshot.Term, Store.TakeCheckpoint(), Head: null);

    /// <summary>The state of the whole image.</summary>
    /// <exception cref="IOException">The image is incomplete, or not the announced one.</exception>
    public LoadedState Finish() => LoadedState.Of(_snapshot, _image, Store, _name);
}
