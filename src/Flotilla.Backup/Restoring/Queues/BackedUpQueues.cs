using System.Text;
using Flotilla.Backup.Reading;
using Flotilla.Contracts;
using Flotilla.Contracts.Queues;

namespace Flotilla.Backup.Restoring.Queues;

/// <summary>
/// The jobs and job IDs of a backup, under the keys that they have in the cluster. A "family" is a job that an application has enqueued,
/// with its follow-up jobs, their follow-up jobs, and so on. It is named by the serial of its first job (<see cref="JobRecord.Origin"/>).
/// </summary>
internal sealed class BackedUpQueues
{
    private readonly Dictionary<QueueKeys, Dictionary<UInt128, BackedUpJob>> _jobs = [];

    // The digests of the keys of all IDs that have not expired.
    private readonly HashSet<UInt128> _ids = [];

    // For each family with a job in the backup, whether the restore writes all these jobs.
    private readonly Dictionary<UInt128, bool> _isFamilyRestored = [];

    /// <summary>The queues of which the restore writes a job or an ID.</summary>
    public HashSet<QueueKeys> Restored { get; } = [];

    /// <summary>Reads the whole backup, because a job that is not selected may belong to the family of a selected one.</summary>
    public static async Task<BackedUpQueues> ReadAsync(RestorePlan plan, Selection selection, CancellationToken stop)
    {
        var queues = new BackedUpQueues();
        var nowMs = plan.Cluster.Options.TimeProvider.UtcMs();
        using var reader = new BackupReader(plan.Backup.File, selection: default)
        {
            VerifiedCover = plan.Backup.Cover,
            OnRecord = (key, value, _, expiresAtMs) =>
            {
                // A copy under a new prefix does not depend on the records that are left behind.
                var isSelected = selection.Has(key);
                var isRelevant = QueueKeys.MayBelongToQueue(key) && (isSelected || selection.NewPrefix is null);
                if (isRelevant && (expiresAtMs == 0 || expiresAtMs > nowMs))
                {
                    var newKey = selection.NewKeyOf(key);
                    queues.Add(newKey, value, isRestored: isSelected && !plan.SkippedKeys.Contains(Convert.ToBase64String(newKey)));
                }
            },
        };
        await reader.ReadAsync(stop);
        return queues;
    }

    /// <summary>The jobs of a queue, by their <see cref="BackedUpJob.NumberOf">serial numbers</see>.</summary>
    public IReadOnlyDictionary<UInt128, BackedUpJob> JobsOf(QueueKeys queue) => _jobs.GetValueOrDefault(queue) ?? [];

    /// <summary>Whether the backup has the record of a job ID.</summary>
    public bool HasId(ReadOnlySpan<byte> key) => _ids.Contains(BackedUpJob.DigestOf(key));

    /// <summary>
    /// Whether a job that is newer than the backup descends from a restored job, and so will be enqueued again. It descends from one of its
    /// family's jobs in the backup, but it does not say from which. So it counts only if the restore writes all of them.
    /// </summary>
    public bool IsEnqueuedAgain(JobKey key, string origin)
    {
        if (!_isFamilyRestored.GetValueOrDefault(BackedUpJob.NumberOf(origin)))
        {
            return false;
        }

        // An earlier restore under another prefix may have left a copy of one of the backup's own jobs.
        var serial = BackedUpJob.NumberOf(key.Serial);
        return !_jobs.Values.Any(jobs => jobs.ContainsKey(serial));
    }

    private void Add(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, bool isRestored)
    {
        var text = Encoding.UTF8.GetString(key);
        if (QueueKeys.OfKey(text) is not { } queue)
        {
            return;
        }

        if (isRestored)
        {
            Restored.Add(queue);
        }

        if (queue.JobOf(text) is { } job)
        {
            AddJob(queue, job, JobRecord.Decode(value.ToArray()), isRestored);
        }
        else if (queue.IsKeyOfId(text))
        {
            _ids.Add(BackedUpJob.DigestOf(key));
        }
    }

    private void AddJob(QueueKeys queue, JobKey key, JobRecord? record, bool isRestored)
    {
        if (!_jobs.TryGetValue(queue, out var jobs))
        {
            jobs = [];
            _jobs[queue] = jobs;
        }

        var payload = record is null ? 0 : BackedUpJob.DigestOf(record.Payload.Span);
        jobs[BackedUpJob.NumberOf(key.Serial)] = new BackedUpJob(key with { Serial = "" }, payload, isRestored);
        var family = BackedUpJob.NumberOf(record?.Origin ?? key.Serial);
        _isFamilyRestored[family] = isRestored && _isFamilyRestored.GetValueOrDefault(family, defaultValue: true);
    }
}
