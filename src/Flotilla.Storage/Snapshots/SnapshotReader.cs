using Flotilla.Machines.Disk;
using Flotilla.Storage.Blocks;

namespace Flotilla.Storage.Snapshots;

/// <summary>Reads the blocks of a snapshot file in order, and verifies every byte. Holds one block in memory. Not thread-safe.</summary>
internal sealed class SnapshotReader(IDisk disk, SnapshotInfo expected) : IDisposable
{
    private readonly IDiskFile _file = disk.Open(expected.FileName);
    private BlockReader? _blocks;

    /// <summary>
    /// Reads the next block, which is valid until the next call. Returns false at the end. Only then is the whole snapshot verified, so
    /// the caller must treat what it has read as provisional until then.
    /// </summary>
    /// <exception cref="SnapshotCorruptException">The file is damaged.</exception>
    public bool TryRead(out ReadOnlySpan<byte> block)
    {
        _blocks ??= VerifyHeader();
        return _blocks.TryRead(out block);
    }

    /// <summary>Closes the file.</summary>
    public void Dispose()
    {
        _blocks?.Dispose();
        _file.Dispose();
    }

    private BlockReader VerifyHeader()
    {
        Span<byte> header = stackalloc byte[SnapshotFormat.HeaderBytes];
        header = header[.._file.Read(0, header)];
        if (!SnapshotFormat.TryReadHeader(header, _file.Length, out var info, out var checksum))
        {
            throw Damaged(0, "its header is damaged");
        }

        if (info != expected)
        {
            throw Damaged(0, $"it says that it is {info}, not {expected}");
        }

        return new BlockReader(_file, SnapshotFormat.HeaderBytes, checksum, Damaged);
    }

    private SnapshotCorruptException Damaged(long offset, string what) => SnapshotFit.Corrupt(disk, expected.FileName, offset, what);
}
