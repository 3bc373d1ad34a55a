namespace Flotilla.Cli.Backup.Stores;

/// <summary>Writes to standard output. Output can't be taken back, so an unfinished backup is simply truncated.</summary>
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
            throw Incomplete(problem);
        }
    }

    /// <inheritdoc/>
    public Task CompleteAsync(CancellationToken stop)
    {
        try
        {
            Shell.SyncIfFile(pipe);
        }
        catch (IOException problem)
        {
            throw Incomplete(problem);
        }

        return Task.CompletedTask;
    }

    /// <inheritdoc/>
    public ValueTask DisposeAsync() => default;

    private static StoreException Incomplete(IOException cause) => new($"the backup on standard output is incomplete: {cause.Message}");
}
