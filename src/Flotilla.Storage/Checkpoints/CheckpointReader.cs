using Flotilla.Machines.Disk;
using Flotilla.Storage.Blocks;

namespace Flotilla.Storage.Checkpoints;

/// <summary>
/// Reads the blocks of a checkpoint in order and verifies every byte. Used at a start, before a new checkpoint may replace this
/// one. Holds one block in memory. Not thread-safe.
/// </summary>
public sealed class CheckpointReader : IDisposable
{
    private readonly IDiskFile _file;
    private readonly BlockReader _blocks;

    internal CheckpointReader(IDiskFile file, BlockReader blocks)
    {
        _file = file;
        _blocks = blocks;
    }

    /// <summary>
    /// Reads the next block, which is valid until the next call. Returns false at the end. Only then is the whole checkpoint verified,
    /// so the caller must treat what it has read as provisional until then.
    /// </summary>
    /// <exception cref="CheckpointCorruptException">The file is damaged.</exception>
    public bool TryRead(out ReadOnlySpan<byte> block) => _blocks.TryRead(out block);

    /// <summary>Closes the file.</summary>
    public void Dispose()
    {
        _blocks.Dispose();
        _file.Dispose();
    }
}
