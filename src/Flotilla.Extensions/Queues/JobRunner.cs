using Flotilla.Client;
using Flotilla.Contracts;
using Flotilla.Contracts.Queues;

namespace Flotilla.Extensions.Queues;

/// <summary>Calls the application's handler for one run of a job's transaction.</summary>
internal delegate Task JobCall(JobKey key, JobRecord record, FlotillaTransaction transaction, CancellationToken cancel);

/// <summary>Runs the attempts of a queue's claimed jobs, and stores how each attempt has ended. Thread-safe.</summary>
internal sealed class JobRunner(JobStore store, JobWorkerOptions options, JobCall handler, WorkerLog log)
{
    private const string Crashed =
        "The worker stopped renewing the job's lease. Its process has probably crashed, was paused, or could not reach the cluster.";

    // A shutdown does not wait longer than this for a cluster that is down. The job's lease then expires instead.
    private static readonly TimeSpan ReleaseTimeout = TimeSpan.FromSeconds(2);

    /// <summary>Runs one attempt, and returns how it has ended. Never throws.</summary>
    /// <param name="job">The running job.</param>
    /// <param name="dueMs">When the job became due.</param>
    /// <param name="claimedAt">The timestamp at which the claim was sent.</param>
    /// <param name="abort">Cancelled when a shutdown cannot wait any longer.</param>
    public async Task<JobResult> RunAsync(StoredJob job, long dueMs, long claimedAt, CancellationToken abort)
    {
        var record = JobRecord.Decode(job.Value.Memory);

        // The time in a running job's key is the end of its lease. So the job was claimed one lease before that time.
        var waited = TimeSpan.FromMilliseconds(job.Key.AtMs - dueMs) - options.Lease;
        using var measured = new MeasuredJob(store.Keys.Name, job.Key, record, waited, store.Time);
        using var held = new HeldJob(store, job, options.Lease, log);
        try
        {
            await held.StartAsync(claimedAt, abort);
            measured.Result = await AttemptAsync(held, job, record, measured, abort);
        }
        catch (JobLostException)
        {
            measured.Result = Lost(held, job);
        }
        catch (Exception) when (abort.IsCancellationRequested)
        {
            measured.Result = await ReleaseAsync(held, job, dueMs);
        }
        catch (Exception failure)
        {
            log.CannotEnd(job, failure);
        }

        return measured.Result;
    }

    /// <summary>Makes a job a dead letter, because the lease of its last attempt has expired.</summary>
    public async Task BuryAsync(StoredJob job, CancellationToken cancel)
    {
        if (await store.FailAsync(job, Crashed, retryDelay: null, cancel))
        {
            log.IsDead(job, Crashed, failure: null);
            MeasuredJob.CountFailure(store.Keys.Name, JobResult.Dead, MeasuredJob.ExpiredLease);
        }
    }

    private async Task<JobResult> AttemptAsync(
        HeldJob held, StoredJob job, JobRecord? record, MeasuredJob measured, CancellationToken abort)
    {
        try
        {
            // A handler that ignores its token must not hold up a shutdown. Its commit is then cancelled, or fails its check.
            await Task.Run(() => HandleAsync(held, job.Key, record, abort), abort).Observed().WaitAsync(abort);
            return JobResult.Completed;
        }
        catch (Exception failure) when (failure is not JobLostException && !abort.IsCancellationRequested)
        {
            var hasExpired = failure is OperationCanceledException && held.Expired.IsCancellationRequested;
            if (hasExpired)
            {
                measured.ErrorType = MeasuredJob.ExpiredLease;
                return await FailAsync(held, job, new TimeoutException("The job's lease has expired.", failure), abort);
            }

            measured.ErrorType = (failure as FlotillaException)?.Code ?? failure.GetType().FullName;
            return await FailAsync(held, job, failure, abort);
        }
    }

    private async Task HandleAsync(HeldJob held, JobKey key, JobRecord? record, CancellationToken abort)
    {
        // An expired lease cancels the handler. It does not cancel the commit of a handler that has returned before, which still succeeds
        // unless another worker has claimed the job.
        using var cancel = CancellationTokenSource.CreateLinkedTokenSource(held.Expired, abort);
        await store.Database.TransactAsync(CallAsync, held.CompleteAsync, abort);

        async Task<bool> CallAsync(FlotillaTransaction transaction)
        {
            cancel.Token.ThrowIfCancellationRequested();
            await handler(key, record ?? throw new FormatException(JobRecord.Unreadable), transaction, cancel.Token);

            // A handler that returns after its token was cancelled may have skipped the rest of its work.
            cancel.Token.ThrowIfCancellationRequested();
            return true;
        }
    }

    private async Task<JobResult> FailAsync(HeldJob held, StoredJob job, Exception failure, CancellationToken abort)
    {
        var attempt = job.Key.Attempts;
        TimeSpan? delay = attempt < options.MaxAttempts ? options.DelayAfter(attempt, store.Time.Jitter()) : null;
        if (!await held.EndAsync(current => store.FailAsync(current, failure.ToString(), delay, abort), abort))
        {
            return Lost(held, job, failure);
        }

        if (delay is null)
        {
            log.IsDead(job, failure.Message, failure);
            return JobResult.Dead;
        }

        log.HasFailed(job, delay.Value, failure);
        return JobResult.Retried;
    }

    private async Task<JobResult> ReleaseAsync(HeldJob held, StoredJob job, long dueMs)
    {
        using var limit = new TimeLimit(ReleaseTimeout, store.Time, CancellationToken.None);
        try
        {
            if (await held.EndAsync(current => store.ReleaseAsync(current, dueMs, limit.Token), limit.Token))
            {
                log.WasReleased(job);
            }

            return JobResult.Released;
        }
        catch (Exception failure)
        {
            log.CannotEnd(job, failure);
            return JobResult.Lost;
        }
    }

    private JobResult Lost(HeldJob held, StoredJob job, Exception? failure = null)
    {
        log.IsLost(job, held.IsInDoubt, failure);
        return JobResult.Lost;
    }
}
