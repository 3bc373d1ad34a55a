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
    /// Repeats the request for new versions until all shards have them. Returns a failure if they do not get them in time, or if this user
    /// may not ask for them. A cluster whose upgrade is not finished can't give them, and the restore then continues with a warning.
    /// </summary>
    /// <param name="cluster">The cluster.</param>
    /// <param name="above">The mode epoch (the B in a version A.B.C.D) that new versions must exceed.</param>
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
            if (result.Document is { Done: true } done)
            {
                done.Warnings?.ToList().ForEach(warn);
                return null;
            }

            if (result.Error?.Code is "needs_upgrade" or "unknown_route")
            {
                warn("versions from the lost cluster may be reused: the cluster's upgrade is not finished. "
                    + "Finish it (flotilla upgrade finish) before you restore, "
                    + "or restart programs that hold versions, ETags or watch cursors.");
                return null;
            }

            var isInProgress = result.Document is not null;
            var isUnavailable = !isInProgress && (result.Outcome is CallOutcome.Unavailable or CallOutcome.Unknown);
            var mayPass = (isInProgress || isUnavailable) && !RetryBudget.RejectsClient(result.Outcome, result.Error);
            if (mayPass && time.GetElapsedTime(started) < timeout)
            {
                await Task.Delay(RetryPause, time, stop);
                continue;
            }

            return isInProgress
                ? new RestoreOutcome.RenewalFailed(CallOutcome.Unavailable, ErrorOfUnfinished(result.Document!))
                : new RestoreOutcome.RenewalFailed(result.Outcome, Explained(result.Error));
        }
    }

    private static CallError ErrorOfUnfinished(ChangeDocument change)
    {
        var shard = change.Shards.FirstOrDefault(static shard => !shard.Done);
        return new CallError("timeout", $"shard {shard?.Shard} has no new record versions yet: {shard?.Detail}", Status: 0);
    }

    private static CallError? Explained(CallError? error) => error is { Code: "forbidden" }
        ? error with
        {
            Message = "the backup is from another cluster, so all record versions must be renewed first. "
                + "Run the restore as a user who may write all keys",
        }
        : error;
}
