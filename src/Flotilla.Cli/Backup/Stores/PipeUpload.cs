namespace Flotilla.Cli.Backup.Stores;

/// <summary>Writes to standard output. Nothing can be taken back there, so an unfinished backup only lacks its end.</summary>
internal sealed class PipeUpload(Stream pipe) : IUpload
{
    /// <inheritdoc/>
    public async ValueTask WriteAsync(ReadOnlyMemory<byte> bytes, CancellationToken stop)
    {
        try
        {
            await pipe.WriteAsync(bytes, stop).AsTask().WaitAsync(stop); // A write to a full pipe can't be cancelled.
        }
        catch (IOException problem)
        {
            throw new StoreException($"standard output has not taken the whole backup: {problem.Message}");
        }
    }

    /// <inheritdoc/>
    public Task CompleteAsync(CancellationToken stop)
    {
        if (pipe is FileStream { CanSeek: true } file)
        {
            RandomAccess.FlushToDisk(file.SafeFileHandle);
        }

        return Task.CompletedTask;
    }

    /// <inheritdoc/>
    public ValueTask DisposeAsync() => default;
}
