namespace Flotilla.Backup.Stores;

/// <summary>A file on this machine. Disposing it closes the stream, unless <paramref name="leavesOpen"/> is true.</summary>
internal sealed class LocalFile(Stream file, bool leavesOpen = false) : IStoredFile
{
    /// <inheritdoc/>
    public long Bytes { get; } = file.Length;

    /// <summary>Wraps a seekable stream. Any other stream is first copied to a temporary file, because a restore reads it twice.</summary>
    public static async Task<IStoredFile> OfAsync(Stream from, CancellationToken stop)
    {
        if (from.CanSeek)
        {
            return new LocalFile(from);
        }

        await using (from)
        {
            var copy = TemporaryFile.Create();
            try
            {
                await from.CopyToAsync(copy, stop).WaitAsync(stop); // A read of a pipe can't be cancelled.
                return new LocalFile(copy);
            }
            catch (IOException problem)
            {
                throw new IOException($"a piped backup needs free space in {Path.GetTempPath()} (TMPDIR): {problem.Message}", problem);
            }
        }
    }

    /// <inheritdoc/>
    public async Task ReadAsync(long offset, Memory<byte> into, CancellationToken stop)
    {
        file.Position = offset;
        await file.ReadExactlyAsync(into, stop);
    }

    /// <inheritdoc/>
    public void Dispose()
    {
        if (!leavesOpen)
        {
            file.Dispose();
        }
    }
}
