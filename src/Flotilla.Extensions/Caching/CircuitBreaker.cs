using Flotilla.Client;
using Microsoft.Extensions.Logging;

namespace Flotilla.Extensions.Caching;

/// <summary>
/// The circuit breaker of a cache. After a read times out, all calls fail immediately. After a write times out, only writes do, because a
/// full node still serves reads. The circuit closes when the key's shard responds to a read in time. Thread-safe.
/// </summary>
internal sealed partial class CircuitBreaker(IFlotillaDatabase database, string prefix, ILogger logger, CancellationToken closed)
{
    /// <summary>The time between two attempts in the background.</summary>
    public static readonly TimeSpan ProbePause = TimeSpan.FromMilliseconds(250);

    private static readonly TimeSpan DefaultTimeout = TimeSpan.FromMilliseconds(800);

    private readonly TimeProvider _time = database.Clock();

    // The log is throttled, because a node that reads fast and writes slowly would open the circuit of writes again every second.
    private readonly LogThrottle _throttle = new(database.Clock(), perMinute: 2);
    private readonly Circuit _reads = new("reads and writes");
    private readonly Circuit _writes = new("writes");

    /// <summary>The minimum time for which the circuit stays open.</summary>
    public TimeSpan MinDuration { get; init; }

    /// <summary>Returns the application's timeout for a call, which applies only if it is positive.</summary>
    public Func<TimeSpan>? OwnTimeout { get; init; }

    /// <summary>Counts outages and skipped calls.</summary>
    public CacheMetrics? Metrics { get; init; }

    /// <summary>Whether reads fail at once.</summary>
    public bool IsOpen => _reads.IsOpen;

    private TimeSpan Timeout => OwnTimeout?.Invoke() is { Ticks: > 0 } ownTimeout ? ownTimeout : DefaultTimeout;

    /// <summary>The failure of a call that has not waited for its answer.</summary>
    public static FlotillaException Unavailable() => new(
        CallOutcome.Unknown, "timeout", "timeout: the cluster has not answered the cache in time (a write may still happen)");

    /// <summary>Runs a call about a key under the prefix, unless its circuit is open. A call that times out is not cancelled.</summary>
    public async Task<T> CallAsync<T>(string key, bool isWrite, Func<Task<T>> start)
    {
        var circuit = isWrite ? _writes : _reads;
        if (_reads.IsOpen || circuit.IsOpen)
        {
            Metrics?.CountSkipped();
            throw Unavailable();
        }

        var call = start();
        try
        {
            return await call.Observed().WaitAsync(Timeout, _time, CancellationToken.None);
        }
        catch (TimeoutException)
        {
            Open(circuit, key, "no answer in time");
            throw Unavailable();
        }
        catch (FlotillaException failure) when (failure is { Outcome: not CallOutcome.Failed, Exhausted: ExhaustedResource.None })
        {
            // A full quota or disk is no outage. It refuses at once, and removals still work.
            Open(circuit, key, failure.Reason());
            throw;
        }
    }

    private void Open(Circuit circuit, string key, string reason)
    {
        if (circuit.TryOpen())
        {
            Metrics?.CountOutage();
            var isLogged = _throttle.Admits(circuit.Calls);
            if (isLogged)
            {
                LogOpen(logger, prefix, circuit.Calls, reason);
            }

            Detached.Start(async () =>
            {
                await ProbeAsync(key, isLogged).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
                circuit.Close();
            });
        }
    }

    private async Task ProbeAsync(string key, bool isLogged)
    {
        // Wait until a probe is answered within the timeout. A slow answer does not end the outage.
        long began;
        do
        {
            await Task.Delay(MinDuration > ProbePause ? MinDuration : ProbePause, _time, closed);
            began = _time.GetTimestamp();
        }
        while (!await IsProbeAnsweredAsync(key) || _time.GetElapsedTime(began) > Timeout);

        if (isLogged)
        {
            LogClosed(logger, prefix);
        }
    }

    private async Task<bool> IsProbeAnsweredAsync(string key)
    {
        try
        {
            // Probes a missing key in the same slot, because a large value might never arrive in time. A key with a hash tag keeps its
            // slot if a character is appended. Any other key becomes the hash tag of the probe's key.
            var fullKey = prefix + key;
            var probeKey = fullKey.Contains('}', StringComparison.Ordinal) ? fullKey + "?" : $"{prefix}{{{fullKey}}}";
            await database.GetAsync(probeKey, closed);
            return true;
        }
        catch (FlotillaException failure)
        {
            return failure.Outcome == CallOutcome.Failed; // A final refusal is an answer too.
        }
    }

    [LoggerMessage(22, LogLevel.Warning, "The cache {Prefix} skips {Calls} until the cluster answers. See flotilla status: {Reason}")]
    private static partial void LogOpen(ILogger logger, string prefix, string calls, string reason);

    [LoggerMessage(23, LogLevel.Information, "The cache {Prefix} uses the cluster again.")]
    private static partial void LogClosed(ILogger logger, string prefix);

    /// <param name="Calls">The kind of calls that this circuit stops, for the log.</param>
    private sealed record Circuit(string Calls)
    {
        private bool _isOpen;

        public bool IsOpen => Volatile.Read(ref _isOpen);

        public bool TryOpen() => !Interlocked.Exchange(ref _isOpen, true);

        public void Close() => Volatile.Write(ref _isOpen, false);
    }
}
