using Flotilla.Machines.Disk;

namespace Flotilla.Node.Tests.Clusters;

/// <summary>A disk whose syncs can fail once, or hang.</summary>
internal sealed class TrickyDisk(IDisk inner) : IDisk
{
    private readonly object _gate = new();
    private bool _held;
    private bool _onlyLoops;
    private volatile bool _isHolding;
    private volatile bool _failNext;
    private int _syncs;

    public int Syncs => Volatile.Read(ref _syncs);

    public int SyncsAfterFailure { get; private set; }

    public bool HasFailed { get; private set; }

    /// <summary>If set, the free space that the disk reports.</summary>
    public long? FreeBytesLeft { get; set; }

    public long FreeBytes => IsLocked ? throw Denied() : FreeBytesLeft ?? inner.FreeBytes;

    /// <summary>The process may not enter the folder. Files that are open stay usable.</summary>
    public bool IsLocked { get; set; }

    /// <summary>No file can grow beyond this size, whatever space is free. 0 acts like an exhausted quota.</summary>
    public long MaxFileBytes { get; set; } = long.MaxValue;

    /// <summary>Called before each file is renamed.</summary>
    public Action Renaming { get; set; } = static () => { };

    /// <summary>Makes the next sync fail with an I/O error. Later ones succeed.</summary>
    public void FailNextSync() => _failNext = true;

    /// <summary>Syncs take no time, whatever the real disk does.</summary>
    public bool IsInstant { get; init; }

    /// <summary>A sync hangs now.</summary>
    public bool IsHolding => _isHolding;

    /// <param name="ofLoops">Only the syncs hang that a loop makes itself.</param>
    public void HoldSyncs(bool ofLoops = false)
    {
        _onlyLoops = ofLoops;
        Hold(true);
    }

    public void ReleaseSyncs() => Hold(false);

    public IReadOnlyList<string> List() => inner.List();

    public IDiskFile Open(string name) => IsLocked ? throw Denied() : new File(this, inner.Open(name));

    public void Rename(string from, string to)
    {
        Renaming();
        inner.Rename(from, to);
    }

    public void Delete(string name) => inner.Delete(name);

    public void SyncDirectory() => inner.SyncDirectory();

    // As FileDisk reports it.
    private static IOException Denied() => new("Access to the path is denied.", new UnauthorizedAccessException());

    private void Hold(bool held)
    {
        lock (_gate)
        {
            _held = held;
            Monitor.PulseAll(_gate);
        }
    }

    private void Sync(IDiskFile file)
    {
        lock (_gate)
        {
            while (_held && (!_onlyLoops || Thread.CurrentThread.Name?.StartsWith("loop-", StringComparison.Ordinal) == true))
            {
                _isHolding = true;
                Monitor.Wait(_gate);
                _isHolding = false;
            }
        }

        if (HasFailed)
        {
            SyncsAfterFailure++;
        }

        if (_failNext)
        {
            _failNext = false;
            HasFailed = true;
            throw new IOException("Input/output error");
        }

        if (!IsInstant)
        {
            file.Sync();
        }

        Interlocked.Increment(ref _syncs);
    }

    private sealed class File(TrickyDisk disk, IDiskFile inner) : IDiskFile
    {
        public long Length => inner.Length;

        public int Read(long offset, Span<byte> into) => inner.Read(offset, into);

        public void Write(long offset, ReadOnlySpan<byte> bytes)
        {
            if (offset + bytes.Length > Math.Max(inner.Length, disk.MaxFileBytes))
            {
                const int quotaExceeded = 122;
                throw new IOException("Disk quota exceeded", quotaExceeded);
            }

            inner.Write(offset, bytes);
        }

        public void Sync() => disk.Sync(inner);

        public void Dispose() => inner.Dispose();
    }
}
