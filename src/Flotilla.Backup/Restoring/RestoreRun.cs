using System.Diagnostics;
using Flotilla.Backup.Format;
using Flotilla.Backup.Stores;
using Flotilla.Backup.Transport;
using Flotilla.Machines;
using Flotilla.Node.Access;
using Flotilla.Shards.State;
using Flotilla.Wire.Backups;

namespace Flotilla.Backup.Restoring;

/// <summary>
/// One restore of a backup into a cluster, from beginning to end. It runs the <see cref="RestoreChecks"/>, renews the cluster's versions
/// (<see cref="NewVersions"/>), writes the records (<see cref="Restorer"/>), and finally restores the users and quotas.
/// </summary>
/// <param name="options">What to restore.</param>
/// <param name="reporter">Receives the progress and the messages.</param>
/// <param name="time">The clock, whose time of day must be that of the cluster (<see cref="RestoreOptions.StartClock"/>).</param>
/// <param name="stop">Cancels the restore.</param>
internal sealed class RestoreRun(RestoreOptions options, IReporter reporter, TimeProvider time, CancellationToken stop)
{
    /// <summary>Restores a backup.</summary>
    /// <param name="backup">The open backup.</param>
    /// <param name="store">The folder that contains the backup; null if the backup came from a pipe.</param>
    /// <param name="connect">Creates the transport to the cluster. This method calls it at most once, and disposes the transport.</param>
    /// <exception cref="BackupDamagedException">The backup is damaged or incomplete. Nothing was written.</exception>
    public async Task<RestoreOutcome> RunAsync(StoredBackup backup, IStore? store, Func<IClusterTransport> connect)
    {
        IClusterTransport? cluster = null;
        try
        {
            var checks = new RestoreChecks(options, reporter, time, stop);
            return await checks.RunAsync(backup, () => cluster = connect()) switch
            {
                CheckResult.Passed passed => await WriteAsync(passed.Plan, store),
                CheckResult.Failed failed => new RestoreOutcome.Refused(failed.Reason),
                var other => throw new UnreachableException($"{other} is not a result of the checks."),
            };
        }
        finally
        {
            cluster?.Dispose();
        }
    }

    private async Task<RestoreOutcome> WriteAsync(RestorePlan plan, IStore? store)
    {
        RestoreOutcome outcome = new RestoreOutcome.Complete();
        if (options.Scope != RestoreScope.Users)
        {
            outcome = await RenewVersionsAsync(plan, store) ?? await WriteRecordsAsync(plan);
        }

        if (outcome is not (RestoreOutcome.Complete or RestoreOutcome.CompleteWithoutRefused))
        {
            return outcome;
        }

        if (plan.Users is { } users)
        {
            // The users come last, because restoring them may remove the permissions of the user who runs the restore.
            return await WriteKeyspaceEventsAsync(plan, users.KeyspaceEvents) ?? await WriteUsersAsync(plan.Cluster, users) ?? outcome;
        }

        // Nobody expects a partial restore to change the cluster's quotas, so only a full one mentions them.
        if (options.Selection.IsAll && UserChanges.QuotasIn(plan.Backup.Access).All.Count > 0)
        {
            reporter.Report(new Notice.QuotasNotRestored());
        }

        if (options.Selection.IsAll && UserChanges.KeyspaceEventsIn(plan.Backup.Access) is { } setting)
        {
            reporter.Warn($"the backup's setting notify-keyspace-events {setting} was not restored; --only-users restores it");
        }

        return outcome;
    }

    /// <summary>Keeps restored records from getting versions that clients still hold. Returns null if the restore may continue.</summary>
    private async Task<RestoreOutcome?> RenewVersionsAsync(RestorePlan plan, IStore? store)
    {
        var cluster = plan.Cluster;
        var backup = plan.Backup;

        // A partial restore into the cluster that made the backup needs no renewal, because that cluster never repeats its own versions.
        if (!options.Selection.IsAll && await NewVersions.IsOwnAsync(cluster, backup.File, store, stop))
        {
            return null;
        }

        // A renewal ends all watches, and a copy under another prefix must not do that to a cluster that is in use.
        if (options.Selection.NewPrefix is not null)
        {
            reporter.Report(new Notice.VersionsNotRenewed(Math.Min(backup.ModeEpoch, Renewal.MaxAbove)));
            return null;
        }

        // A user who may not renew versions can still restore the cluster's own backup.
        var failure = await NewVersions.BeginAsync(cluster, backup.ModeEpoch, options.GiveUpAfter, ReportProblem, stop);
        return failure?.Error?.Code == "forbidden" && await NewVersions.IsOwnAsync(cluster, backup.File, store, stop) ? null : failure;
    }

    private async Task<RestoreOutcome> WriteRecordsAsync(RestorePlan plan)
    {
        var backup = plan.Backup;
        var restorer = new Restorer(plan, options, ReportProblem, reporter.Report);
        var started = time.GetTimestamp();
        var total = Math.Max(1, backup.Summary.Records);
        var restoring = Machine.Current.Pool.Run(() => restorer.RunAsync(stop));
        await reporter.FollowAsync(restoring, () => new Progress(ProgressStage.Restoring, restorer.Restored, total, restorer.Expired));
        try
        {
            await restoring;
        }
        catch (Exception change) when (change is BackupDamagedException or FileNotFoundException or EndOfStreamException)
        {
            return new RestoreOutcome.BackupChanged(backup.Summary.File, change.Message, restorer.Restored);
        }

        var totals = restorer.Totals(time.GetElapsedTime(started));
        reporter.Report(new Notice.RecordsWritten(totals));
        return totals switch
        {
            { Failure: { } failure } => new RestoreOutcome.WriteFailed(failure),
            { IsFinished: false } => new RestoreOutcome.Interrupted(),
            { HasSkipped: true } => new RestoreOutcome.CompleteWithoutRefused(),
            _ => new RestoreOutcome.Complete(),
        };
    }

    /// <summary>Restores Redis's setting <c>notify-keyspace-events</c>, if any. Returns null if the restore may continue.</summary>
    private async Task<RestoreOutcome?> WriteKeyspaceEventsAsync(RestorePlan plan, string? setting)
    {
        if (setting is null)
        {
            return null;
        }

        var result = await plan.Cluster.SetKeyspaceEventsAsync(setting, stop);
        return result.Document is null ? new RestoreOutcome.UsersFailed(result.Outcome, result.Error) : null;
    }

    /// <summary>Restores the users and quotas. Returns null if that has succeeded.</summary>
    private async Task<RestoreOutcome?> WriteUsersAsync(IClusterTransport cluster, BackedUpUsers users)
    {
        if (await users.RestoreAsync(cluster, stop) is { } failure)
        {
            return new RestoreOutcome.UsersFailed(failure.Outcome, failure.Error);
        }

        reporter.Report(new Notice.UsersRestored(users.Count, users.Quotas.Count));
        return null;
    }

    private void ReportProblem(string text) => reporter.Report(new Notice.RestoreProblem(text));
}
