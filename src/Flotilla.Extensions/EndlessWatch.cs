using Flotilla.Client;
using Microsoft.Extensions.Logging;

namespace Flotilla.Extensions;

/// <summary>
/// Watches a prefix without values until it is disposed of, and restarts after any failure. The owner is notified of each change, or within
/// <see cref="LongestSilence"/> that changes may have been missed.
/// </summary>
/// <param name="database">The database.</param>
/// <param name="prefix">The prefix.</param>
/// <param name="changed">Takes each change, one at a time.</param>
/// <param name="missed">Called when a watch has begun, and twice a second while changes may not arrive. May run beside
/// <paramref name="changed"/>.</param>
/// <param name="logger">Returns the logger.</param>
internal sealed partial class EndlessWatch(
    IFlotillaDatabase database, string prefix, Action<FlotillaChange> changed, Action missed, Func<ILogger> logger) : IDisposable
{
    /// <summary>How long the watch may be silent before changes count as missed: three heartbeat intervals.</summary>
    public static readonly TimeSpan LongestSilence = TimeSpan.FromSeconds(3);

    private static readonly TimeSpan Pause = TimeSpan.FromMilliseconds(500);
    private static readonly FlotillaWatchOptions Options = new() { WithoutValues = true, Heartbeat = TimeSpan.FromSeconds(1) };

    private readonly CancellationTokenSource _closed = new();
    private readonly TaskCompletionSource _begun = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private long _lastHeartbeatAt;
    private int _isStarted;
    private volatile string? _failureCode;

    /// <summary>Measures the silence and the pauses.</summary>
    public TimeProvider Time { get; init; } = database.Clock();

    /// <summary>Why changes do not arrive; null if they do, or the watch has not been started.</summary>
    public string? Problem => IsSilent ? $"changes of {prefix} do not arrive{FailureSuffix}" : null;

    /// <summary>Ends when the first watch has begun.</summary>
    public Task Begun => _begun.Task;

    private string FailureSuffix => _failureCode is { } code ? $" ({code})" : "";

    private bool IsSilent =>
        Volatile.Read(ref _isStarted) == 1 && Time.GetElapsedTime(Volatile.Read(ref _lastHeartbeatAt)) > LongestSilence;

    /// <summary>Starts the watch, unless it has been started. Thread-safe.</summary>
    public void Start()
    {
        // Until the first heartbeat, the silence counts from the first call of this method.
        Interlocked.CompareExchange(ref _lastHeartbeatAt, Time.GetTimestamp(), 0);
        if (Interlocked.Exchange(ref _isStarted, 1) == 0)
        {
            Detached.Start(WatchAsync);
            var checks = new PeriodicTimer(Pause, Time);
            _closed.Token.Register(checks.Dispose);
            Detached.Start(() => NoticeSilenceAsync(checks));
        }
    }

    /// <inheritdoc/>
    public void Dispose() => _closed.Cancel();

    private async Task WatchAsync()
    {
        while (!_closed.IsCancellationRequested)
        {
            var hasBegun = false;
            try
            {
                await foreach (var change in database.WatchAsync(prefix, Options, _closed.Token))
                {
                    if (!hasBegun)
                    {
                        hasBegun = true;
                        _failureCode = null;
                        missed(); // Changes from before this watch began were not reported.
                        _begun.TrySetResult();
                    }

                    Dispatch(change);
                }
            }
            catch (Exception failure)
            {
                var reason = (failure as FlotillaException)?.Code ?? failure.GetType().Name;
                if (!_closed.IsCancellationRequested && reason != _failureCode)
                {
                    _failureCode = reason;
                    LogEnded(logger(), prefix, failure.Reason());
                }
            }

            await Task.Delay(Pause, Time, _closed.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    private void Dispatch(FlotillaChange change)
    {
        if (change.Kind == FlotillaChangeKind.Heartbeat)
        {
            Volatile.Write(ref _lastHeartbeatAt, Time.GetTimestamp());
        }
        else if (change.Kind != FlotillaChangeKind.Stalled)
        {
            changed(change);
        }
    }

    private async Task NoticeSilenceAsync(PeriodicTimer checks)
    {
        var wasSilent = false;
        while (await checks.WaitForNextTickAsync(CancellationToken.None))
        {
            var isSilent = IsSilent;
            if (isSilent)
            {
                missed();
            }

            if (isSilent && !wasSilent)
            {
                LogSilent(logger(), prefix);
            }
            else if (wasSilent && !isSilent)
            {
                LogBack(logger(), prefix);
            }

            wasSilent = isSilent;
        }
    }

    [LoggerMessage(1, LogLevel.Warning, "The watch of {Prefix} was interrupted and is restarting: {Reason}")]
    private static partial void LogEnded(ILogger logger, string prefix, string reason);

    [LoggerMessage(2, LogLevel.Warning,
        "Changes of {Prefix} do not arrive. Until they do, this process reads its records again twice a second. See flotilla status.")]
    private static partial void LogSilent(ILogger logger, string prefix);

    [LoggerMessage(3, LogLevel.Information, "Changes of {Prefix} arrive again.")]
    private static partial void LogBack(ILogger logger, string prefix);
}
