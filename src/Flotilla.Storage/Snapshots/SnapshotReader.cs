using Flotilla.Machines.Disk;
using Flotilla.Storage.Blocks;

namespace Flotilla.Storage.Snapshots;

/// <summary>
/// Reads the blocks of a snapshot in order and verifies every byte. The file is pinned until <see cref="Dispose"/>. Holds one
/// block in memory. Not thread-safe.
/// </summary>
public sealed class SnapshotReader : IDisposable
{
    private readonly IDiskFile _file;
    private readonly SnapshotInfo _expected;
    private readonly Func<long, string, IOException> _damaged;
    private readonly Action? _closed;
    private BlockReader? _blocks;
    private bool _disposed;

    internal SnapshotReader(IDiskFile file, SnapshotInfo expected, Func<long, string, IOException> damaged, Action? closed)
    {
        _file = file;
        _expected = expected;
        _damaged = damaged;
        _closed = closed;
    }

    /// <summary>The snapshot that is read.</summary>
    public SnapshotInfo Info => _expected;

    /// <summary>
    /// Reads the next block, which is valid until the next call. Returns false at the end. Only then is the whole snapshot verified, so
    /// the caller must treat what it has read as provisional until then.
    /// </summary>
    /// <exception cref="SnapshotCorruptException">The file is damaged.</exception>
    public bool TryRead(out ReadOnlySpan<byte> block)
    {
        ObjectDisposedException.ThrowIf(_disposed, this);
        _blocks ??= VerifyHeader();
        return _blocks.TryRead(out block);
    }

    /// <summary>Closes the file and removes the pin.</summary>
    public void Dispose()
    {
        if (_disposed)
        {
            return;
        }

        _disposed = true;
        _blocks?.Dispose();
        _file.Dispose();
        _closed?.Invoke();
    }

    /// <summary>Reads to the end. Returns if the whole file is valid, and otherwise throws as <see cref="TryRead"/> does.</summary>
    internal void ReadToEnd()
    {
        while (TryRead(out _))
        {
        }
    }

    private BlockReader VerifyHeader()
    {
        Span<byte> header = stackalloc byte[SnapshotFormat.HeaderBytes];
        header = header[.._file.Read(0, header)];
        if (!SnapshotFormat.TryReadHeader(header, _file.Length, out var info, out var checksum))
        {
            throw _damaged(0, "its header is damaged");
        }

        if (info != _expected)
        {
            throw _damaged(0, $"it says that it is {info}, not {_expected}");
        }

        return new BlockReader(_file, SnapshotFormat.HeaderBytes, checksum, _damaged);
    }
}
