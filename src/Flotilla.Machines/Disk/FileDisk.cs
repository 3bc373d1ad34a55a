using System.IO.Enumeration;
using Flotilla.Machines.Real;
using Flotilla.Machines.RocksDb;
using Microsoft.Win32.SafeHandles;

namespace Flotilla.Machines.Disk;

/// <summary>
/// A directory of the real file system, which must be able to sync files (<see cref="FileSync"/>). On Linux it must also be able to sync
/// the directory. Other systems may skip that sync, so a power loss may undo a creation or a rename there.
/// Thread-safe; each file allows several readers and one writer.
/// </summary>
public sealed class FileDisk : IDirectory
{
    private static readonly EnumerationOptions AllFilesRecursively =
        new() { RecurseSubdirectories = true, AttributesToSkip = FileAttributes.None };

    private readonly string _root;

    /// <summary>Opens the directory at <paramref name="path"/>, or creates it. Throws <see cref="IOException"/>.</summary>
    public FileDisk(string path)
    {
        _root = Path.GetFullPath(path);
        _ = Guarded(_root, static root => System.IO.Directory.CreateDirectory(root));
    }

    /// <inheritdoc/>
    public long FreeBytes => OperatingSystem.IsWindows()
        ? WindowsFiles.SpaceOf(_root).Free
        : Guarded(_root, static root => new DriveInfo(root).AvailableFreeSpace);

    /// <inheritdoc/>
    public long TotalBytes => OperatingSystem.IsWindows()
        ? WindowsFiles.SpaceOf(_root).Total
        : Guarded(_root, static root => new DriveInfo(root).TotalSize);

    /// <inheritdoc/>
    public long UsedBytes => Directory.Exists(_root)
        ? new FileSystemEnumerable<long>(_root, static (ref entry) => entry.IsDirectory ? 0 : entry.Length, AllFilesRecursively).Sum()
        : 0;

    /// <inheritdoc/>
    public IDirectory Folder(string name) => new FileDisk(PathOf(name));

    /// <inheritdoc/>
    public IRecordDisk OpenRecords() => new RocksDisk(PathOf(""), HeapLimit.Plan.RocksDb);

    /// <inheritdoc/>
    public void MoveFolder(string name, string into) => Guarded((From: PathOf(name), To: Path.Combine(_root, into, name)), static paths =>
    {
        if (Directory.Exists(paths.From) && !Directory.Exists(paths.To))
        {
            Directory.Move(paths.From, paths.To);
        }

        return true;
    });

    /// <inheritdoc/>
    public IDisposable? TryLock(string name) => Guarded(PathOf(name), static path => LockedFile.TryOpen(path, bufferBytes: 0));

    /// <inheritdoc/>
    public bool IsLocked(string name) => Guarded(PathOf(name), LockedFile.IsInPlace);

    /// <inheritdoc/>
    public IReadOnlyList<string> List()
    {
        var names = Guarded(_root, static root => System.IO.Directory.GetFiles(root).Select(path => Path.GetFileName(path)).ToArray());
        Array.Sort(names, StringComparer.Ordinal);
        return names;
    }

    /// <inheritdoc/>
    public IDiskFile Open(string name) => new FileDiskFile(PathOf(name));

    /// <inheritdoc/>
    public void Rename(string from, string to) => Guarded((From: PathOf(from), To: PathOf(to)), static paths =>
    {
        if (OperatingSystem.IsWindows())
        {
            WindowsFiles.Rename(paths.From, paths.To);
        }
        else
        {
            File.Move(paths.From, paths.To, overwrite: true);
        }

        return true;
    });

    /// <inheritdoc/>
    public void Delete(string name) => Guarded(PathOf(name), static path =>
    {
        File.Delete(path);
        return true;
    });

    /// <inheritdoc/>
    public void SyncDirectory()
    {
        if (!FileSync.TrySyncDirectory(_root) && OperatingSystem.IsLinux())
        {
            throw new IOException($"{_root} can't be synced: this process may not read it, or its file system does not support syncs.");
        }
    }

    /// <inheritdoc/>
    public string PathOf(string name) => Path.Combine(_root, name);

    // Runs a file operation, and turns .NET's exception for missing permissions into the IOException that callers expect. An operation
    // without a result returns a dummy "true".
    internal static TResult Guarded<TArgument, TResult>(TArgument argument, Func<TArgument, TResult> action)
    {
        try
        {
            return action(argument);
        }
        catch (UnauthorizedAccessException e)
        {
            throw new IOException(e.Message, e);
        }
    }
}

/// <summary>One file of a <see cref="FileDisk"/>. It caches its length, because only this handle changes it.</summary>
internal sealed class FileDiskFile : IDiskFile
{
    private readonly SafeFileHandle _handle;
    private readonly string _path;
    private long _length;

    internal FileDiskFile(string path)
    {
        _path = path;
        _handle = FileDisk.Guarded(
            path,
            static p => File.OpenHandle(p, FileMode.OpenOrCreate, FileAccess.ReadWrite, FileShare.ReadWrite | FileShare.Delete));
        _length = RandomAccess.GetLength(_handle);
    }

    public long Length => Volatile.Read(ref _length);

    public int Read(long offset, Span<byte> into)
    {
        var totalRead = 0;
        while (totalRead < into.Length)
        {
            var count = RandomAccess.Read(_handle, into[totalRead..], offset + totalRead);
            if (count == 0)
            {
                break;
            }

            totalRead += count;
        }

        return totalRead;
    }

    public void Write(long offset, ReadOnlySpan<byte> bytes)
    {
        try
        {
            RandomAccess.Write(_handle, bytes, offset);
        }
        catch (ArgumentOutOfRangeException e)
        {
            // .NET uses this exception for the system's error "file too large" (EFBIG).
            throw new IOException(
                $"{_path} may not grow to {offset + bytes.Length} bytes: "
                + "this process or its file system has a limit on the size of files (ulimit -f).",
                NoSpace.FileTooLarge)
            { Data = { ["cause"] = e.Message } };
        }

        if (offset + bytes.Length > _length)
        {
            Volatile.Write(ref _length, offset + bytes.Length);
        }
    }

    public void Preallocate(long bytes)
    {
        if (OperatingSystem.IsLinux() && bytes > _length)
        {
            NativeMethods.Allocate(_handle, bytes, _path);
        }
    }

    public void Sync()
    {
        if (!FileSync.TrySync(_handle, _path))
        {
            throw new IOException($"{_path} can't be synced: its file system does not support syncs.");
        }
    }

    public void Dispose() => _handle.Dispose();
}
