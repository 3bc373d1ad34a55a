using Medallion.Threading;

namespace Flotilla.Extensions.Locks;

/// <summary>A lock or semaphore in the many forms that DistributedLock's interfaces ask for.</summary>
/// <param name="name">The name.</param>
/// <param name="maxCount">The most holders at a time.</param>
/// <param name="tryAcquire">Returns null if the time is over first.</param>
internal sealed class NamedLock(string name, int maxCount, Func<TimeSpan, CancellationToken, Task<FlotillaLockHandle?>> tryAcquire)
    : IDistributedLock, IDistributedSemaphore
{
    public string Name => name;

    public int MaxCount => maxCount;

    public Task<FlotillaLockHandle?> TryTakeAsync(TimeSpan timeout, CancellationToken cancel)
    {
        if (timeout < TimeSpan.Zero && timeout != Timeout.InfiniteTimeSpan)
        {
            throw new ArgumentOutOfRangeException(nameof(timeout), timeout, "The time can't be negative.");
        }

        var isTooLongForTimer = timeout.TotalMilliseconds > int.MaxValue;
        return tryAcquire(isTooLongForTimer ? Timeout.InfiniteTimeSpan : timeout, cancel);
    }

    public async Task<FlotillaLockHandle> TakeAsync(TimeSpan? timeout, CancellationToken cancel) =>
        await TryTakeAsync(timeout ?? Timeout.InfiniteTimeSpan, cancel)
        ?? throw new TimeoutException($"The lock '{name}' was not free within {timeout}.");

    public async ValueTask<IDistributedSynchronizationHandle?> TryAcquireAsync(
        TimeSpan timeout = default, CancellationToken cancellationToken = default) => await TryTakeAsync(timeout, cancellationToken);

    public async ValueTask<IDistributedSynchronizationHandle> AcquireAsync(
        TimeSpan? timeout = null, CancellationToken cancellationToken = default) => await TakeAsync(timeout, cancellationToken);

    public IDistributedSynchronizationHandle? TryAcquire(TimeSpan timeout = default, CancellationToken cancellationToken = default) =>
        Detached.Wait(() => TryTakeAsync(timeout, cancellationToken));

    public IDistributedSynchronizationHandle Acquire(TimeSpan? timeout = null, CancellationToken cancellationToken = default) =>
        Detached.Wait(() => TakeAsync(timeout, cancellationToken));
}

/// <summary>The two sides of a reader-writer lock.</summary>
internal sealed class NamedReaderWriterLock(NamedLock read, NamedLock write) : IDistributedReaderWriterLock
{
    public string Name => read.Name;

    public IDistributedSynchronizationHandle? TryAcquireReadLock(
        TimeSpan timeout = default, CancellationToken cancellationToken = default) => read.TryAcquire(timeout, cancellationToken);

    public IDistributedSynchronizationHandle AcquireReadLock(
        TimeSpan? timeout = null, CancellationToken cancellationToken = default) => read.Acquire(timeout, cancellationToken);

    public ValueTask<IDistributedSynchronizationHandle?> TryAcquireReadLockAsync(
        TimeSpan timeout = default, CancellationToken cancellationToken = default) => read.TryAcquireAsync(timeout, cancellationToken);

    public ValueTask<IDistributedSynchronizationHandle> AcquireReadLockAsync(
        TimeSpan? timeout = null, CancellationToken cancellationToken = default) => read.AcquireAsync(timeout, cancellationToken);

    public IDistributedSynchronizationHandle? TryAcquireWriteLock(
        TimeSpan timeout = default, CancellationToken cancellationToken = default) => write.TryAcquire(timeout, cancellationToken);

    public IDistributedSynchronizationHandle AcquireWriteLock(
        TimeSpan? timeout = null, CancellationToken cancellationToken = default) => write.Acquire(timeout, cancellationToken);

    public ValueTask<IDistributedSynchronizationHandle?> TryAcquireWriteLockAsync(
        TimeSpan timeout = default, CancellationToken cancellationToken = default) => write.TryAcquireAsync(timeout, cancellationToken);

    public ValueTask<IDistributedSynchronizationHandle> AcquireWriteLockAsync(
        TimeSpan? timeout = null, CancellationToken cancellationToken = default) => write.AcquireAsync(timeout, cancellationToken);
}
