namespace Flotilla.Cli.Backup.Stores;

/// <summary>A folder for backups: on a disk, or in an object store. A file in it is whole or missing. For one caller at a time.</summary>
internal interface IStore : IDisposable
{
    /// <summary>How the user names a file of this folder.</summary>
    string PathOf(string name);

    /// <summary>The files, in any order. A missing folder has none.</summary>
    Task<IReadOnlyList<(string Name, long Bytes)>> ListAsync(CancellationToken stop);

    /// <summary>Opens a file.</summary>
    /// <exception cref="FileNotFoundException">It is missing.</exception>
    Task<IStoredFile> OpenAsync(string name, CancellationToken stop);

    /// <summary>Begins a file. An older one of this name stays until the new one is complete.</summary>
    /// <param name="name">The file.</param>
    /// <param name="expectedBytes">An estimate of its length.</param>
    /// <param name="stop">Cancels the request.</param>
    Task<IUpload> CreateAsync(string name, long expectedBytes, CancellationToken stop);

    /// <summary>Begins a file that replaces an older one only if <paramref name="check"/> reads it without an exception.</summary>
    Task<IUpload> CreateCheckedAsync(string name, long expectedBytes, Func<IStoredFile, Task> check, CancellationToken stop);

    /// <summary>Deletes a file, if it is there.</summary>
    Task DeleteAsync(string name, CancellationToken stop);

    /// <summary>Deletes what killed processes have left of the files with some names.</summary>
    Task DeleteUnfinishedAsync(Func<string, bool> which, CancellationToken stop);
}

/// <summary>A complete file.</summary>
internal interface IStoredFile : IDisposable
{
    /// <summary>Its length.</summary>
    long Bytes { get; }

    /// <summary>How many reads may be under way at a time.</summary>
    int MaxReads => 1;

    /// <summary>Fills all of <paramref name="into"/>.</summary>
    Task ReadAsync(long offset, Memory<byte> into, CancellationToken stop);
}

/// <summary>A file that is being written. If it is disposed before it is complete, nothing stays that looks whole.</summary>
internal interface IUpload : IAsyncDisposable
{
    /// <summary>Appends bytes.</summary>
    ValueTask WriteAsync(ReadOnlyMemory<byte> bytes, CancellationToken stop);

    /// <summary>Makes the file durable, and gives it its name.</summary>
    Task CompleteAsync(CancellationToken stop);
}

/// <summary>An object store or a pipe has failed. No <see cref="IOException"/>, since a broken pipe ends other commands with 0.</summary>
internal sealed class StoreException(string message, int exit = ExitCode.Failed) : Exception(message)
{
    /// <summary>The command's exit code.</summary>
    public int Exit { get; } = exit;
}
