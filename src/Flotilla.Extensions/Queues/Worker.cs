using System.Collections.Concurrent;
using System.Threading.Channels;
using Flotilla.Client;
using Flotilla.Contracts;
using Flotilla.Contracts.Http;
using Flotilla.Contracts.Queues;

namespace Flotilla.Extensions.Queues;

/// <summary>
/// The worker of one job queue in this process. One loop claims due jobs while fewer jobs run than the concurrency allows (there are free
/// slots). Otherwise it sleeps until the watch, the timer or the end of a job wakes it. Thread-safe.
/// <para>A job that is due in the state <c>Running</c> has an expired lease. It is a suspect if it may be what crashes its workers
/// (<see cref="SuspectTurn"/>).</para>
/// </summary>
internal sealed class Worker : IDisposable
{
    private const int JobsReadPerSlot = 16;
    private const int MaxJobsPerRead = 1000;

    private static readonly TimeSpan PauseAfterFailure = TimeSpan.FromMilliseconds(500);
    private static readonly TimeSpan LongestPauseAfterLostRace = TimeSpan.FromMilliseconds(10);

    // A long timer would not notice that the shard's clock has been corrected.
    private static readonly TimeSpan LongestTimer = TimeSpan.FromMinutes(1);

    private readonly JobStore _store;
    private readonly JobRunner _runner;
    private readonly SuspectTurn _suspects;
    private readonly WorkerLog _log;
    private readonly DueJobs _due = new();
    private readonly ConcurrentDictionary<(string Serial, int Attempts), bool> _ownAttempts = [];
    private readonly ITimer _timer;
    private readonly Channel<bool> _wakeUps = Channel.CreateBounded<bool>(
        new BoundedChannelOptions(capacity: 1) { FullMode = BoundedChannelFullMode.DropWrite, SingleReader = true });

    private int _runningJobs;
    private bool _hasLostRace;
    private volatile string? _problem;

    public Worker(JobStore store, JobWorkerOptions options, JobCall call, SuspectTurn suspects, WorkerLog log)
    {
        _store = store;
        Options = options;
        _runner = new JobRunner(store, options, call, log);
        _suspects = suspects;
        _log = log;
        _timer = store.Time.CreateTimer(_ => Wake(), state: null, Timeout.InfiniteTimeSpan, Timeout.InfiniteTimeSpan);
        suspects.Freed += ReadSuspectsAgain;
    }

    public QueueKeys Keys => _store.Keys;

    public JobWorkerOptions Options { get; }

    /// <summary>Why the worker cannot claim jobs; null if it can.</summary>
    public string? Problem => _problem is { } code ? $"the worker of the queue {Keys.Name} cannot claim jobs ({code})" : null;

    /// <summary>Takes a change of one of the queue's jobs from the watch.</summary>
    public void NoteChange(FlotillaChangeKind kind, JobKey key)
    {
        if (kind != FlotillaChangeKind.Put)
        {
            _due.NoteDeletion(key);
        }
        else if (_due.NoteJob(key))
        {
            Wake();
        }
    }

    /// <summary>Notes that the watch may have missed changes.</summary>
    public void NoteMissedChanges()
    {
        _due.NoteMissedChanges();
        Wake();
    }

    /// <summary>Claims and runs jobs until <paramref name="stop"/>, and then waits for the running jobs. Never throws.</summary>
    /// <param name="stop">Cancelled when a shutdown begins.</param>
    /// <param name="abort">Cancelled when the shutdown cannot wait for the running jobs any longer.</param>
    public async Task RunAsync(CancellationToken stop, CancellationToken abort)
    {
        while (!stop.IsCancellationRequested)
        {
            try
            {
                if (!await TryStartJobsAsync(stop, abort))
                {
                    await SleepAsync(stop);
                }
            }
            catch (Exception failure) when (!stop.IsCancellationRequested)
            {
                _problem = (failure as FlotillaException)?.Code ?? failure.GetType().Name;
                _log.CannotClaim(failure);
                _due.NoteMissedChanges();
                await Task.Delay(PauseAfterFailure, _store.Time, stop).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            }
            catch (Exception) when (stop.IsCancellationRequested)
            {
                break;
            }
        }

        while (Volatile.Read(ref _runningJobs) > 0)
        {
            await _wakeUps.Reader.ReadAsync(CancellationToken.None);
        }
    }

    /// <inheritdoc/>
    public void Dispose() => _timer.Dispose();

    private void Wake() => _wakeUps.Writer.TryWrite(true);

    private void ReadSuspectsAgain(object? sender, EventArgs e)
    {
        _due.ReadAgain(JobState.Running);
        Wake();
    }

