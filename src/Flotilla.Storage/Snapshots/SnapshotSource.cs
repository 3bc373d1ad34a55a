using Flotilla.Machines.Disk;

namespace Flotilla.Storage.Snapshots;

/// <summary>
/// Reads a snapshot file for sending, at any offset. The file is pinned until <see cref="Dispose"/>, so it can be sent to its end
/// even if there is a newer one. Otherwise a slow transfer might restart forever (hazard 28). Thread-safe.
/// </summary>
public sealed class SnapshotSource : IDisposable
{
    private readonly IDiskFile _file;
    private readonly Action _closed;
    private int _disposed;

    internal SnapshotSource(IDiskFile file, SnapshotInfo info, Action closed)
    {
        _file = file;
        Info = info;
        _closed = closed;
    }

    /// <summary>The snapshot. The receiver needs all of this before the first chunk.</summary>
    public SnapshotInfo Info { get; }

    /// <summary>
    /// Reads bytes of the file from <paramref name="offset"/> (0 to <c>Info.Bytes</c>) on. Returns the number of bytes, which is
    /// 0 at the end. They are not verified here, because the receiver verifies the whole file.
    /// </summary>
    public int Read(long offset, Span<byte> into)
    {
        ArgumentOutOfRangeException.ThrowIfNegative(offset);
        return _file.Read(offset, into);
    }

    /// <summary>Closes the file and removes the pin. Do not call it during a <see cref="Read"/>.</summary>
    public void Dispose()
    {
        if (Interlocked.Exchange(ref _disposed, 1) == 0)
        {
            _file.Dispose();
            _closed();
        }
    }
}
