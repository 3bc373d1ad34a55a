using Flotilla.Client;
using Microsoft.Extensions.Logging;
using ZiggyCreatures.Caching.Fusion;

namespace Flotilla.Extensions.Caching.Hybrid;

/// <summary>
/// Keeps the hybrid cache usable while the cluster is down. Reads and writes of the shared cache go through a circuit breaker, so that they
/// fail at once instead of waiting for timeouts. A write that fails for that reason is kept in <see cref="PendingWrites"/>, and is repeated
/// later. The hybrid cache is built on the library FusionCache, which makes these calls. Thread-safe.
/// </summary>
internal sealed partial class Outage(
    CircuitBreaker breaker, FlotillaBackplane backplane, PendingWrites pending, FusionCacheOptions options, ILogger logger)
{
    private static readonly TimeSpan FlushPause = TimeSpan.FromMilliseconds(20);

    private readonly LogThrottle _throttle = new(backplane.Watch.Time);
    private int _runningChanges; // The changes that are neither answered nor pending yet. Their callers may have stopped waiting.
    private long _reportedAsUnsent;

    /// <summary>How long a shutdown waits for the cluster.</summary>
    public required TimeSpan FlushTimeout { get; init; }

    // A change becomes pending before it stops running, so this order of the reads misses none.
    private long Unsent => Volatile.Read(ref _runningChanges) + pending.CountChanges();

    /// <summary>
    /// Reads an entry. If a write of its key is pending, the caller sees the value of that write, as if it had been done.
    /// </summary>
    public async Task<byte[]?> ReadAsync(string key, Func<CancellationToken, Task<byte[]?>> read, CancellationToken cancel)
    {
        // After an overflow of the pending writes, any record may be outdated, so each entry counts as removed. Records of tags are exempt.
        var isPending = pending.TryRead(key, out var pendingValue) || (pending.HasOverflowed && !backplane.IsTag(key));

        // A pending removal, whose value is null, is a miss. But while the breaker is open, that read fails below like any other.
        var isRemovalDuringOutage = isPending && pendingValue is null && breaker.IsOpen;
        if (isPending && !isRemovalDuringOutage)
        {
            pending.NoteMiss(key); // Even a value can be a miss for FusionCache, if the value has expired.
            return pendingValue;
        }

        try
        {
            // Only the wait is cancelled, and not the read. Otherwise FusionCache's own timeouts would hide an outage from the breaker.
            var value = await breaker.CallAsync(key, isWrite: false, () => read(backplane.Closed)).Observed().WaitAsync(cancel);
            if (value is null)
            {
                pending.NoteMiss(key);
            }

            return value;
        }
        catch (Exception failure)
        {
            pending.NoteMiss(key);
            LogUnlessOutage(failure);
            throw;
        }
    }

    /// <summary>
    /// Calls <paramref name="write"/>, which stores the value, or removes the entry if the value is null. If the cluster is unavailable,
    /// this method keeps the write for a later repetition, and throws.
    /// </summary>
    public async Task WriteAsync(string key, byte[]? value, TimeSpan? life, Func<Task> write)
    {
        var origin = pending.OriginOf(key, isRemoval: value is null);
        Task<bool>? attempt = null; // Stays null if the write is never started.
        var changes = origin == WriteOrigin.Fill ? 0 : 1;
        Interlocked.Add(ref _runningChanges, changes);
        try
        {
            if (pending.TryRead(key, out _))
            {
                // This write must not overtake the pending write of its key. So it fails, and becomes pending too.
                throw CircuitBreaker.Unavailable();
            }

            if (options.DefaultEntryOptions.ReThrowDistributedCacheExceptions)
            {
                // The application wants to see the real failure, so the write bypasses the breaker and waits as long as the client does.
                await StartAttempt();
            }
            else
            {
                await breaker.CallAsync(key, isWrite: true, StartAttempt);
            }
        }
        catch (FlotillaException failure) when (failure.Outcome != CallOutcome.Failed)
        {
            pending.Add(key, value, life, attempt, origin);

            // Without room for its record, the invalidation of a tag waits until an operator acts.
            var isStuck = failure.Exhausted != ExhaustedResource.None && backplane.IsTag(key);
            if ((pending.MaxKeys is null || isStuck) && origin == WriteOrigin.Change)
            {
                LogLostChange(failure);
            }

            throw;
        }
        catch (FlotillaException refusal) when (origin == WriteOrigin.Change && (refusal.Code is not "too_large" || backplane.IsTag(key)))
        {
            // A value that is too large is no such loss, because SharedEntries has then deleted the old one.
            LogLostChange(refusal);
            throw;
        }
        catch (Exception failure)
        {
            LogUnlessOutage(failure);
            throw;
        }
        finally
        {
            Interlocked.Add(ref _runningChanges, -changes);
        }

        Task<bool> StartAttempt()
        {
            attempt = AttemptAsync();
            return attempt;
        }

        // The result has no meaning. The breaker accepts only calls that have one.
        async Task<bool> AttemptAsync()
        {
            await write();
            return true;
        }
    }

    /// <summary>Runs one round of repeating pending writes. Rounds also run during an outage, as some shards may be available.</summary>
    public async Task RepeatWritesAsync()
    {
        if (!await pending.RepeatAsync())
        {
            await Task.Delay(CircuitBreaker.ProbePause, backplane.Watch.Time, backplane.Closed);
        }
    }

    /// <summary>
    /// Waits until the application's changes have reached the cluster, for <see cref="FlushTimeout"/> at most. Logs an error if some have
    /// not. Never throws.
    /// </summary>
    public async Task FlushAsync(CancellationToken cancel)
    {
        var time = backplane.Watch.Time;
        var began = time.GetTimestamp();
        while (Unsent > 0 && !cancel.IsCancellationRequested && time.GetElapsedTime(began) < FlushTimeout)
        {
            await Task.Delay(FlushPause, time, cancel).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }

        var unsent = Unsent;
        Volatile.Write(ref _reportedAsUnsent, unsent);
        if (unsent > 0)
        {
            LogUnsent(logger, unsent, backplane.Entries);
        }
    }

    /// <summary>Flushes when the cache is disposed of, unless an earlier flush has given up on the same changes.</summary>
    public void Flush()
    {
        if (Unsent > Volatile.Read(ref _reportedAsUnsent))
        {
            Detached.Wait(() => FlushAsync(backplane.Closed));
        }
    }

    private void LogLostChange(FlotillaException failure)
    {
        if (_throttle.Admits($"lost {failure.Code}"))
        {
            LogLost(logger, backplane.Entries, failure.Reason());
        }
    }

    private void LogUnlessOutage(Exception failure)
    {
        var isExpected = failure is OperationCanceledException or FlotillaException { Outcome: not CallOutcome.Failed };
        if (!isExpected && _throttle.Admits(failure))
        {
            LogRefused(logger, failure.Reason());
        }
    }

    [LoggerMessage(27, LogLevel.Warning, "The hybrid cache can't read or write an entry. This is logged once a minute: {Reason}")]
    private static partial void LogRefused(ILogger logger, string reason);

    [LoggerMessage(28, LogLevel.Error,
        "The hybrid cache is shutting down, and {Count} removals or writes have not reached the cluster. Other processes may serve the old "
        + "values until they expire. To invalidate them, run: flotilla del --prefix {Prefix}")]
    private static partial void LogUnsent(ILogger logger, long count, string prefix);

    [LoggerMessage(29, LogLevel.Error,
        "A removal or write in the hybrid cache {Prefix} has failed, so other processes may serve the old value. "
        + "This is logged once a minute: {Reason}")]
    private static partial void LogLost(ILogger logger, string prefix, string reason);
}
