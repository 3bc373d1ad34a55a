using Flotilla.Contracts;
using Flotilla.Contracts.Queues;

namespace Flotilla.Client;

/// <summary>
/// The time of the shard that stores a queue. The clock asks the shard every few seconds, and counts on with this process's monotonic clock
/// in between (Cristian's algorithm). This machine's time of day is never used. Thread-safe.
/// </summary>
internal sealed class ShardClock(FlotillaClient client, QueueKeys queue)
{
    private const long MaxAgeMs = 5000;

    // Readings differ by their round-trip times. A larger difference means that the shard's clock was set back.
    private const long MaxJitterMs = 1000;

    private readonly TimeProvider _time = client.Options.TimeProvider;
    private readonly Lock _gate = new();
    private Task<Reading>? _reading;
    private long _requestedAtMs;
    private long _lastUpperBoundMs;

    /// <summary>Returns the bounds of the shard's present time.</summary>
    /// <exception cref="FlotillaException">The shard could not be asked.</exception>
    public async ValueTask<ShardTime> ReadAsync(CancellationToken cancel)
    {
        var reading = await RecentReading().WaitAsync(cancel).ConfigureAwait(false);
        if (reading.Error is { } error)
        {
            throw FlotillaException.Of(reading.Outcome, error);
        }

        lock (_gate)
        {
            // The shard read its clock between the request and the response. Both clocks drop fractions of a millisecond,
            // so the bounds are widened by 2 ms and 1 ms.
            var nowMs = _time.MonotonicMs();
            var latestMs = reading.TimeMs + (nowMs - reading.RequestedAtMs) + 2;
            var earliestMs = reading.TimeMs + Math.Max(0, nowMs - reading.ReceivedAtMs - 1);

            // Jobs that this client enqueues one after the other must keep their order when a new reading arrives.
            // So the upper bound never falls, unless the shard's clock was set back.
            var wasSetBack = latestMs < _lastUpperBoundMs - MaxJitterMs;
            _lastUpperBoundMs = wasSetBack ? latestMs : Math.Max(latestMs, _lastUpperBoundMs);
            return new ShardTime(earliestMs, _lastUpperBoundMs);
        }
    }

    private Task<Reading> RecentReading()
    {
        lock (_gate)
        {
            var nowMs = _time.MonotonicMs();
            var isUsable = _reading is { IsCompletedSuccessfully: true, Result.Error: null } && nowMs - _requestedAtMs < MaxAgeMs;
            var isInFlight = _reading is { IsCompleted: false };
            if (!isUsable && !isInFlight)
            {
                _requestedAtMs = nowMs;
                _reading = Task.Run(RequestAsync);
            }

            return _reading!;
        }
    }

    // A slow reading, as after a failover, is imprecise. So it is repeated once, as the next request is usually fast.
    private async Task<Reading> RequestAsync()
    {
        var first = await RequestOnceAsync().ConfigureAwait(false);
        var isSlow = first.Error is null && first.ReceivedAtMs - first.RequestedAtMs > MaxJitterMs / 10;
        return isSlow ? await RequestOnceAsync().ConfigureAwait(false) : first;
    }

    private async Task<Reading> RequestOnceAsync()
    {
        var requestedAtMs = _time.MonotonicMs();
        var (outcome, document, error) = await client.QueueTimeAsync(queue).ConfigureAwait(false);
        return new Reading(outcome, error, document?.TimeMs ?? 0, requestedAtMs, _time.MonotonicMs());
    }

    private sealed record Reading(CallOutcome Outcome, CallError? Error, long TimeMs, long RequestedAtMs, long ReceivedAtMs);
}

/// <summary>
/// The bounds of a shard's time, in Unix milliseconds. Due times count from the upper bound and are compared with the lower bound, so
/// that no job runs early.
/// </summary>
internal readonly record struct ShardTime(long EarliestMs, long LatestMs);
