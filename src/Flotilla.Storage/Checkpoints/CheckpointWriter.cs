using Flotilla.Machines.Disk;
using Flotilla.Storage.Blocks;

namespace Flotilla.Storage.Checkpoints;

/// <summary>
/// Writes one checkpoint to a temporary file, and moves it to its final name once it is complete and durable. Uses one buffer.
/// Not thread-safe. After an <see cref="IOException"/> this checkpoint is deleted. The previous one stays, and the log must keep
/// all records after it.
/// </summary>
public sealed class CheckpointWriter : IDisposable
{
    private readonly CheckpointStore _store;
    private readonly CheckpointInfo _draft;
    private readonly BlockWriter _blocks;

    internal CheckpointWriter(CheckpointStore store, CheckpointInfo draft, IDiskFile file)
    {
        _store = store;
        _draft = draft;
        Span<byte> header = stackalloc byte[CheckpointFormat.HeaderBytes];
        var checksum = CheckpointFormat.WriteHeader(header, draft);
        _blocks = new BlockWriter(file, header, checksum, () => store.Abandon(draft.UnfinishedName));
    }

    /// <summary>The size of the file so far, in bytes.</summary>
    public long Bytes => _blocks.Bytes;

    /// <summary>
    /// Adds a block of 1 byte to <see cref="BlockFormat.MaxBlockBytes"/>. The caller may reuse the memory after the call.
    /// </summary>
    public void Append(ReadOnlySpan<byte> block) => _blocks.Append(block);

    /// <summary>
    /// Completes the file and replaces the previous one. Only when this returns is it durable, including its name. The log may
    /// then release the records that it includes.
    /// </summary>
    public CheckpointInfo Complete()
    {
        var info = _draft with { Bytes = _blocks.Complete() };
        _store.Publish(info);
        return info;
    }

    /// <summary>Deletes the file, unless <see cref="Complete"/> was called.</summary>
    public void Dispose() => _blocks.Dispose();
}
