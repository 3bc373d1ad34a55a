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
    private readonly LogThrottle _throttle = new(backplane.Watch.Time);

    /// <summary>
    /// Reads an entry. If a write of its key is pending, the caller sees the value of that write, as if it had been done.
    /// </summary>
    public async Task<byte[]?> ReadAsync(string key, Func<CancellationToken, Task<byte[]?>> read, CancellationToken cancel)
    {
        // After an overflow of the pending writes, any record may be outdated, so each entry counts as removed. A pending removal is a
        // miss, except while the breaker is open: the read then fails below, like any other.
        var isPending = pending.TryRead(key, out var pendingValue) || (pending.HasOverflowed && !backplane.IsTag(key));
        if (isPending && (pendingValue is not null || !breaker.IsOpen))
        {
            pending.NoteMiss(key); // FusionCache may find this value expired.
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

    /// <summary>Writes an entry, or for no value removes it. If the cluster does not serve, this throws, and the write is kept.</summary>
    public async Task WriteAsync(string key, byte[]? value, TimeSpan? life, Func<Task> write)
    {
        var origin = pending.OriginOf(key, isRemoval: value is null);
        Task<bool>? attempt = null;
        try
        {
            // Three cases. If a write of the key is pending, this one must not overtake it, so it fails and is kept. If the application
            // wants to see exceptions, the write bypasses the breaker and waits as long as the client does. Otherwise the breaker guards
            // it. `attempt` stays null if the write was never started.
            await (pending.TryRead(key, out _) ? throw CircuitBreaker.Unavailable()
                : options.DefaultEntryOptions.ReThrowDistributedCacheExceptions ? attempt = AttemptAsync()
                : breaker.CallAsync(key, isWrite: true, () => attempt = AttemptAsync()));
        }
        catch (FlotillaException failure) when (failure.Outcome != CallOutcome.Failed)
        {
            pending.Add(key, value, life, attempt, origin);
            throw;
        }
        catch (Exception failure)
        {
            LogUnlessOutage(failure);
            throw;
        }

        async Task<bool> AttemptAsync()
        {
            await write();
            return true;
        }
    }

    /// <summary>Repeats pending writes, also during the outage: other shards may serve. Called again and again.</summary>
    public async Task RepeatWritesAsync()
    {
        if (!await pending.RepeatAsync())
        {
            await Task.Delay(CircuitBreaker.ProbePause, backplane.Watch.Time, backplane.Closed);
        }
    }

    private void LogUnlessOutage(Exception failure)
    {
        var isExpected = failure is OperationCanceledException or FlotillaException { Outcome: not CallOutcome.Failed };
        if (!isExpected && _throttle.Admits(failure))
        {
            LogRefused(logger, failure.Message);
        }
    }

    [LoggerMessage(27, LogLevel.Warning, "The hybrid cache can't read or write an entry. This is logged once a minute: {Reason}")]
    private static partial void LogRefused(ILogger logger, string reason);
}
