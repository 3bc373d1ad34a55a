namespace Flotilla.Backup.Stores;

/// <summary>A folder for backups, on a disk or in an object store. A file in it is either complete or absent. Not thread-safe.</summary>
internal interface IStore : IDisposable
{
    /// <summary>The path or URL of a file in this folder, as the user would write it.</summary>
    string PathOf(string name);

    /// <summary>The files, in any order. A missing folder has none.</summary>
    Task<IReadOnlyList<(string Name, long Bytes)>> ListAsync(CancellationToken stop);

    /// <summary>Opens a file.</summary>
    /// <exception cref="FileNotFoundException">The file is missing.</exception>
    Task<IStoredFile> OpenAsync(string name, CancellationToken stop);

    /// <summary>Begins writing a file. An existing file of this name stays until the new one is complete.</summary>
    /// <param name="name">The file.</param>
    /// <param name="expectedBytes">An estimate of its length.</param>
    /// <param name="stop">Cancels the request.</param>
    Task<IUpload> CreateAsync(string name, long expectedBytes, CancellationToken stop);

    /// <summary>Begins a file that replaces an older one only if <paramref name="check"/> reads it without an exception.</summary>
    Task<IUpload> CreateCheckedAsync(string name, long expectedBytes, Func<IStoredFile, Task> check, CancellationToken stop);

    /// <summary>Deletes a file, if it is there.</summary>
    Task DeleteAsync(string name, CancellationToken stop);

    /// <summary>Deletes the unfinished files that killed processes left behind, if their names match the predicate.</summary>
    Task DeleteUnfinishedAsync(Func<string, bool> isUnneeded, CancellationToken stop);
}

/// <summary>A complete file in a store, open for reading.</summary>
internal interface IStoredFile : IDisposable
{
    /// <summary>The file's length.</summary>
    long Bytes { get; }

    /// <summary>The maximum number of concurrent reads.</summary>
    int MaxReads => 1;

    /// <summary>Reads exactly as many bytes as <paramref name="into"/> holds, starting at an offset in the file.</summary>
    Task ReadAsync(long offset, Memory<byte> into, CancellationToken stop);
}

/// <summary>A file that is being written. Disposing it early leaves nothing that could be mistaken for a complete file.</summary>
internal interface IUpload : IAsyncDisposable
{
    /// <summary>Appends bytes.</summary>
    ValueTask WriteAsync(ReadOnlyMemory<byte> bytes, CancellationToken stop);

    /// <summary>Makes the file durable, and gives it its name.</summary>
    Task CompleteAsync(CancellationToken stop);
}

/// <summary>
/// An object store or a pipe has failed. This is not an <see cref="IOException"/>, because the command line treats a broken pipe as a
/// normal end and exits with 0, which would hide an incomplete backup.
/// </summary>
internal sealed class StoreException(string message, FailureKind kind = FailureKind.Permanent) : Exception(message)
{
    /// <summary>Whether a later attempt may succeed.</summary>
    public FailureKind Kind { get; } = kind;
}
