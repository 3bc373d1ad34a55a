using Flotilla.Machines.Disk;
using Flotilla.Primitives;

namespace Flotilla.Testing;

/// <summary>The kinds of operations on a <see cref="SimulatedDisk"/>.</summary>
public enum DiskOperation
{
    /// <summary>A file is created.</summary>
    Create,

    /// <summary>Bytes are written.</summary>
    Write,

    /// <summary>A file is synced.</summary>
    Sync,

    /// <summary>A file is renamed.</summary>
    Rename,

    /// <summary>A file is deleted.</summary>
    Delete,

    /// <summary>The directory is synced.</summary>
    SyncDirectory,
}

/// <summary>The power is off. All operations fail until <see cref="SimulatedDisk.Crash"/>.</summary>
public sealed class PowerOffException() : IOException("The simulated power is off.");

/// <summary>
/// A directory in memory that loses the same data as a real one: unsynced writes, sector by sector, and names in an unsynced
/// directory. On request it fails, is full, or loses power. Deterministic: all random choices come from the seed of
/// <see cref="Crash"/>. Thread-safe. It may have folders (<see cref="Folder"/>), which share its capacity and power. A file in a
/// folder has the name <c>folder/name</c> here.
/// </summary>
public sealed class SimulatedDisk : IDisk
{
    private readonly Lock _lock = new();
    private readonly SortedDictionary<string, SimulatedFile> _names = new(StringComparer.Ordinal);
    private readonly SortedDictionary<string, SimulatedFile> _durableNames = new(StringComparer.Ordinal);
    private readonly List<(string Folder, Action<SortedDictionary<string, SimulatedFile>> Change)> _unsyncedNames = [];
    private readonly Dictionary<DiskOperation, int> _failures = [];
    private long _operationsLeft = long.MaxValue;
    private bool _powerOff;
    private int _boots;

    /// <summary>The capacity in bytes. A write beyond it stores what fits, and fails like on a full disk. Default unlimited.</summary>
    public long CapacityBytes { get; set; } = long.MaxValue;

    /// <summary>What the files of other programs take. The disk is this much larger than <see cref="CapacityBytes"/>.</summary>
    public long ForeignBytes { get; set; }

    /// <summary>No file can grow beyond this size, whatever space is free. 0 acts like an exhausted quota. Default unlimited.</summary>
    public long MaxFileBytes { get; set; } = long.MaxValue;

    /// <summary>Permission is denied to open files and to read the free space. Files that are open stay usable.</summary>
    public bool IsDenied { get; set; }

    /// <summary>How many changes were made: writes, syncs, and operations on names.</summary>
    public long Operations { get; private set; }

    /// <summary>Called before each change with its kind and the file's name. It may throw an exception.</summary>
    public Action<DiskOperation, string>? Observer { get; set; }

    /// <summary>The bytes that still fit. Setting them changes the capacity.</summary>
    public long FreeBytes
    {
        get
        {
            lock (_lock)
            {
                return IsDenied ? throw Denied() : CapacityBytes - UsedBytes;
            }
        }

        set => CapacityBytes = UsedBytes + value;
    }

    /// <summary>The length of all files.</summary>
    public long UsedBytes => _names.Values.Sum(static f => (long)f.Length);

    /// <summary>
    /// Makes the next <paramref name="times"/> operations of a kind fail with an <see cref="IOException"/>. A failed sync also
    /// loses the bytes.
    /// </summary>
    public void Fail(DiskOperation operation, int times = 1)
    {
        lock (_lock)
        {
            _failures[operation] = times;
        }
    }

    /// <summary>
    /// Turns the power off during the operation that follows <paramref name="operations"/> others. That operation may have taken
    /// effect or not.
    /// </summary>
    public void PowerOffAfter(long operations)
    {
        lock (_lock)
        {
            _operationsLeft = operations;
        }
    }

