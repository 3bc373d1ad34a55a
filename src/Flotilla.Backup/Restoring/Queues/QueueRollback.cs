using System.Text;
using Flotilla.Backup.Reading;
using Flotilla.Backup.Rebuild;
using Flotilla.Backup.Transport;
using Flotilla.Client;
using Flotilla.Contracts.Queues;

namespace Flotilla.Backup.Restoring.Queues;

/// <summary>
/// Prepares the job queues of a cluster for a restore that overwrites records. It lists the queues, and makes the changes that
/// <see cref="QueueChanges"/> decides on. All of that happens before the restore writes a record, and no newer job is ever deleted.
/// So a restore that was interrupted can be repeated.
/// </summary>
/// <param name="plan">The cluster, the backup, and the records to leave out.</param>
/// <param name="selection">The records to restore, and their keys in the cluster.</param>
/// <param name="budget">Decides how long to retry a request.</param>
/// <param name="stop">Cancels the work.</param>
internal sealed class QueueRollback(RestorePlan plan, Selection selection, RetryBudget budget, CancellationToken stop)
{
    private const int PageSize = 500;
    private const int MaxBatchBytes = 1 << 20;

    /// <summary>Changes the queues, and reports each one that had jobs or IDs from after the backup.</summary>
    /// <exception cref="CopyException">The cluster has refused a request, or has not answered for too long.</exception>
    public async Task RunAsync(Action<Notice> report)
    {
        var backup = await BackedUpQueues.ReadAsync(plan, selection, stop);
        budget.Stored(); // The time for reading does not count as an outage of the cluster.

        var queues = backup.Restored.ToDictionary(static queue => queue, queue => new QueueChanges(queue, backup));
        foreach (var folder in await FindFoldersAsync(backup))
        {
            await ListAsync(folder, backup, queues);
        }

        var doesAnyJobReturn = queues.Values.Any(static changes => changes.ReturningJobs.Any());
        foreach (var changes in queues.Values)
        {
            var (puts, deletes, notice) = changes.Finish(doesAnyJobReturn);
            foreach (var records in puts.Chunk(PutsPerBatch(puts)))
            {
                await SendAsync(Array.ConvertAll(records, static record => BatchCommand.Put(record.Key, record.Value)));
            }

            foreach (var keys in deletes.Chunk(PageSize))
            {
                await SendAsync(Array.ConvertAll(keys, static key => BatchCommand.Delete(Encoding.UTF8.GetBytes(key))));
            }

            if (notice is not { Kept: 0, DeadLetters: 0, Ids: 0 })
            {
                report(notice);
            }
        }
    }

    private static int PutsPerBatch(IReadOnlyList<OutgoingRecord> puts)
    {
        var longestBytes = puts.Select(static put => put.Value.Length).DefaultIfEmpty(1).Max();
        return Math.Clamp(MaxBatchBytes / longestBytes, 1, PageSize);
    }

    /// <summary>
    /// The key prefixes to list. A restored job may have enqueued jobs into a queue that was empty at the time of the backup, and even into
    /// one of another application. So this includes all queues that the restore could write to, as far as the cluster can find them.
    /// </summary>
    private async Task<IEnumerable<string>> FindFoldersAsync(BackedUpQueues backup)
    {
        if (backup.Restored.Count == 0)
        {
            return [];
        }

        var roots = (await FindApplicationsAsync()).Concat(backup.Restored.Select(static queue => queue.Prefix))
            .Select(QueueKeys.RootOf).Where(IsOverwritten).ToHashSet(StringComparer.Ordinal);
        var singleQueues = backup.Restored.Where(queue => !roots.Contains(QueueKeys.RootOf(queue.Prefix)));
        return roots.Concat(singleQueues.Select(static queue => queue.Folder)).Order(StringComparer.Ordinal);
    }

    private bool IsOverwritten(string prefix)
    {
        var bytes = Encoding.UTF8.GetBytes(prefix);
        return selection.Destination.Has(bytes) && plan.Target.MayWrite(bytes);
    }

    /// <summary>The prefixes of the applications with queues in the cluster; none if this user or prefix can't be used to search.</summary>
    private async Task<IReadOnlyList<string>> FindApplicationsAsync()
    {
        var under = Encoding.UTF8.GetString(selection.Destination.Prefix.Span);
        while (true)
        {
            var (outcome, found, error) = await plan.Cluster.QueuePrefixesAsync(under, stop);
            if (outcome is CallOutcome.Ok or CallOutcome.Failed)
            {
                return found?.Prefixes ?? [];
            }

            ThrowUnlessRetried(outcome, error!);
        }
    }

    private async Task ListAsync(string folder, BackedUpQueues backup, Dictionary<QueueKeys, QueueChanges> queues)
    {
        string? cursor = null;
        while (true)
        {
            var (outcome, page, error) = await plan.Cluster.ListAsync(Encoding.UTF8.GetBytes(folder), PageSize, cursor, stop);
            if (page is null)
            {
                ThrowUnlessRetried(outcome, error!);
                continue;
            }

            foreach (var record in page.Items)
            {
                if (record.Key is { } key && QueueKeys.OfKey(key) is { } queue)
                {
                    if (!queues.TryGetValue(queue, out var changes))
                    {
                        changes = new QueueChanges(queue, backup);
                        queues[queue] = changes;
                    }

                    changes.Add(key, RecordBytes.ValueOf(record));
                }
            }

            budget.Stored();
            cursor = page.Cursor;
            if (cursor is null)
            {
                return;
            }
        }
    }

    /// <summary>Repeats a batch until all its commands have succeeded. Repeating one of them does no harm.</summary>
    private async Task SendAsync(BatchCommand[] commands)
    {
        while (true)
        {
            var results = await plan.Cluster.BatchAsync(commands, stop);
            var failed = results.FirstOrDefault(static result => result.Outcome is not (CallOutcome.Ok or CallOutcome.NotFound));
            if (failed.Error is null)
            {
                budget.Stored();
                return;
            }

            ThrowUnlessRetried(failed.Outcome, failed.Error);
        }
    }

    private void ThrowUnlessRetried(CallOutcome outcome, CallError error)
    {
        if (!budget.Retries(outcome, error))
        {
            throw new CopyException($"the cluster refused to roll back the job queues: {error.Message} ({error.Code})");
        }

        if (budget.Failure is { } failure)
        {
            throw new CopyException(failure.Message, failure.Kind);
        }
    }
}
