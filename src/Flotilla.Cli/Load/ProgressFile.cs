using Flotilla.Client;

namespace Flotilla.Cli.Load;

/// <summary>Stores how far a load has come, and in which cluster. One caller at a time.</summary>
/// <param name="path">The path; null to store nothing.</param>
/// <param name="client">The client of the cluster.</param>
internal sealed class ProgressFile(string? path, FlotillaClient client)
{
    private string? _cluster;

    /// <summary>
    /// Returns the position where an earlier load into this cluster stopped, or the beginning. Returns an error if the cluster did not
    /// answer.
    /// </summary>
    /// <exception cref="IOException">The file is about another cluster, or is not a progress file.</exception>
    public async Task<(Checkpoint Begin, CallOutcome Outcome, CallError? Error)> ReadAsync(CancellationToken cancel)
    {
        var begin = (path is null ? null : Checkpoint.Read(path)) ?? new Checkpoint(0, 0);
        if (begin.Cluster is null)
        {
            return (begin, CallOutcome.Ok, null);
        }

        var status = await client.StatusAsync(cancel);
        if (status.Document is { } found && found.ClusterId != begin.Cluster)
        {
            throw new IOException(
                $"{path} belongs to a load into another cluster ({begin.Cluster}), and this is {found.ClusterId}. "
                + $"Remove {path} to start over.");
        }

        _cluster = begin.Cluster;
        return (begin, status.Outcome, status.Error);
    }

    /// <summary>Stores a position.</summary>
    public async Task SaveAsync(LoadPosition done)
    {
        if (path is null || done.Line == 0)
        {
            return;
        }

        _cluster ??= (await client.StatusAsync(CancellationToken.None)).Document?.ClusterId;
        new Checkpoint(done.Line, done.Records, done.Digest, _cluster).Write(path);
    }

    /// <summary>Deletes the file, because everything is loaded.</summary>
    public void Delete()
    {
        if (path is not null)
        {
            File.Delete(path);
        }
    }
}
