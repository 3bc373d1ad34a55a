using System.Globalization;
using System.Text;
using Flotilla.Backup.Reading;
using Flotilla.Backup.Transport;
using Flotilla.Client;
using Flotilla.Contracts.Http;
using Flotilla.Contracts.Queues;
using Flotilla.Server;

namespace Flotilla.Backup.Restoring;

/// <summary>
/// Lets a restore overwrite the jobs of a queue. A job moves to another key whenever its state changes, so the cluster may have a job of
/// the backup under a newer key. Writing the backup's record would then leave the job in the queue twice. This class deletes the cluster's
/// record of each such job first. Jobs that are not in the backup remain, as all other records do.
/// </summary>
/// <param name="plan">The cluster, the backup, and the records to leave out.</param>
/// <param name="selection">The records to restore, and their keys in the cluster.</param>
/// <param name="budget">Decides how long to retry a request, and receives the reason if a request fails for good.</param>
internal sealed class MovedJobs(RestorePlan plan, Selection selection, RetryBudget budget)
{
    private const int PageSize = 500;

    /// <summary>For each queue, the keys of the backup's jobs by their serial numbers.</summary>
    private readonly Dictionary<QueueKeys, Dictionary<UInt128, JobKey>> _backedUp = [];

    /// <summary>Deletes the moved jobs. Returns false if a request has failed for good; the budget then has the reason.</summary>
    public async Task<bool> TryDeleteAsync(CancellationToken stop)
    {
        using var reader = new BackupReader(plan.Backup.File, selection)
        {
            VerifiedCover = plan.Backup.Cover,
            OnRecord = (key, _, _, _) => RememberIfJob(key),
        };
        await reader.ReadAsync(stop);
        budget.Stored(); // The time for reading does not count as an outage of the cluster.

        foreach (var queue in _backedUp.Keys)
        {
            foreach (var state in Enum.GetValues<JobState>())
            {
                if (!await TryDeleteInStateAsync(queue, state, stop))
                {
                    return false;
                }
            }
        }

        return true;
    }

    private static UInt128 SerialOf(JobKey job) => UInt128.Parse(job.Serial, NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture);

    // A backup may have millions of jobs, and the text of a serial number would double the memory that each of them takes here.
    private static JobKey WithoutSerial(JobKey job) => job with { Serial = "" };

    private void RememberIfJob(ReadOnlySpan<byte> backedUpKey)
    {
        if (!QueueKeys.MayBelongToQueue(backedUpKey) || !selection.Has(backedUpKey))
        {
            return;
        }

        var key = selection.NewKeyOf(backedUpKey);
        var text = Encoding.UTF8.GetString(key);
        var isSkipped = plan.SkippedKeys.Contains(Convert.ToBase64String(key));
        if (!isSkipped && QueueKeys.OfKey(text) is { } queue && queue.JobOf(text) is { } job)
        {
            if (!_backedUp.TryGetValue(queue, out var jobs))
            {
                jobs = [];
                _backedUp[queue] = jobs;
            }

            jobs[SerialOf(job)] = WithoutSerial(job);
        }
    }

    /// <summary>Lists the cluster's jobs in one state of a queue, and deletes the moved ones. A page that fails is listed again.</summary>
    private async Task<bool> TryDeleteInStateAsync(QueueKeys queue, JobState state, CancellationToken stop)
    {
        var folder = Encoding.UTF8.GetBytes(queue.FolderOf(state));
        string? cursor = null;
        while (budget.Failure is null)
        {
            var listed = await plan.Cluster.ListAsync(folder, PageSize, cursor, stop);
            if (listed.Document is not { } page)
            {
                ReportFailure(queue, listed.Outcome, listed.Error!);
                continue;
            }

            if (await TryDeletePageAsync(queue, page, stop))
            {
                budget.Stored();
                cursor = page.Cursor;
                if (cursor is null)
                {
                    return true;
                }
            }
        }

        return false;
    }

    private async Task<bool> TryDeletePageAsync(QueueKeys queue, ListResponse page, CancellationToken stop)
    {
        var movedKeys = page.Items.Select(RecordBytes.KeyOf).Where(key => HasMoved(queue, key));
        List<BatchCommand> deletes = [.. movedKeys.Select(static key => BatchCommand.Delete(key))];
        if (deletes.Count == 0)
        {
            return true;
        }

        foreach (var result in await plan.Cluster.BatchAsync(deletes, stop))
        {
            if (result.Outcome is not (CallOutcome.Ok or CallOutcome.NotFound))
            {
                ReportFailure(queue, result.Outcome, result.Error!);
                return false;
            }
        }

        return true;
    }

    /// <summary>Whether a key of the cluster is that of a job which the backup has under another key.</summary>
    private bool HasMoved(QueueKeys queue, byte[] key) =>
        queue.JobOf(Encoding.UTF8.GetString(key)) is { } job
        && _backedUp[queue].TryGetValue(SerialOf(job), out var backedUp)
        && backedUp != WithoutSerial(job);

    private void ReportFailure(QueueKeys queue, CallOutcome outcome, CallError error)
    {
        if (!budget.Retries(outcome, error))
        {
            var message = $"the cluster refused to replace the jobs in {Printable.Field(Encoding.UTF8.GetBytes(queue.Folder))}";
            budget.Fail(new LoadFailure($"{message}: {error.Message} ({error.Code})", FailureKind.Permanent));
        }
    }
}
