using Flotilla.Client;
using Flotilla.Contracts.Http;

namespace Flotilla.Cli.Status;

/// <summary>The cluster's record of its last backup.</summary>
internal static class LastBackup
{
    /// <summary>Reports a backup that is safely stored. A failure is only a warning, because the backup is still valid.</summary>
    /// <param name="shell">Receives the warning.</param>
    /// <param name="client">The cluster.</param>
    /// <param name="backup">The backup's ID and folder.</param>
    /// <param name="bytes">The length of the backup's file.</param>
    /// <param name="series">
    /// The new series that this backup has begun; null if it has begun none. A series is the ID that marks a cluster's backups in a folder.
    /// </param>
    /// <param name="replaces">The series that the cluster had recorded before; null for none.</param>
    public static async Task ReportAsync(
        Shell shell, FlotillaClient client, BegunBackupDocument backup, long bytes, string? series, string? replaces)
    {
        var result = await client.CompleteBackupAsync(backup, bytes, series, replaces, shell.Stop);
        if (result.Outcome != CallOutcome.Ok)
        {
            var reason = $"{result.Error?.Message.TrimEnd('.')}. flotilla status lists the cluster's problems";
            shell.Tell($"flotilla: warning: the backup is complete, but status and alerts may not show it: {reason}");
            if (series is not null)
            {
                shell.Tell("flotilla: warning: until a backup is recorded, each one is full, and --keep deletes none");
            }
        }
    }
}
