using System.Diagnostics;
using System.Globalization;
using Flotilla.Backup;
using Flotilla.Backup.Restoring;
using Flotilla.Cli.Commands;
using Flotilla.Cli.Load;
using Flotilla.Cli.Output;
using Flotilla.Cli.Status;
using Flotilla.Contracts.Http;
using Flotilla.Server;

namespace Flotilla.Cli.Backups;

/// <summary>Prints the progress and the notices of <c>flotilla backup</c> and <c>flotilla restore</c> to standard error.</summary>
internal sealed class BackupOutput(Invocation invocation) : IReporter
{
    /// <inheritdoc/>
    public void Report(Notice notice)
    {
        var error = invocation.Shell.Err;
        switch (notice)
        {
            case Notice.Warning warning:
                invocation.Warn(warning.Text);
                break;
            case Notice.BackupStored stored:
                error.WriteLine($"stored as {stored.File}");
                break;
            case Notice.OlderBackupsDeleted deleted:
                error.WriteLine($"older backups deleted: {deleted.Count}");
                break;
            case Notice.RecordRefused refused:
                error.WriteLine($"flotilla restore: {Printable.Field(refused.Key)}: {refused.Reason}");
                break;
            case Notice.IdempotencyKeysRefused:
                error.WriteLine("flotilla restore: the backup's idempotency keys need permission to write all keys");
                break;
            case Notice.QuotaTooSmall small:
                WarnOfQuota(small.Quota);
                break;
            case Notice.VersionsNotRenewed versions:
                error.WriteLine(
                    "flotilla restore: this backup is of another cluster. If clients of that cluster will use this one, "
                        + $"first run flotilla renew-versions --above {versions.Above}. "
                        + "Otherwise versions that they hold may be issued again.");
                break;
            case Notice.RestoreProblem problem:
                error.WriteLine($"flotilla restore: {problem.Text}");
                break;
            case Notice.QueueRolledBack queue:
                PrintQueue(queue);
                break;
            case Notice.RecordsWritten written:
                PrintTotals(written.Totals);
                break;
            case Notice.UsersRestored restored:
                error.WriteLine($"restored {restored.Users} users{(restored.Quotas > 0 ? $" and {restored.Quotas} quotas" : "")}");
                break;
            case Notice.QuotasNotRestored:
                error.WriteLine("The quotas of the backup are not restored: use --only-users to restore them.");
                break;
            default:
                throw new UnreachableException($"There is no message for {notice}.");
        }
    }

    /// <inheritdoc/>
    public Task FollowAsync(Task step, Func<Progress> progress)
    {
        var first = progress();
        var label = first.Stage == ProgressStage.Verifying ? "checking: " : "";
        return new ProgressLine(invocation.Shell, first.Total, 0, label).FollowAsync(step, () =>
        {
            var current = progress();
            return (current.Records, current.Records + current.Expired);
        });
    }

    private void WarnOfQuota(QuotaDocument quota)
    {
        var effect = quota.Evict ? "evicts restored records, and a collection that does not fit fails" : "holds up the restore";
        invocation.Warn(
            $"the backup is larger than the free space in the quota for {QuotaGrid.NameOf(quota.Prefix)}. "
                + $"If the quota fills up, it {effect}. Raise it with flotilla quota set");
    }

    private void PrintQueue(Notice.QueueRolledBack notice)
    {
        (int Count, string What)[] counts =
        [
            (notice.Kept, "jobs kept"),
            (notice.DeadLetters, "follow-up jobs made dead letters, because the restored jobs enqueue them again"),
            (notice.Ids, "job IDs deleted, so that their jobs can be enqueued again"),
        ];
        var error = invocation.Shell.Err;
        error.WriteLine($"flotilla restore: the queue {Printable.Field(notice.Queue.Folder)} has changed since the backup");
        foreach (var (count, what) in counts.Where(static entry => entry.Count > 0))
        {
            error.WriteLine(string.Create(CultureInfo.InvariantCulture, $"  newer {what}: {count:N0}"));
        }
    }

    private void PrintTotals(RestoreTotals totals)
    {
        var shell = invocation.Shell;
        var seconds = totals.Duration.TotalSeconds;
        var perSecond = totals.Restored / Math.Max(seconds, 0.001);
        if (CommonFlags.Json(invocation))
        {
            Json.WriteLine(shell.Out, new RestoreReport(
                totals.Restored, totals.Expired, totals.Repeated, totals.IdempotencyKeys, Math.Round(seconds, 3), Math.Round(perSecond, 1),
                Complete: totals.IsFinished && !totals.HasSkipped, totals.Backup.Content));
        }

        var extras = (totals.IdempotencyKeys > 0 ? $", and {totals.IdempotencyKeys:N0} idempotency keys" : "")
            + (totals.IdempotencyKeysLeftOut > 0
                ? $", {totals.IdempotencyKeysLeftOut:N0} idempotency keys left out, since the modes quorum and async keep none"
                : "")
            + (totals.Expired > 0 ? $", {totals.Expired} left out that have expired" : "")
            + (totals.Skipped > 0 ? $", {totals.Skipped:N0} left out that are refused" : "")
            + (totals.HasSkippedIdempotencyKeys ? ", without the idempotency keys" : "")
            + (totals.Repeated > 0 ? $", {totals.Repeated} puts repeated after an unknown outcome" : "");
        shell.Err.WriteLine(string.Create(
            CultureInfo.InvariantCulture,
            $"{(totals.IsFinished ? "restored" : "stopped after")} {totals.Restored:N0} of {totals.Backup.Records:N0} records in "
                + $"{seconds:0.0} s ({perSecond:N0}/s){extras}, content {totals.Backup.Content}"));
    }
}
