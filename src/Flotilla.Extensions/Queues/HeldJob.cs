using Flotilla.Client;

namespace Flotilla.Extensions.Queues;

/// <summary>
/// A job that this process has claimed. Its lease is renewed until the job ends, or until this object is disposed of. Thread-safe.
/// </summary>
/// <remarks>A renewal changes the job's key and version, so renewals and the write that ends the job take turns.</remarks>
internal sealed class HeldJob : IDisposable
{
    private static readonly TimeSpan RetryPause = TimeSpan.FromMilliseconds(500);

    private readonly JobStore _store;
    private readonly TimeSpan _lease;
    private readonly WorkerLog _log;
    private readonly SemaphoreSlim _writeLock = new(1);
    private readonly CancellationTokenSource _expired;
    private readonly CancellationTokenSource _disposed = new();

    // Null once the job has ended or is lost.
    private StoredJob? _job;
    private long _renewedAt;

    public HeldJob(JobStore store, StoredJob job, TimeSpan lease, WorkerLog log)
    {
        _store = store;
        _job = job;
        _lease = lease;
        _log = log;
        _expired = new CancellationTokenSource(Timeout.InfiniteTimeSpan, store.Time);
        Expired = _expired.Token;
    }

    /// <summary>Cancelled when the lease has expired without a renewal, so that another worker may be running the job.</summary>
    public CancellationToken Expired { get; }

    /// <summary>Whether a write that ends the job may have taken effect without a response. The job then only seems to be lost.</summary>
    public bool IsInDoubt { get; private set; }

    /// <summary>Starts to renew the lease of a job whose claim was sent at the timestamp <paramref name="claimedAt"/>.</summary>
    /// <exception cref="JobLostException">Another worker has taken the job since.</exception>
    public async Task StartAsync(long claimedAt, CancellationToken cancel)
    {
        // If an outage has delayed the claim's response, little or nothing is left of the lease, so it is renewed before the job starts.
        _renewedAt = claimedAt;
        if (TimeUntil(_lease / 3) == TimeSpan.Zero)
        {
            await WriteAsync(job => RenewAsync(job, cancel), cancel);
        }

        if (_job is null)
        {
            throw new JobLostException();
        }

        ExpireAfter(TimeUntil(_lease));
        _ = KeepRenewingAsync();
    }

    /// <summary>Commits a handler's batch and completes the job, unless one of the batch's own checks fails.</summary>
    /// <exception cref="JobLostException">This process no longer holds the job.</exception>
    /// <exception cref="FlotillaException">The batch is invalid, or found no space within the client's timeout.</exception>
    public async ValueTask<CommitResult> CompleteAsync(AtomicBatch batch, CancellationToken cancel)
    {
        CommitResult? result = null;

        // If the handler's writes are refused for lack of space, they wait only for a limited time. Otherwise such jobs could use up the
        // worker's concurrency for ever, although the jobs behind them might free that space.
        var longestWaitForSpace = batch.Steps.Count > 0 ? _store.Database.Client.Options.Timeout : TimeSpan.MaxValue;
        await WriteAsync(CompleteOnceAsync, cancel, longestWaitForSpace);
        return result ?? throw new JobLostException();

        async Task CompleteOnceAsync(StoredJob job)
        {
            result = await _store.CompleteAsync(job, batch, cancel);
            var hasOwnCheckFailed = result is { Committed: false };
            _job = hasOwnCheckFailed ? job : null; // Otherwise the job is completed or lost.
        }
    }

    /// <summary>Ends the job by moving it to another state, as after a failure. False if this process no longer holds the job.</summary>
    public async Task<bool> EndAsync(Func<StoredJob, Task<bool>> move, CancellationToken cancel)
    {
        var isMoved = false;
        await WriteAsync(MoveOnceAsync, cancel);
        return isMoved;

        async Task MoveOnceAsync(StoredJob job)
        {
            isMoved = await move(job);
            _job = null;
        }
    }

    /// <summary>Stops renewing the lease.</summary>
    public void Dispose()
    {
        _disposed.Cancel();
        ExpireAfter(Timeout.InfiniteTimeSpan);
    }

    // Runs a write in its turn, unless the job is lost. An outage is waited out, so that the handler need not run again.
    private async Task WriteAsync(Func<StoredJob, Task> write, CancellationToken cancel, TimeSpan? longestWaitForSpace = null)
    {
        long? firstRefusedAt = null;
        while (true)
        {
            await _writeLock.WaitAsync(cancel);
            try
            {
                if (_job is { } job)
                {
                    await write(job);
                }

                return;
            }
            catch (FlotillaException failure) when (failure.Outcome != CallOutcome.Failed)
            {
                IsInDoubt |= failure.Outcome == CallOutcome.Unknown;
                if (failure.Code is "overloaded")
                {
                    firstRefusedAt ??= _store.Time.GetTimestamp();
                    if (_store.Time.GetElapsedTime(firstRefusedAt.Value) > longestWaitForSpace)
                    {
                        throw;
                    }
                }

                _log.WriteIsDelayed(failure);
            }
            finally
            {
                _writeLock.Release();
            }

            await Task.Delay(RetryPause, _store.Time, cancel);
        }
    }

    private async Task KeepRenewingAsync()
    {
        var stop = _disposed.Token;
        try
        {
            while (_job is not null)
            {
                // Nearly every job ends during this delay, which must not cost an exception.
                await Task.Delay(TimeUntil(_lease / 3), _store.Time, stop).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
                if (stop.IsCancellationRequested)
                {
                    return;
                }

                await WriteAsync(job => RenewAsync(job, stop), stop);
            }
        }
        catch (Exception failure)
        {
            if (!stop.IsCancellationRequested)
            {
                _log.CannotRenew(failure);
            }
        }
    }

    private async Task RenewAsync(StoredJob job, CancellationToken cancel)
    {
        _renewedAt = _store.Time.GetTimestamp();
        _job = await _store.RenewAsync(job, _lease, cancel);
        ExpireAfter(_job is null ? TimeSpan.Zero : TimeUntil(_lease));
    }

    // The time that is left until this long after the last renewal was sent.
    private TimeSpan TimeUntil(TimeSpan duration) =>
        TimeSpan.FromTicks(Math.Max(0, (duration - _store.Time.GetElapsedTime(_renewedAt)).Ticks));

#pragma warning disable RS0030 // The source was made with the clock of the store.
    private void ExpireAfter(TimeSpan time) => _expired.CancelAfter(time);
#pragma warning restore RS0030
}

/// <summary>Ends a handler's transaction, because its worker no longer holds the job.</summary>
internal sealed class JobLostException() : Exception("The worker no longer holds the job.");