    private async Task SleepAsync(CancellationToken stop)
    {
        await _wakeUps.Reader.ReadAsync(stop);

        // A new job wakes all idle workers. The losers of the last race hold back, so that they do not all write a claim for each job.
        if (_hasLostRace)
        {
            await Task.Delay(_store.Time.Jitter() * LongestPauseAfterLostRace, _store.Time, stop);
        }
    }

    // Returns false if there is nothing to do until the worker is woken.
    private async Task<bool> TryStartJobsAsync(CancellationToken stop, CancellationToken abort)
    {
        var freeSlots = Options.Concurrency - Volatile.Read(ref _runningJobs);
        if (freeSlots == 0)
        {
            return false;
        }

        var nowMs = (await _store.NowAsync(stop)).EarliestMs;
        var limit = Math.Min(JobsReadPerSlot * Options.Concurrency, MaxJobsPerRead);
        var pages = await Task.WhenAll(_due.BeginReads(nowMs).Select(from => _store.ReadAsync(from, limit, stop)));
        _due.EndReads(pages, nowMs);
        var jobs = _due.Take(freeSlots);
        if (jobs.Count > 0)
        {
            await ClaimAndStartAsync(jobs, abort);
        }

        _problem = null;
        if (jobs.Count == 0 && _due.NextDueMs is { } dueMs)
        {
            var waitMs = Math.Clamp(dueMs - nowMs, 0, (long)LongestTimer.TotalMilliseconds);
            _timer.Change(TimeSpan.FromMilliseconds(waitMs), Timeout.InfiniteTimeSpan);
        }

        return jobs.Count > 0;
    }

    // Only an abort cancels these writes, because a cancelled claim can leave jobs without a worker until their leases expire.
    private async Task ClaimAndStartAsync(List<StoredJob> jobs, CancellationToken abort)
    {
        // Skip jobs that are still running in this process. An outage has let their leases expire, but a renewal or completion follows.
        jobs.RemoveAll(job => job.Key.State == JobState.Running && _ownAttempts.ContainsKey((job.Key.Serial, job.Key.Attempts)));
        foreach (var job in jobs.Where(HasNoAttemptLeft))
        {
            await _runner.BuryAsync(job, abort);
        }

        jobs.RemoveAll(HasNoAttemptLeft);

        // Keep at most one suspect, and only if no other suspect runs in this process.
        var suspect = jobs.Find(IsSuspect);
        if (suspect is not null && !_suspects.TryTake())
        {
            suspect = null;
        }

        jobs.RemoveAll(job => IsSuspect(job) && job != suspect);
        IReadOnlyList<StoredJob> claimed = [];
        var claimedAt = _store.Time.GetTimestamp();
        try
        {
            claimed = jobs.Count == 0 ? [] : await _store.ClaimAsync(jobs, Options.Lease, abort);
        }
        finally
        {
            if (suspect is not null && !claimed.Any(job => job.Key.Serial == suspect.Key.Serial))
            {
                _suspects.Free();
            }
        }

        _hasLostRace = claimed.Count < jobs.Count;
        if (_hasLostRace)
        {
            _due.NoteLostRace(jobs, _store.Time.Jitter());
        }

        foreach (var job in claimed)
        {
            Interlocked.Increment(ref _runningJobs);
            var beforeClaim = jobs.Find(candidate => candidate.Key.Serial == job.Key.Serial)!;
            _ = RunInSlotAsync(job, beforeClaim, claimedAt, abort);
        }
    }

    private async Task RunInSlotAsync(StoredJob job, StoredJob beforeClaim, long claimedAt, CancellationToken abort)
    {
        var attempt = (job.Key.Serial, job.Key.Attempts);
        var result = JobResult.Lost;
        _ownAttempts[attempt] = true;
        try
        {
            if (beforeClaim.Key.State == JobState.Running)
            {
                _log.WasRecovered(beforeClaim);
                MeasuredJob.CountFailure(Keys.Name, JobResult.Retried, MeasuredJob.ExpiredLease);
            }

            result = await _runner.RunAsync(job, beforeClaim.Key.AtMs, claimedAt, abort);
        }
        finally
        {
            _ownAttempts.TryRemove(attempt, out _);
            if (result == JobResult.Lost)
            {
                // The job's record may still be there, and this worker has skipped it so far.
                _due.ReadAgain(JobState.Running);
            }

            if (IsSuspect(beforeClaim))
            {
                _suspects.Free();
            }

            Interlocked.Decrement(ref _runningJobs);
            Wake();
        }
    }

    private bool HasNoAttemptLeft(StoredJob job) => job.Key.State == JobState.Running && job.Key.Attempts >= Options.MaxAttempts;

    // The first expired lease is usually due to a deployment or a failed machine. So a job is a suspect only from its second attempt on,
    // or if it has just one attempt left.
    private bool IsSuspect(StoredJob job) =>
        job.Key.State == JobState.Running && job.Key.Attempts >= Math.Min(2, Options.MaxAttempts - 1);
}
