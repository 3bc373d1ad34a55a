namespace Flotilla.Backup.Stores;

/// <summary>A folder on this machine.</summary>
/// <param name="folder">The folder's path with a trailing slash; empty for the current directory.</param>
internal sealed class FolderStore(string folder) : IStore
{
    /// <inheritdoc cref="FileUpload.Warn"/>
    public Action<string> Warn { get; init; } = static _ => { };

    private IEnumerable<FileInfo> Files => Directory.Exists(folder) ? new DirectoryInfo(folder).GetFiles() : [];

    /// <inheritdoc/>
    public string PathOf(string name) => folder + name;

    /// <inheritdoc/>
    public Task<IReadOnlyList<(string Name, long Bytes)>> ListAsync(CancellationToken stop) =>
        Task.FromResult<IReadOnlyList<(string, long)>>([.. Files.Where(static f => f.Exists).Select(static f => (f.Name, f.Length))]);

    /// <inheritdoc/>
    public Task<IStoredFile> OpenAsync(string name, CancellationToken stop)
    {
        var path = PathOf(name);
        try
        {
            return LocalFile.OfAsync(new FileStream(path, FileMode.Open, FileAccess.Read, FileShare.ReadWrite | FileShare.Delete), stop);
        }
        catch (Exception problem) when (problem is FileNotFoundException or DirectoryNotFoundException)
        {
            throw new FileNotFoundException($"there is no file {path}", problem);
        }
        catch (UnauthorizedAccessException problem)
        {
            var why = Directory.Exists(path) ? $"it is a directory; {path}/ means its newest backup" : "you have no permission";
            throw new IOException($"{path} can't be read: {why}", problem);
        }
    }

    /// <inheritdoc/>
    public Task<IUpload> CreateAsync(string name, long expectedBytes, CancellationToken stop) =>
        Task.FromResult<IUpload>(new FileUpload(PathOf(name)) { Warn = Warn });

    /// <inheritdoc/>
    public Task<IUpload> CreateCheckedAsync(string name, long expectedBytes, Func<IStoredFile, Task> check, CancellationToken stop) =>
        Task.FromResult<IUpload>(new FileUpload(PathOf(name)) { Check = check, Warn = Warn });

    /// <inheritdoc/>
    public Task DeleteAsync(string name, CancellationToken stop)
    {
        File.Delete(PathOf(name));
        return Task.CompletedTask;
    }

    /// <inheritdoc/>
    public Task DeleteUnfinishedAsync(Func<string, bool> isUnneeded, CancellationToken stop)
    {
        // The predicate gets the name that the file would have had when it was complete.
        var unfinished = Files.Where(static file => file.Extension == FileUpload.Partial);
        foreach (var file in unfinished.Where(file => isUnneeded(file.Name[..^file.Extension.Length])))
        {
            file.Delete();
        }

        return Task.CompletedTask;
    }

    /// <inheritdoc/>
    public void Dispose()
    {
    }
}
