using System.Globalization;
using Flotilla.Backup.Folders;
using Flotilla.Backup.Format;
using Flotilla.Backup.Stores;
using Flotilla.Backup.Transport;
using Flotilla.Client;
using Flotilla.Contracts;
using Flotilla.Contracts.Http;
using Flotilla.Shards.State;

namespace Flotilla.Backup.Restoring;

/// <summary>
/// Makes a cluster issue higher record versions from now on, before a restore writes to it. Clients use versions for compare-and-swap, and
/// may still hold versions and watch cursors from the lost cluster. These must not match any record that is written from now on.
/// </summary>
internal static class NewVersions
{
    /// <summary>How long the server waits for the shards before it responds with their progress.</summary>
    private static readonly TimeSpan ServerWait = TimeSpan.FromSeconds(5);
    private static readonly TimeSpan AttemptTimeout = TimeSpan.FromSeconds(10);
    private static readonly TimeSpan RetryPause = TimeSpan.FromMilliseconds(200);

    /// <summary>
    /// Whether the backup was made from this very cluster. If so, the cluster's log continues the one that was backed up, and no version
    /// can repeat.
    /// </summary>
    /// <param name="client">The cluster.</param>
    /// <param name="backup">The backup.</param>
    /// <param name="store">The backup's store; null for a pipe.</param>
    /// <param name="stop">Cancels the requests.</param>
    public static async Task<bool> IsOwnAsync(IClusterTransport client, StoredBackup backup, IStore? store, CancellationToken stop)
    {
        var clusterId = backup.Head.ClusterId.ToString("x16", CultureInfo.InvariantCulture);
        if ((await client.StatusAsync(stop)).Document is not { LastBackup: { } last } cluster || cluster.ClusterId != clusterId)
        {
            return false;
        }

        // The cluster ID is no proof, because a new cluster with the same flags has the same ID. So the cluster must also remember this
        // backup. A pipe or a standalone file has no backup ID in its name, and is recognized by the second in which it began.
        if (store is null || BackupName.Parse(backup.Name) is not { } name)
        {
            var begunSecond = backup.Head.BegunAtMs / 1000;
            return (last.Begun?.Backups ?? []).Any(remembered => BackupName.BegunMsOf(remembered.Id) / 1000 == begunSecond);
        }

        var folder = await BackupFolder.ListAsync(store, stop);
        return new OwnBackups(last, folder.Names).Has(name);
    }

    /// <summary>
    /// Repeats the request for new versions until all shards have them. If the cluster can't renew its versions, the restore continues with
    /// a warning, and the result is null as after a success. Returns a failure only if the cluster refuses this client, or is unavailable.
    /// </summary>
    /// <param name="cluster">The cluster.</param>
    /// <param name="above">The highest mode epoch (the B in a version A.B.C.D) in the backup. New versions get a higher one.</param>
    /// <param name="timeout">How long to repeat the request.</param>
    /// <param name="warn">Called if versions may be reused.</param>
    /// <param name="stop">Cancels the request.</param>
    public static async Task<RestoreOutcome.RenewalFailed?> BeginAsync(
        IClusterTransport cluster, uint above, TimeSpan timeout, Action<string> warn, CancellationToken stop)
    {
        using var client = cluster.WithTimeout(AttemptTimeout);
        var time = cluster.Options.TimeProvider;
        var started = time.GetTimestamp();
        while (true)
        {
            var result = await client.RenewVersionsAsync(Math.Min(above, Renewal.MaxAbove), ServerWait, stop);
            if (result.Document is { Done: true })
            {
                return null;
            }

            if (RetryBudget.RejectsClient(result.Outcome, result.Error))
            {
                return new RestoreOutcome.RenewalFailed(result.Outcome, result.Error);
            }

            var isInProgress = result.Document is not null;
            var isUnavailable = !isInProgress && (result.Outcome is CallOutcome.Unavailable or CallOutcome.Unknown);
            if ((isInProgress || isUnavailable) && time.GetElapsedTime(started) < timeout)
            {
                await Task.Delay(RetryPause, time, stop);
                continue;
            }

            if (isUnavailable)
            {
                return new RestoreOutcome.RenewalFailed(result.Outcome, result.Error);
            }

            warn(WarningOf(result.Error, result.Document?.Shards.FirstOrDefault(static shard => !shard.Done)));
            return null;
        }
    }

    private static string WarningOf(CallError? error, ShardChangeDocument? shard)
    {
        var (why, remedy) = error?.Code switch
        {
            "needs_upgrade" or "unknown_route" =>
                ("the cluster's upgrade is not finished", "Finish it (flotilla upgrade finish) before you restore, or restart"),
            "forbidden" => ("only a user who may write all keys can renew versions", "Restore as such a user, or restart"),
            _ => (error?.Message ?? $"shard {shard?.Shard}: {shard?.Detail}", "Restart"),
        };
        return $"versions from the lost cluster may be reused: {why}. {remedy} programs that hold versions, ETags or watch cursors.";
    }
}
