using Flotilla.Contracts.Queues;

namespace Flotilla.Client;

/// <summary>
/// Commits a batch that enqueues jobs. Nodes know only plain steps, so each job becomes a put, and a job with an ID also gets a check that
/// the ID is unused. If such a check fails, nothing was written, so the batch is sent again without its duplicates.
/// </summary>
internal sealed class JobCommit(FlotillaDatabase database, AtomicStep[] steps, bool waitsForCapacity)
{
    // The jobs that are still part of the batch, by the index of their step.
    private readonly Dictionary<int, NewJob> _jobs = [];

    /// <summary>Commits the batch. The result describes the caller's steps, not the plain steps.</summary>
    public async ValueTask<CommitResult> RunAsync(CancellationToken cancel)
    {
        await CreateJobsAsync(cancel).ConfigureAwait(false);
        while (true)
        {
            AtomicStep[] plain = [.. Enumerable.Range(0, steps.Length).SelectMany(PlainStepsOf)];
            var result = await database.CommitPlainAsync(plain, waitsForCapacity, cancel).ConfigureAwait(false);
            if (result.Committed)
            {
                return ResultForCaller(result);
            }

            if (result.FailedCheck is not { } failed)
            {
                return result;
            }

            var wasDuplicate = RemoveJobs(job => ReferenceEquals(job.IdCheck, failed));
            if (!wasDuplicate)
            {
                return result; // One of the caller's own checks has failed.
            }

            await RemoveOtherDuplicatesAsync(cancel).ConfigureAwait(false);
        }
    }

    private async ValueTask CreateJobsAsync(CancellationToken cancel)
    {
        var idKeys = new HashSet<FlotillaBytes>();
        foreach (var (index, step) in steps.Index())
        {
            if (step is AtomicStep.Enqueue enqueue)
            {
                NewJob.ThrowIfInvalid(enqueue.Payload, enqueue.Delay, enqueue.Id);
                var queue = new QueueKeys(enqueue.Prefix, enqueue.Queue);
                var now = await database.ClockOf(queue).ReadAsync(cancel).ConfigureAwait(false);
                var job = new NewJob(enqueue, queue, now.LatestMs);

                // Of several jobs with the same ID in this batch, only the first is enqueued.
                var isRepeated = job.IdCheck is not null && !idKeys.Add(job.IdCheck.Key);
                if (!isRepeated)
                {
                    _jobs.Add(index, job);
                }
            }
        }
    }

    private IReadOnlyList<AtomicStep> PlainStepsOf(int index)
    {
        if (steps[index] is not AtomicStep.Enqueue)
        {
            return [steps[index]];
        }

        return _jobs.TryGetValue(index, out var job) ? job.Steps : []; // A duplicate has no steps.
    }

    // A batch with one duplicate often has many. One read finds them all, whereas each commit would find only the first.
    private async ValueTask RemoveOtherDuplicatesAsync(CancellationToken cancel)
    {
        var idKeys = _jobs.Values.Select(static job => job.IdCheck).OfType<AtomicStep.Check>().Select(static check => check.Key);
        var records = await database.GetManyAsync(idKeys, cancel).ConfigureAwait(false);
        var used = records.OfType<FlotillaRecord>().Select(static record => record.Key).ToHashSet();
        RemoveJobs(job => job.IdCheck is { } check && used.Contains(check.Key));
    }

    private bool RemoveJobs(Func<NewJob, bool> isDuplicate)
    {
        var duplicates = _jobs.Where(job => isDuplicate(job.Value)).ToList();
        duplicates.ForEach(duplicate => _jobs.Remove(duplicate.Key));
        return duplicates.Count > 0;
    }

    // Maps the versions of the plain steps back to the caller's steps. A job gets no version, and a job that was removed is a duplicate.
    private CommitResult ResultForCaller(CommitResult plain)
    {
        var versions = new RecordVersion[steps.Length];
        var duplicates = new List<string>();
        var plainIndex = 0;
        foreach (var (index, step) in steps.Index())
        {
            if (step is not AtomicStep.Enqueue enqueue)
            {
                versions[index] = plain.Versions[plainIndex];
            }
            else if (!_jobs.ContainsKey(index))
            {
                duplicates.Add(enqueue.Id!);
            }

            plainIndex += PlainStepsOf(index).Count;
        }

        return plain with
        {
            Version = Array.Find(versions, static version => version != RecordVersion.None),
            Versions = versions,
            DuplicateJobIds = duplicates,
        };
    }
}
