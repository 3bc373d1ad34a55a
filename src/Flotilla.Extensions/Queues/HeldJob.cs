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
    private readonly SemaphoreSlim _turn = new(1);
    private readonly CancellationTokenSource _expired;
    private readonly CancellationTokenSource _disposed = new();

    // Null once the job has ended or is lost.
    private StoredJob? _job;

    /// <summary>Starts to renew the lease of a job whose claim was sent at the timestamp <paramref name="claimedAt"/>.</summary>
    public HeldJob(JobStore store, StoredJob job, TimeSpan lease, long claimedAt, WorkerLog log)
    {
        _store = store;
        _job = job;
        _lease = lease;
        _log = log;
        _expired = new CancellationTokenSource(TimeUntil(lease, claimedAt), store.Time);
        Expired = _expired.Token;
        _ = KeepAsync(claimedAt);
    }

    /// <summary>Cancelled when the lease has expired without a renewal, so that another worker may be running the job.</summary>
    public CancellationToken Expired { get; }

    /// <summary>Whether a write that ends the job may have taken effect without a response. The job then only seems to be lost.</summary>
    public bool IsInDoubt { get; private set; }

    /// <summary>Commits a handler's batch and completes the job, unless one of the batch's own checks fails.</summary>
    /// <exception cref="JobLostException">This process no longer holds the job.</exception>
    public async ValueTask<CommitResult> CompleteAsync(AtomicBatch batch, CancellationToken cancel)
    {
        CommitResult? result = null;
        await WriteAsync(CompleteOnceAsync, cancel);
        return result ?? throw new JobLostException();

        async Task CompleteOnceAsync(StoredJob job)
        {
            result = await _store.CompleteAsync(job, batch, cancel);
            _job = result is { Committed: false } ? job : null;
        }
    }

    /// <summary>Ends the job with a move, such as that of a failed attempt. False if this process no longer holds the job.</summary>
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

    // Runs a write in its turn, unless the job is lost. An outage or a full quota is waited out, so that the handler need not run again.
    private async Task WriteAsync(Func<StoredJob, Task> write, CancellationToken cancel)
    {
        while (true)
        {
            await _turn.WaitAsync(cancel);
            try
            {
                await (_job is { } job ? write(job) : Task.CompletedTask);
                return;
            }
            catch (FlotillaException failure) when (failure.Outcome != CallOutcome.Failed)
            {
                IsInDoubt |= failure.Outcome == CallOutcome.Unknown;
                _log.WriteIsDelayed(failure);
            }
            finally
            {
                _turn.Release();
            }

            await Task.Delay(RetryPause, _store.Time, cancel);
        }
    }

    private async Task KeepAsync(long renewedAt)
    {
        var stop = _disposed.Token;
        while (true)
        {
            await Task.Delay(TimeUntil(_lease / 3, renewedAt), _store.Time, stop).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            if (stop.IsCancellationRequested)
            {
                return;
            }

            try
            {
                await WriteAsync(RenewOnceAsync, stop);
            }
            catch (Exception failure)
            {
                if (!stop.IsCancellationRequested)
                {
                    _log.CannotRenew(failure);
                }

                return;
            }

            if (_job is null)
            {
                return;
            }
        }

        async Task RenewOnceAsync(StoredJob job)
        {
            renewedAt = _store.Time.GetTimestamp();
            _job = await _store.RenewAsync(job, _lease, stop);
            ExpireAfter(_job is null ? TimeSpan.Zero : TimeUntil(_lease, renewedAt));
        }
    }

    private TimeSpan TimeUntil(TimeSpan duration, long since) =>
        TimeSpan.FromTicks(Math.Max(0, (duration - _store.Time.GetElapsedTime(since)).Ticks));

#pragma warning disable RS0030 // The source was made with the clock of the store.
    private void ExpireAfter(TimeSpan time) => _expired.CancelAfter(time);
#pragma warning restore RS0030
}

/// <summary>Ends a handler's transaction, because its worker no longer holds the job.</summary>
internal sealed class JobLostException() : Exception("The worker no longer holds the job.");
