using Flotilla.Machines.Disk;
using Flotilla.Storage.Blocks;

namespace Flotilla.Storage.Snapshots;

/// <summary>
/// Writes one snapshot to a temporary file, and moves it to its final name once it is complete and durable. Uses one buffer,
/// whatever the size of the snapshot. Not thread-safe, but there may be any number of writers, also for one group. After an
/// <see cref="IOException"/> this file is deleted. Everything else stays as it is, and the caller may try again later.
/// </summary>
public sealed class SnapshotWriter : IDisposable
{
    private readonly SnapshotStore _store;
    private readonly SnapshotInfo _draft;
    private readonly string _name;
    private readonly BlockWriter _blocks;

    internal SnapshotWriter(SnapshotStore store, SnapshotInfo draft, string name, IDiskFile file)
    {
        _store = store;
        _draft = draft;
        _name = name;
        Span<byte> header = stackalloc byte[SnapshotFormat.HeaderBytes];
        var checksum = SnapshotFormat.WriteHeader(header, draft);
        _blocks = new BlockWriter(file, header, checksum, () => store.Abandon(name));
    }

    /// <summary>The size of the file so far, in bytes.</summary>
    public long Bytes => _blocks.Bytes;

    /// <summary>
    /// Adds a block of 1 byte to <see cref="SnapshotStore.MaxBlockBytes"/>, best about 256 KiB. The caller may reuse the memory
    /// after the call.
    /// </summary>
    public void Append(ReadOnlySpan<byte> block) => _blocks.Append(block);

    /// <summary>
    /// Completes the file and moves it to its final name. When this returns, the snapshot is durable, and
    /// <see cref="SnapshotStore.Latest"/> can return it.
    /// </summary>
    public SnapshotInfo Complete() => _store.Publish(_name, _draft with { Bytes = _blocks.Complete() });

    /// <summary>Deletes the file, unless <see cref="Complete"/> was called.</summary>
    public void Dispose() => _blocks.Dispose();
}
