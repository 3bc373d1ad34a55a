using Flotilla.Machines.Disk;

namespace Flotilla.Backup.Stores;

/// <summary>Writes a file under a temporary name, and renames it when it is complete and durable.</summary>
internal sealed class FileUpload : IUpload
{
    /// <summary>The suffix that a file's name has until the file is complete.</summary>
    public const string Partial = ".partial";

    private readonly string _path;
    private readonly FileStream _file;
    private bool _isComplete;

    /// <summary>Begins a file. If the name is a symbolic link, it replaces the file behind the link.</summary>
    /// <exception cref="IOException">
    /// The file can't be written, the name belongs to something other than a file, or another backup to this name is running.
    /// </exception>
    public FileUpload(string path)
    {
        _path = Destination(path);
        _file = OpenPartial(_path + Partial);
        _file.SetLength(0);
    }

    /// <summary>Verifies the whole file before it gets its final name. Throws to prevent the rename.</summary>
    public Func<IStoredFile, Task> Check { get; init; } = static _ => Task.CompletedTask;

    /// <summary>Prints a warning if the file system can't make the file durable.</summary>
    public Action<string> Warn { get; init; } = static _ => { };

    /// <summary>Syncs a folder, so that a rename in it survives a power loss. Tests replace it.</summary>
    public Func<string, bool> SyncFolder { get; init; } = FileSync.TrySyncDirectory;

    /// <inheritdoc/>
    public ValueTask WriteAsync(ReadOnlyMemory<byte> bytes, CancellationToken stop) => _file.WriteAsync(bytes, stop);

    /// <inheritdoc/>
    public async Task CompleteAsync(CancellationToken stop)
    {
        var folder = Path.GetDirectoryName(_path)!;
        try
        {
            if (!FileSync.Finish(_file, _file.Name))
            {
                Warn($"the file system of {folder} does not support syncs, so a loss of power may damage the backup");
            }

            // Sync the folder once before the rename, so that a failing sync is noticed before an older backup is replaced.
            _ = SyncFolder(folder);
        }
        catch (IOException problem)
        {
            throw NotWritten(problem);
        }

        using var written = new LocalFile(_file, leavesOpen: true);
        await Check(written);
        Publish(folder);
    }

    /// <inheritdoc/>
    public ValueTask DisposeAsync()
    {
        if (!_isComplete)
        {
            // Delete the file while it is still locked: afterwards it could belong to another backup.
            File.Delete(_file.Name);
        }

        return _file.DisposeAsync();
    }

    private static StoreException NotWritten(IOException cause) =>
        new($"the backup could not be written to disk, so it is not recorded, and older backups are kept: {cause.Message}");

    /// <summary>Renames the file durably. If the folder's sync fails, the older backup gets its name back.</summary>
    private void Publish(string folder)
    {
        var olderPath = $"{_path}.older{Partial}";
        var hasOlder = File.Exists(_path);
        var canRestoreOlder = hasOlder && TryReplaceAndKeep(olderPath);
        if (!canRestoreOlder)
        {
            File.Move(_file.Name, _path, overwrite: true);
        }

        _isComplete = true;
        try
        {
            _ = SyncFolder(folder);
        }
        catch (IOException problem) when (hasOlder && !canRestoreOlder)
        {
            throw new StoreException($"{_path} is replaced, but a loss of power may undo that, so it is not recorded: {problem.Message}");
        }
        catch (IOException problem)
        {
            if (canRestoreOlder)
            {
                File.Move(olderPath, _path, overwrite: true);
            }
            else
            {
                File.Delete(_path);
            }

            throw NotWritten(problem);
        }

        if (canRestoreOlder)
        {
            File.Delete(olderPath);
        }
    }

    /// <summary>Replaces the older backup, but keeps it under a second name. False if the file system has no hard links.</summary>
    private bool TryReplaceAndKeep(string olderPath)
    {
        if (OperatingSystem.IsWindows())
        {
            return false; // Windows does not sync folders, so there is no failure to undo.
        }

        try
        {
            File.Replace(_file.Name, _path, olderPath);
            return true;
        }
        catch (Exception problem) when (problem is IOException or UnauthorizedAccessException)
        {
            return false;
        }
    }

    /// <summary>The name to replace at the end. A device or a pipe is refused, because the rename would delete it.</summary>
    private static string Destination(string path)
    {
        path = Path.GetFullPath(path);
        if (Directory.Exists(path))
        {
            throw new IOException($"{path} is a directory: name a file in it, or end it with / to keep many backups there");
        }

        if (SpecialFile.IsAt(path, followLinks: true))
        {
            throw new IOException($"{path} is not a regular file, and a backup would replace it: give the name of a file");
        }

        if (new FileInfo(path).LinkTarget is not null)
        {
            try
            {
                path = File.ResolveLinkTarget(path, returnFinalTarget: true)!.FullName;
            }
            catch (IOException problem)
            {
                throw new IOException($"the target of the symbolic link {path} does not exist: give the name of the file itself", problem);
            }
        }

        var folder = Path.GetDirectoryName(path);
        return Directory.Exists(folder)
            ? path
            : throw new IOException($"there is no folder {folder}: make it first, or name a file elsewhere");
    }

    private static FileStream OpenPartial(string partial)
    {
        if (SpecialFile.IsAt(partial, followLinks: false))
        {
            throw new IOException($"{partial} is needed as the name of the temporary file: remove what is there");
        }

        try
        {
            // An exclusive lock, where the file system has locks: two backups under one name would mix.
            // Windows must be told that the file will be renamed or deleted while it is open.
            var share = OperatingSystem.IsWindows() ? FileShare.Delete : FileShare.None;
            return new FileStream(partial, FileMode.OpenOrCreate, FileAccess.ReadWrite, share, bufferSize: 0);
        }
        catch (IOException problem) when (problem.HResult == LockedFile.HeldElsewhere)
        {
            throw new IOException($"{partial} is being written by another backup: wait until that ends, or name another file", problem);
        }
        catch (UnauthorizedAccessException problem)
        {
            throw new IOException(
                $"the temporary file {partial} can't be written: no permission for the folder or the file",
                problem);
        }
    }
}
