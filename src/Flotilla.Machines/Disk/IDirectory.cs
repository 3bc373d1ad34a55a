namespace Flotilla.Machines.Disk;

/// <summary>A directory with folders and locks, such as a node's data directory. Every failure is an <see cref="IOException"/>.</summary>
public interface IDirectory : IDisk
{
    /// <summary>The total size of all files in the directory and its subfolders; 0 if the directory no longer exists.</summary>
    long UsedBytes { get; }

    /// <summary>The size of the file system that contains the directory.</summary>
    long TotalBytes { get; }

    /// <summary>Opens a folder, or creates it. A new one is durable after <see cref="IDisk.SyncDirectory"/>.</summary>
    IDirectory Folder(string name);

    /// <summary>Opens the sorted key-value store whose files are in this directory, or creates an empty one.</summary>
    /// <exception cref="DamagedRecordsException">A file is damaged or missing.</exception>
    IRecordDisk OpenRecords();

    /// <summary>Moves a folder into another one. Does nothing if it is missing here, or already there.</summary>
    void MoveFolder(string name, string into);

    /// <summary>Locks a file for this process, until the result is disposed or the process exits. Null if it is locked already.</summary>
    IDisposable? TryLock(string name);

    /// <summary>Whether the name still refers to a locked file. False if that file was deleted, even if another one has its name.</summary>
    bool IsLocked(string name);
}

/// <summary>A file to which lines are appended, and which others may move, delete or empty. One thread at a time.</summary>
public interface ILogFile : IDisposable
{
    /// <summary>Appends all of the bytes or none.</summary>
    /// <exception cref="IOException">The file can't be written. The next call opens it again.</exception>
    void Append(ReadOnlySpan<byte> line);
}
