using System.Text;
using Flotilla.Backup.Transport;
using Flotilla.Contracts.Http;
using Flotilla.Contracts.Queues;

namespace Flotilla.Backup.Restoring.Queues;

/// <summary>
/// Decides what becomes of the records that the cluster has in one queue, before a restore writes the backup's records there. Pass it all
/// these records, and then call <see cref="Finish"/>.
/// <list type="number">
/// <item>A job moves to another key whenever its state changes. If the restore writes the job under an older key, the newer record is
/// deleted, so that the job exists once.</item>
/// <item>A follow-up job of a restored job must not run, because the restored job enqueues it again. It becomes a dead letter. Deleting it
/// could lose it, since the handler may decide otherwise when it finds records from after the backup.</item>
/// <item>Workers of release 1.10.0, and handlers that enqueue outside their transaction, do not store a job's origin. Such a job counts as
/// a follow-up if it has the payload of a job that runs again, as the next run of a recurring job often does.</item>
/// <item>All other jobs are kept with their IDs, because nothing would enqueue them again.</item>
/// <item>If any job runs again, the remaining IDs that are newer than the backup are deleted. They would make that job's follow-up jobs
/// count as duplicates.</item>
/// </list>
/// </summary>
internal sealed class QueueChanges(QueueKeys queue, BackedUpQueues backup)
{
    private const string SetAside =
        "Set aside by a restore, which brought back an earlier job that should enqueue this one again. Purge this job if it has.";

    private readonly IReadOnlyDictionary<UInt128, BackedUpJob> _backedUp = backup.JobsOf(queue);
    private readonly HashSet<UInt128> _stillQueued = [];
    private readonly List<string> _movedJobs = [];
    private readonly List<(JobKey Key, JobRecord? Record)> _newerJobs = [];
    private readonly HashSet<string> _newerIds = new(StringComparer.Ordinal);

    /// <summary>The restored jobs that the cluster no longer has, because they have completed or were purged since the backup.</summary>
    public IEnumerable<BackedUpJob> ReturningJobs =>
        _backedUp.Where(job => job.Value.IsRestored && !_stillQueued.Contains(job.Key)).Select(static job => job.Value);

    /// <summary>Takes a record that the cluster has in the queue.</summary>
    public void Add(string key, byte[] value)
    {
        if (queue.JobOf(key) is not { } job)
        {
            if (queue.IsKeyOfId(key) && !backup.HasId(Encoding.UTF8.GetBytes(key)))
            {
                _newerIds.Add(key);
            }

            return;
        }

        var serial = BackedUpJob.NumberOf(job.Serial);
        if (!_backedUp.TryGetValue(serial, out var backedUp))
        {
            _newerJobs.Add((job, JobRecord.Decode(value)));
            return;
        }

        _stillQueued.Add(serial);
        if (backedUp.IsRestored && !backedUp.HasKey(job))
        {
            _movedJobs.Add(key);
        }
    }

    /// <summary>Returns what must be written and deleted. Call it once.</summary>
    /// <param name="doesAnyJobReturn">Whether any queue has <see cref="ReturningJobs"/>, which may enqueue jobs into this one.</param>
    public QueuePlan Finish(bool doesAnyJobReturn)
    {
        var payloads = ReturningJobs.Where(static job => job.Key.State != JobState.Dead).Select(static job => job.Payload).ToHashSet();
        var deadLetters = new List<OutgoingRecord>();
        var deletes = new List<string>();
        foreach (var (key, record) in _newerJobs)
        {
            if (record is null || !IsFollowUp(key, record, payloads))
            {
                KeepId(record?.Id);
            }
            else if (key.State != JobState.Dead)
            {
                var deadKey = Encoding.UTF8.GetBytes(queue.KeyOf(key with { State = JobState.Dead }));
                deadLetters.Add(new OutgoingRecord(deadKey, (record with { Error = SetAside }).Encode()));
                deletes.Add(queue.KeyOf(key));
            }
        }

        List<string> ids = doesAnyJobReturn ? [.. _newerIds] : [];
        var notice = new Notice.QueueRolledBack(queue, Kept: _newerJobs.Count - deadLetters.Count, deadLetters.Count, ids.Count);
        return new QueuePlan(deadLetters, [.. deletes, .. ids, .. _movedJobs], notice);
    }

    private void KeepId(string? id)
    {
        if (id is not null)
        {
            _newerIds.Remove(queue.KeyOfId(id));
        }
    }

    private bool IsFollowUp(JobKey key, JobRecord record, HashSet<UInt128> returningPayloads) => record.Origin is { } origin
        ? backup.IsEnqueuedAgain(key, origin)
        : returningPayloads.Contains(BackedUpJob.DigestOf(record.Payload.Span));
}

/// <summary>The changes of one queue before a restore.</summary>
/// <param name="Puts">The new dead letters. They must be stored before their old records are deleted.</param>
/// <param name="Deletes">The keys to delete.</param>
/// <param name="Notice">The counts for the operator.</param>
internal sealed record QueuePlan(IReadOnlyList<OutgoingRecord> Puts, IReadOnlyList<string> Deletes, Notice.QueueRolledBack Notice);
