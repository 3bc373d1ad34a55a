using Flotilla.Machines.Disk;

namespace Flotilla.Backup.Stores;

/// <summary>Writes to standard output. Output can't be taken back, so an unfinished backup is simply truncated.</summary>
internal sealed class PipeUpload(Stream pipe) : IUpload
{
    /// <summary>Makes what was written to standard output durable, if that is a file. Pipes and terminals have no sync.</summary>
    /// <exception cref="IOException">The disk may lack any part of the output.</exception>
    public static void SyncIfFile(Stream output)
    {
        if (output is FileStream { CanSeek: true } file)
        {
            _ = FileSync.Finish(file, "standard output");
        }
    }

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
            SyncIfFile(pipe);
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
