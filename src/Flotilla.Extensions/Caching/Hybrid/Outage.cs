using Flotilla.Client;
using Microsoft.Extensions.Logging;
using ZiggyCreatures.Caching.Fusion;

namespace Flotilla.Extensions.Caching.Hybrid;

/// <summary>
/// The circuit breaker of a hybrid cache. After one call that the cluster has not served in time, all calls fail at once, and writes
/// become <see cref="PendingWrites"/>. That lasts until the cluster answers a read of the same key in time. Thread-safe.
/// </summary>
internal sealed partial class Outage(
    IFlotillaDatabase database, FlotillaBackplane backplane, PendingWrites pending, FusionCacheOptions options, ILogger logger)
{
    private static readonly TimeSpan DefaultTimeout = TimeSpan.FromMilliseconds(800);
    private static readonly TimeSpan ProbePause = TimeSpan.FromMilliseconds(250);

    private readonly TimeProvider _time = database.Clock();
    private string? _failedKey;

    /// <summary>The least time for which calls fail at once.</summary>
    public TimeSpan MinDuration { get; init; }

    private bool IsOn => Volatile.Read(ref _failedKey) is not null;

    private TimeSpan Timeout => options.DefaultEntryOptions.DistributedCacheHardTimeout is { Ticks: > 0 } own ? own : DefaultTimeout;

    /// <summary>Reads an entry. A pending write counts as done.</summary>
    public async Task<byte[]?> ReadAsync(string key, Func<CancellationToken, Task<byte[]?>> read, CancellationToken cancel)
    {
        if ((pending.TryRead(key, out var own) || (pending.HasOverflowed && !backplane.IsTag(key))) && (own is not null || !IsOn))
        {
            return own;
        }

        try
        {
            // Only the wait is cancelled. FusionCache's own time limits would else keep an outage from being noticed.
            return await (IsOn ? throw Unavailable() : TimedAsync(key, read(backplane.Closed))).WaitAsync(cancel);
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
            await (pending.TryRead(key, out _) ? throw Unavailable()
                : options.DefaultEntryOptions.ReThrowDistributedCacheExceptions ? attempt = AttemptAsync()
                : IsOn ? throw Unavailable()
                : TimedAsync(key, attempt = AttemptAsync()));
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

    /// <summary>Ends the outage if the cluster answers. Called again and again.</summary>
    public async Task ProbeAsync()
    {
        if (Volatile.Read(ref _failedKey) is { } key)
        {
            await Task.Delay(MinDuration > ProbePause ? MinDuration : ProbePause, _time, backplane.Closed);
            var began = _time.GetTimestamp();
            if (await AnswersAsync(key) && _time.GetElapsedTime(began) <= Timeout)
            {
                Volatile.Write(ref _failedKey, null);
                LogOver(logger);
            }
        }
    }

    /// <summary>Repeats pending writes, also during the outage: other shards may serve. Called again and again.</summary>
    public async Task RepeatWritesAsync()
    {
        if (!await pending.RepeatAsync())
        {
            await Task.Delay(ProbePause, _time, backplane.Closed);
        }
    }

    private static FlotillaException Unavailable() => new(
        CallOutcome.Unknown, "timeout", "timeout: the cluster has not answered the cache in time (a write may still happen)");

    private async Task<bool> AnswersAsync(string key)
    {
        try
        {
            await database.GetAsync(backplane.Entries + key, backplane.Closed);
            return true;
        }
        catch (FlotillaException failure)
        {
            return failure.Outcome == CallOutcome.Failed;
        }
    }

    private async Task<T> TimedAsync<T>(string key, Task<T> call)
    {
        try
        {
            return await call.WaitAsync(Timeout, _time, CancellationToken.None);
        }
        catch (TimeoutException)
        {
            Detached.Start(async () => await ((Task)call).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing));
            Begin(key, "no answer in time");
            throw Unavailable();
        }
        catch (FlotillaException failure) when (failure.Outcome != CallOutcome.Failed)
        {
            Begin(key, failure.Message);
            throw;
        }
    }

    private void Begin(string key, string reason)
    {
        if (Interlocked.CompareExchange(ref _failedKey, key, null) is null)
        {
            LogBegun(logger, reason);
        }
    }

    [LoggerMessage(22, LogLevel.Warning, "The hybrid cache goes on without the cluster until it answers. See flotilla status: {Reason}")]
    private static partial void LogBegun(ILogger logger, string reason);

    [LoggerMessage(23, LogLevel.Information, "The hybrid cache uses the cluster again.")]
    private static partial void LogOver(ILogger logger);
}