    /// <summary>
    /// Turns the power off (if it is on) and on again. The <paramref name="seed"/> decides which unsynced data is lost. Open
    /// files become invalid.
    /// </summary>
    public void Crash(ulong seed)
    {
        lock (_lock)
        {
            var random = new SplitMix64(seed);

            // A journal keeps directory operations in order, so a prefix of them survives a crash.
            var kept = random.Below(3) switch
            {
                0 => 0,
                1 => _unsyncedNames.Count,
                _ => (int)random.Below(_unsyncedNames.Count + 1),
            };
            foreach (var (_, change) in _unsyncedNames.Take(kept))
            {
                change(_durableNames);
            }

            _unsyncedNames.Clear();
            _names.Clear();
            foreach (var (name, file) in _durableNames)
            {
                _names.Add(name, file);
            }

            foreach (var file in _names.Values.Distinct())
            {
                file.Crash(ref random);
            }

            Restart();
        }
    }

    /// <summary>Ends the process but not the machine: no data is lost, and open files become invalid.</summary>
    public void Kill()
    {
        lock (_lock)
        {
            Restart();
        }
    }

    /// <summary>The content of a file, including unsynced writes.</summary>
    public byte[] Content(string name)
    {
        lock (_lock)
        {
            return _names[name].Content.ToArray();
        }
    }

    /// <summary>Sets a file's durable content, to damage or create a file.</summary>
    public void SetContent(string name, ReadOnlySpan<byte> content)
    {
        lock (_lock)
        {
            if (_names.TryGetValue(name, out var file))
            {
                file.Replace(content);
            }
            else
            {
                _names[name] = file = new SimulatedFile(content);
            }

            _durableNames[name] = file;
        }
    }

    /// <summary>Deletes a file durably.</summary>
    public void Remove(string name)
    {
        lock (_lock)
        {
            _ = _names.Remove(name);
            _ = _durableNames.Remove(name);
        }
    }

    /// <summary>A copy of the disk. All its data is durable, including what is unsynced here.</summary>
    public SimulatedDisk Copy()
    {
        lock (_lock)
        {
            var copy = new SimulatedDisk();
            foreach (var (name, file) in _names)
            {
                copy.SetContent(name, file.Content);
            }

            return copy;
        }
    }

    /// <inheritdoc/>
    public IReadOnlyList<string> List() => ListIn("");

    /// <inheritdoc/>
    public IDiskFile Open(string name)
    {
        lock (_lock)
        {
            ThrowIfOff();
            if (IsDenied)
            {
                throw Denied();
            }

            if (!_names.TryGetValue(name, out var file))
            {
                file = new SimulatedFile();
                Change(DiskOperation.Create, name, names => names[name] = file);
            }

            return new Handle(this, name, file, _boots);
        }
    }

    /// <inheritdoc/>
    public void Rename(string from, string to)
    {
        lock (_lock)
        {
            ThrowIfOff();
            var file = _names.TryGetValue(from, out var found) ? found : throw new IOException($"Could not find file '{from}'.");
            Change(DiskOperation.Rename, from, names =>
            {
                _ = names.Remove(from);
                names[to] = file;
            });
        }
    }

    /// <inheritdoc/>
    public void Delete(string name)
    {
        lock (_lock)
        {
            ThrowIfOff();
            Change(DiskOperation.Delete, name, names => names.Remove(name));
        }
    }

    /// <inheritdoc/>
    public void SyncDirectory() => SyncDirectory("");

    /// <summary>A folder of this disk, as a disk of its own. Folders always exist.</summary>
    public IDisk Folder(string name) => new SimulatedFolder(this, name);

    /// <summary>The names of the files in a folder; "" is the root.</summary>
    internal IReadOnlyList<string> ListIn(string folder)
    {
        lock (_lock)
        {
            ThrowIfOff();
            var prefix = folder.Length == 0 ? 0 : folder.Length + 1;
            return [.. _names.Keys.Where(n => FolderOf(n) == folder).Select(n => n[prefix..])];
        }
    }

