using Flotilla.Contracts.Calls;

namespace Flotilla.Client;

/// <summary>
/// Decides when a watch continues at another endpoint, and when it ends. <see cref="FlotillaWatch"/> has the connections and the clock:
/// times count from the beginning of the watch.
/// </summary>
internal sealed class WatchRetryPolicy(FlotillaClientOptions options)
{
    private TimeSpan _lostAt;
    private TimeSpan? _leaderlessSince;
    private bool _isServed;
    private int _failedAttempts;
    private int _unusableAttempts;

    /// <summary>The pause before the next attempt. It grows from 0.1 to 1 s while all endpoints refuse.</summary>
    public TimeSpan Pause => TimeSpan.FromMilliseconds(100 * Math.Clamp(_failedAttempts / options.Endpoints.Count, 1, 10));

    /// <summary>Records that an event has arrived.</summary>
    /// <param name="now">The time.</param>
    /// <param name="isLed">For a heartbeat, whether all shards have a leader; null for a change.</param>
    public void Heard(TimeSpan now, bool? isLed)
    {
        _isServed = true;
        _unusableAttempts = 0;
        _leaderlessSince = isLed switch
        {
            true => null,
            false => _leaderlessSince ?? now,
            null => _leaderlessSince,
        };
    }

    /// <summary>
    /// Whether to probe another endpoint while the stream stays open, because this node may be partitioned from nodes that have a leader.
    /// Returns true again after each further interval.
    /// </summary>
    public bool TriesAnother(TimeSpan now)
    {
        if (options.Endpoints.Count < 2 || _leaderlessSince is not { } since || now - since < options.WatchSilence)
        {
            return false;
        }

        _leaderlessSince = now;
        return true;
    }

    /// <summary>
    /// Handles a broken stream or a refusal. Returns null if the watch should continue at the next endpoint. The timeout counts from the
    /// loss of the last stream, not from its last event. Every endpoint is tried at least once.
    /// </summary>
    public WatchEndedException? Lost(TimeSpan now, CallError error)
    {
        if (_isServed)
        {
            // A working stream has just broken, so the timeout and the count of attempts start again.
            _isServed = false;
            _lostAt = now;
            _leaderlessSince = null;
            _failedAttempts = 0;
            return null;
        }

        _failedAttempts++;
        if (FinalRefusals.IsOfAddress(error.Code))
        {
            _unusableAttempts++; // The endpoint has the wrong port, or TLS with it has failed.
        }

        var isFinalRefusal = error.Status is 400 or 401 or 403 or 404 or 410 or 501 || error.Code is "unsupported_in_mode";
        if (isFinalRefusal || _unusableAttempts >= options.Endpoints.Count)
        {
            return new WatchEndedException(CallOutcome.Failed, error);
        }

        return now - _lostAt > options.Timeout && _failedAttempts >= options.Endpoints.Count
            ? new WatchEndedException(CallOutcome.Unavailable, error)
            : null;
    }
}
