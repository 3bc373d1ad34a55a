using Flotilla.Client;
using Medallion.Threading;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Abstractions;

namespace Flotilla.Extensions.Locks;

/// <summary>
/// Provides distributed locks, semaphores, reader-writer locks and leader election. Every handle is a <see cref="FlotillaLockHandle"/>.
/// Locks are not reentrant, and waiters acquire them in order of arrival. Thread-safe; create one instance for each process.
/// </summary>
public sealed partial class FlotillaLocks
    : IDistributedLockProvider, IDistributedSemaphoreProvider, IDistributedReaderWriterLockProvider, IDisposable
{
    // All records of a lock share a key prefix, its folder, and the rest of a key is its part (see LockStore). These are the longest parts
    // of a lock and of a reader-writer lock. A folder must be short enough to leave space for them in a key.
    private const string LongestLockPart = "fence-of-lock";
    private static readonly string LongestReaderPart = $"reader-{Guid.Empty:N}";
    private static readonly TimeSpan RetryPause = TimeSpan.FromSeconds(1);

    private readonly LockStore _store;
    private readonly Waiters _waiters;
    private readonly FenceSweeper _sweeper;

    /// <summary>
    /// Creates a lock provider that stores its locks in the specified database. Null options select the defaults, and a null logger
    /// disables logging.
    /// </summary>
    public FlotillaLocks(IFlotillaDatabase database, FlotillaLockOptions? options = null, ILogger<FlotillaLocks>? logger = null)
        : this(database, options ?? new FlotillaLockOptions(), logger, database.Clock())
    {
    }

    /// <summary>Creates a provider with its own clock, and its own time to live for tickets.</summary>
    internal FlotillaLocks(
        IFlotillaDatabase database, FlotillaLockOptions options, ILogger<FlotillaLocks>? logger, TimeProvider time,
        TimeSpan? ticketLife = null)
    {
        ArgumentNullException.ThrowIfNull(database);
        _store = new LockStore(database, options.Prefix, options.Lease, time, logger ?? NullLogger<FlotillaLocks>.Instance);
        _waiters = new Waiters(_store with { TicketLife = ticketLife ?? _store.TicketLife });
        _sweeper = new FenceSweeper(_store);
    }

    internal EndlessWatch Watch => _waiters.Watch;

    /// <summary>Whether disposal releases all held locks. Set for the application's service, which is disposed of at shutdown.</summary>
    internal bool ReleasesOnDispose { get; init; }

    /// <summary>
    /// Acquires the lock with the specified name, waiting until it is free. If <c>timeout</c> is null, the method waits indefinitely.
    /// Dispose of the returned handle to release the lock.
    /// </summary>
    /// <exception cref="TimeoutException">The lock did not become free within the timeout.</exception>
    /// <exception cref="FlotillaException">The cluster is unavailable or rejected the request.</exception>
    public Task<FlotillaLockHandle> AcquireAsync(string name, TimeSpan? timeout = null, CancellationToken cancel = default) =>
        Lock(name).TakeAsync(timeout, cancel);

    /// <summary>
    /// Tries to acquire the lock with the specified name. Returns null if the lock does not become free within <c>timeout</c>. The default
    /// timeout is zero, which does not wait. Dispose of the returned handle to release the lock.
    /// </summary>
    /// <exception cref="FlotillaException">The cluster is unavailable or rejected the request.</exception>
    public Task<FlotillaLockHandle?> TryAcquireAsync(string name, TimeSpan timeout = default, CancellationToken cancel = default) =>
        Lock(name).TryTakeAsync(timeout, cancel);

    /// <summary>
    /// Returns a human-readable description of the machine and process that hold a lock or lead an election; null if the lock is free.
    /// </summary>
    public ValueTask<string?> HolderOfAsync(string name, CancellationToken cancel = default) =>
        _store.Database.GetStringAsync(_store.FolderOf(name, LongestLockPart) + "lock", cancel);

    /// <summary>
    /// Takes part in a leader election: waits for the lock, and runs <paramref name="work"/> while this process holds it. If the lock is
    /// lost, the work is cancelled and the method waits for the lock again. It also waits again if the work throws because the cluster is
    /// unavailable or a fenced write failed.
    /// </summary>
    /// <param name="name">The name of the lock.</param>
    /// <param name="work">The work of the leader. If it completes or throws any other exception, this method does the same.</param>
    /// <param name="cancel">Cancels the wait or the work.</param>
    public async Task LeadAsync(string name, Func<FlotillaLockHandle, CancellationToken, Task> work, CancellationToken cancel = default)
    {
        ArgumentNullException.ThrowIfNull(work);
        var throttle = new LogThrottle(_store.Time);
        while (true)
        {
            try
            {
                if (await LeadOnceAsync(name, work, cancel))
                {
                    return;
                }
            }
            catch (FlotillaException failure) when (failure.Outcome != CallOutcome.Failed)
            {
                if (throttle.Admits(failure))
                {
                    LogNoElection(_store.Logger, failure.Reason());
                }

                await Task.Delay(RetryPause, _store.Time, cancel);
            }
        }
    }

    /// <inheritdoc/>
    public IDistributedLock CreateLock(string name) => Lock(name);

    /// <inheritdoc/>
    public IDistributedSemaphore CreateSemaphore(string name, int maxCount)
    {
        ArgumentOutOfRangeException.ThrowIfNegativeOrZero(maxCount);
        var longestPart = $"fence-of-seat-{maxCount - 1}";
        return CreateNamedLock(name, maxCount, Claim.Seat, longestPart, folder => _store.TrySitAsync(folder, maxCount));
    }

    /// <inheritdoc/>
    public IDistributedReaderWriterLock CreateReaderWriterLock(string name) => new NamedReaderWriterLock(
        CreateNamedLock(name, int.MaxValue, Claim.Read, LongestReaderPart, _store.TryReadAsync),
        CreateMeasuredLock(
            name, 1, Claim.Write, (timeout, cancel) => AcquireWriteLockAsync(_store.FolderOf(name, LongestReaderPart), timeout, cancel)));

    /// <summary>
    /// Cancels all pending acquisitions. Locks that are held stay held, except in the instance that <c>WithLocks</c> registers, which
    /// releases them.
    /// </summary>
    public void Dispose()
    {
        _sweeper.Dispose();
        _waiters.Dispose();
        if (ReleasesOnDispose)
        {
            Detached.Wait(() => Task.WhenAll(_store.Held.All.Select(static lease => lease.AbandonAsync())));
        }
    }

    private static async Task ReleaseIfAcquiredAsync(Task<FlotillaLockHandle?> abandoned)
    {
        await ((Task)abandoned).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        if (abandoned.IsCompletedSuccessfully && await abandoned is { } handle)
        {
            await handle.DisposeAsync();
        }
    }

    private NamedLock Lock(string name) =>
        CreateNamedLock(name, 1, Claim.Lock, LongestLockPart, folder => _store.TryTakeAsync(folder, "lock"));

    private NamedLock CreateNamedLock(
        string name, int maxCount, Claim claim, string longestPart, Func<string, Task<FlotillaLockHandle?>> take)
    {
        var folder = _store.FolderOf(name, longestPart);
        return CreateMeasuredLock(
            name, maxCount, claim, (timeout, cancel) => WaitAndTakeAsync(folder, claim, () => take(folder), timeout, cancel));
    }

    private NamedLock CreateMeasuredLock(
        string name, int maxCount, Claim claim, Func<TimeSpan, CancellationToken, Task<FlotillaLockHandle?>> acquire) =>
        new(name, maxCount, (timeout, cancel) => MeasuredWait.RunAsync(claim.Kind, _store.Time, () => acquire(timeout, cancel)));

    /// <summary>Returns false if the lock was lost before the work had ended.</summary>
    private async Task<bool> LeadOnceAsync(string name, Func<FlotillaLockHandle, CancellationToken, Task> work, CancellationToken cancel)
    {
        await using var handle = await AcquireAsync(name, timeout: null, cancel);
        var lost = handle.HandleLostToken;
        using var leading = CancellationTokenSource.CreateLinkedTokenSource(lost, cancel);
        try
        {
            await work(handle, leading.Token);
            return !lost.IsCancellationRequested;
        }
        catch (OperationCanceledException) when (lost.IsCancellationRequested)
        {
            return false;
        }
        catch (FlotillaException failure) when (failure.FailedCheck == handle.FenceCheck)
        {
            return false;
        }
    }

    private async Task<FlotillaLockHandle?> WaitAndTakeAsync(
        string folder, Claim claim, Func<Task<FlotillaLockHandle?>> take, TimeSpan timeout, CancellationToken cancel)
    {
        _sweeper.Start();
        FlotillaLockHandle? handle = null;
        await _waiters.UntilAsync(folder, claim, AttemptAsync, timeout, cancel);
        return handle;

        async Task<bool> AttemptAsync()
        {
            var taking = take();
            try
            {
                handle = await taking.WaitAsync(cancel);
                return handle is not null;
            }
            catch (OperationCanceledException)
            {
                // The attempt itself can't be cancelled, so release the lock if it still succeeds.
                Detached.Start(() => ReleaseIfAcquiredAsync(taking));
                throw;
            }
        }
    }

    /// <summary>Takes the writer's lease, which keeps new readers out, and then waits until the present readers have left.</summary>
    private async Task<FlotillaLockHandle?> AcquireWriteLockAsync(string folder, TimeSpan timeout, CancellationToken cancel)
    {
        var began = _store.Time.GetTimestamp();
        while (await WaitAndTakeAsync(folder, Claim.Write, () => _store.TryTakeAsync(folder, "writer"), TimeLeft(), cancel) is { } handle)
        {
            var isAcquired = false;
            try
            {
                if (!await _waiters.UntilAsync(folder, claim: null, () => _store.HasNoReadersAsync(folder, cancel), TimeLeft(), cancel))
                {
                    return null;
                }

                // The lease may have been lost during the wait for the readers. The loop then takes it again.
                isAcquired = !handle.HandleLostToken.IsCancellationRequested;
                if (isAcquired)
                {
                    return handle;
                }
            }
            finally
            {
                if (!isAcquired)
                {
                    await handle.DisposeAsync();
                }
            }
        }

        return null;

        TimeSpan TimeLeft()
        {
            var isInfinite = timeout < TimeSpan.Zero;
            return isInfinite ? timeout : TimeSpan.FromTicks(Math.Max(0, (timeout - _store.Time.GetElapsedTime(began)).Ticks));
        }
    }

    [LoggerMessage(32, LogLevel.Warning, "This process can't take part in an election, and tries again: {Reason}")]
    private static partial void LogNoElection(ILogger logger, string reason);
}