    /// <summary>Makes the names in this folder durable, but not those in others.</summary>
    internal void SyncDirectory(string folder)
    {
        lock (_lock)
        {
            ThrowIfOff();
            Operate(DiskOperation.SyncDirectory, folder, () =>
            {
                foreach (var (_, change) in _unsyncedNames.Where(n => n.Folder == folder))
                {
                    change(_durableNames);
                }

                _ = _unsyncedNames.RemoveAll(n => n.Folder == folder);
            });
        }
    }

    private static string FolderOf(string name) => name.LastIndexOf('/') is > 0 and var slash ? name[..slash] : "";

    // As FileDisk reports it.
    private static IOException Denied() => new("Access to the path is denied.", new UnauthorizedAccessException());

    private void Restart()
    {
        _powerOff = false;
        _operationsLeft = long.MaxValue;
        _failures.Clear();
        _boots++;
    }

    private void Change(
        DiskOperation operation, string name, Action<SortedDictionary<string, SimulatedFile>> change) => Operate(operation, name, () =>
    {
        change(_names);
        _unsyncedNames.Add((FolderOf(name), change));
    });

    // The operation during which the power fails is executed, but reported as failed. The crash decides what remains of it.
    private void Operate(DiskOperation operation, string name, Action action)
    {
        Observer?.Invoke(operation, name);
        Operations++;
        if (_failures.TryGetValue(operation, out var left) && left > 0)
        {
            _failures[operation] = left - 1;
            throw new IOException($"Simulated failure of {operation} '{name}': Input/output error.");
        }

        if (_operationsLeft-- > 0)
        {
            action();
            return;
        }

        _powerOff = true;
        if (operation is not (DiskOperation.Sync or DiskOperation.SyncDirectory))
        {
            action();
        }

        throw new PowerOffException();
    }

    private void ThrowIfOff()
    {
        if (_powerOff)
        {
            throw new PowerOffException();
        }
    }

    private sealed class Handle(SimulatedDisk disk, string name, SimulatedFile file, int boot) : IDiskFile
    {
        private bool _disposed;

        public long Length
        {
            get
            {
                lock (disk._lock)
                {
                    return file.Length;
                }
            }
        }

        public int Read(long offset, Span<byte> into)
        {
            lock (disk._lock)
            {
                ThrowIfDead();
                return file.Read(offset, into);
            }
        }

        public void Write(long offset, ReadOnlySpan<byte> bytes)
        {
            lock (disk._lock)
            {
                ThrowIfDead();
                var grows = Math.Max(0, offset + bytes.Length - file.Length);
                if (grows > 0 && offset + bytes.Length > disk.MaxFileBytes)
                {
                    throw new IOException($"Disk quota exceeded : '{name}'", hresult: 122);
                }

                var freeSpace = disk.CapacityBytes - disk.UsedBytes;
                if (grows > freeSpace)
                {
                    // A full disk stores what fits: the write is torn, not refused.
                    var fits = (int)Math.Max(0, bytes.Length - (grows - Math.Max(0, freeSpace)));
                    file.Write(offset, bytes[..fits]);
                    throw new IOException($"No space left on device : '{name}'", hresult: 28);
                }

                var copy = bytes.ToArray();
                disk.Operate(DiskOperation.Write, name, () => file.Write(offset, copy));
            }
        }

        public void Sync()
        {
            lock (disk._lock)
            {
                ThrowIfDead();
                try
                {
                    disk.Operate(DiskOperation.Sync, name, file.Sync);
                }
                catch (IOException e) when (e is not PowerOffException)
                {
                    file.FailSync();
                    throw;
                }
            }
        }

        public void Dispose() => _disposed = true;

        private void ThrowIfDead()
        {
            ObjectDisposedException.ThrowIf(_disposed, this);
            disk.ThrowIfOff();
            if (boot != disk._boots)
            {
                throw new IOException($"'{name}' was opened before the crash.");
            }
        }
    }
}
