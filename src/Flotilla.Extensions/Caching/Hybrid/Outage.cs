using Flotilla.Client;
using ZiggyCreatures.Caching.Fusion;

namespace Flotilla.Extensions.Caching.Hybrid;

/// <summary>Reads and writes of a hybrid cache that fail fast. Writes then become <see cref="PendingWrites"/>. Thread-safe.</summary>
internal sealed class Outage(CircuitBreaker breaker, FlotillaBackplane backplane, PendingWrites pending, FusionCacheOptions options)
{
    /// <summary>Reads an entry. A pending write counts as done.</summary>
    public async Task<byte[]?> ReadAsync(string key, Func<CancellationToken, Task<byte[]?>> read, CancellationToken cancel)
    {
        var isPending = pending.TryRead(key, out var own) || (pending.HasOverflowed && !backplane.IsTag(key));
        if (isPending && (own is not null || !breaker.IsOpen))
        {
            return own;
        }

        try
        {
            // Only the wait is cancelled. FusionCache's own time limits would else keep an outage from being noticed.
            return await breaker.CallAsync(key, isWrite: false, () => read(backplane.Closed)).WaitAsync(cancel);
        }
        catch (Exception)
        {
            pending.NoteFailedRead(key);
            throw;
        }
    }

    /// <summary>Writes an entry, or for no value removes it. If the cluster does not serve, this throws, and the write is kept.</summary>
    public async Task WriteAsync(string key, byte[]? value, TimeSpan? life, Func<Task> write)
    {
        Task<bool>? attempt = null;
        try
        {
            // A write must not overtake a pending one of its key. Callers that want to know the outcome wait as long as the client does.
            await (pending.TryRead(key, out _) ? throw CircuitBreaker.Unavailable()
                : options.DefaultEntryOptions.ReThrowDistributedCacheExceptions ? attempt = AttemptAsync()
                : breaker.CallAsync(key, isWrite: true, () => attempt = AttemptAsync()));
        }
        catch (FlotillaException failure) when (failure.Outcome != CallOutcome.Failed)
        {
            pending.Add(key, value, life, attempt);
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
}
