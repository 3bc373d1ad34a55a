using Flotilla.Contracts.Http;
using Flotilla.Contracts.Queues;

namespace Flotilla.Extensions.Queues;

/// <summary>
/// Decides which jobs a worker reads and claims next. It holds the due jobs that the worker has read, and for each state the first key
/// that the worker may not have seen. It does no I/O. Thread-safe.
/// </summary>
/// <remarks>
/// Each read continues after the previous one, so it never has to skip the deleted keys of finished jobs. Jobs can commit out of key order,
/// but the watch reports each of them, and that moves the start of the next read back.
/// </remarks>
internal sealed class DueJobs
{
    // One claim is an atomic batch, with three steps for each job.
    private const int MaxJobsPerClaim = 100;
    private const int MaxBytesPerClaim = 512 << 10;

    private static readonly JobState[] Claimable = [JobState.Running, JobState.Delayed, JobState.Waiting];

    private readonly Lock _gate = new();
    private readonly Dictionary<JobState, JobKey> _firstUnread = [];
    private readonly LinkedList<StoredJob> _jobs = [];
    private readonly Dictionary<JobKey, LinkedListNode<StoredJob>> _byKey = [];

    /// <summary>Creates the state of a worker that has read nothing yet.</summary>
    public DueJobs() => NoteMissedChanges();

    /// <summary>The earliest time at which an unread job may be due, in Unix milliseconds; null if there are no unread jobs.</summary>
    public long? NextDueMs
    {
        get
        {
            lock (_gate)
            {
                return _firstUnread.Values.Min(static key => (long?)DueMsOf(key));
            }
        }
    }

    /// <summary>Notes that a job exists, so that it is read when it is due. True if that can change <see cref="NextDueMs"/>.</summary>
    public bool NoteJob(JobKey key)
    {
        lock (_gate)
        {
            var willBeReadAnyway = _firstUnread.TryGetValue(key.State, out var first) && Compare(first, key) <= 0;
            if (key.State == JobState.Dead || willBeReadAnyway)
            {
                return false;
            }

            _firstUnread[key.State] = key;
            return true;
        }
    }

    /// <summary>Notes that a job has left its key, usually because another worker has claimed it.</summary>
    public void NoteDeletion(JobKey key)
    {
        lock (_gate)
        {
            Remove(key);
        }
    }

    /// <summary>Makes the next reads start at the first key of each state.</summary>
    public void NoteMissedChanges() => Array.ForEach(Claimable, ReadAgain);

    /// <summary>Makes the next read of one state start at its first key.</summary>
    public void ReadAgain(JobState state) => NoteJob(new JobKey(state, AtMs: 0, new string('0', JobKey.SerialLength), Attempts: 0));

    /// <summary>
    /// Returns the keys at which to read now, which is none while jobs are left to claim. Pass all results to <see cref="EndReads"/>, or
    /// call <see cref="NoteMissedChanges"/> if a read fails.
    /// </summary>
    public List<JobKey> BeginReads(long nowMs)
    {
        lock (_gate)
        {
            if (_jobs.Count > 0)
            {
                return [];
            }

            var starts = _firstUnread.Values.Where(key => DueMsOf(key) <= nowMs).ToList();
            starts.ForEach(key => _firstUnread.Remove(key.State));
            return starts;
        }
    }

    /// <summary>Adds the due jobs of the pages that were read. Jobs with expired leases come first, and then the oldest.</summary>
    public void EndReads(IReadOnlyList<StoredJobs> pages, long nowMs)
    {
        foreach (var page in pages)
        {
            // The next read starts at the first job that is not due yet, or else directly after the page.
            if (page.Jobs.FirstOrDefault(job => DueMsOf(job.Key) > nowMs) is { } later)
            {
                NoteJob(later.Key);
            }
            else if (page is { HasMore: true, Jobs: [.., { Key: var last }] })
            {
                // This key sorts directly after the last one.
                NoteJob(last with { Serial = last.Serial + "0" });
            }
        }

        var due = pages.SelectMany(static page => page.Jobs).Where(job => DueMsOf(job.Key) <= nowMs);
        lock (_gate)
        {
            foreach (var job in due.OrderBy(static job => job.Key.State != JobState.Running).ThenBy(static job => job.Key.AtMs))
            {
                _byKey.Add(job.Key, _jobs.AddLast(job));
            }
        }
    }

    /// <summary>Removes and returns the next jobs, as many as fit into one claim.</summary>
    public List<StoredJob> Take(int maxJobs)
    {
        var taken = new List<StoredJob>();
        var bytes = 0;
        lock (_gate)
        {
            while (taken.Count < Math.Min(maxJobs, MaxJobsPerClaim) && _jobs.First?.Value is { } job)
            {
                bytes += job.Value.Memory.Length;
                if (bytes > MaxBytesPerClaim && taken.Count > 0)
                {
                    break;
                }

                taken.Add(job);
                Remove(job.Key);
            }
        }

        return taken;
    }

    /// <summary>
    /// Notes that another worker has claimed one of these jobs first. That worker probably wants the following jobs too, so a random share
    /// of them is left to it. All jobs that were given up here are read again later.
    /// </summary>
    /// <param name="jobs">The jobs of the claim that failed.</param>
    /// <param name="jitter">A random number from 0 to 1.</param>
    public void NoteLostRace(IReadOnlyList<StoredJob> jobs, double jitter)
    {
        List<StoredJob> skipped;
        lock (_gate)
        {
            skipped = [.. _jobs.Take((int)(jitter * _jobs.Count))];
            skipped.ForEach(job => Remove(job.Key));
        }

        // It is unknown which job of the failed claim was taken, so all are read again. But if it had only one job, that job is gone.
        foreach (var job in jobs.Count == 1 ? skipped : jobs.Concat(skipped))
        {
            NoteJob(job.Key);
        }
    }

    // A waiting job is always due, even if the shard's clock has been set back since it was enqueued.
    private static long DueMsOf(JobKey key) => key.State == JobState.Waiting ? 0 : key.AtMs;

    private static int Compare(JobKey left, JobKey right) =>
        left.AtMs != right.AtMs ? left.AtMs.CompareTo(right.AtMs) : string.CompareOrdinal(left.ToString(), right.ToString());

    private void Remove(JobKey key)
    {
        if (_byKey.Remove(key, out var node))
        {
            _jobs.Remove(node);
        }
    }
}
