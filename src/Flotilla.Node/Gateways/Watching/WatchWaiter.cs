namespace Flotilla.Node.Gateways.Watching;

/// <summary>
/// Lets the reader of one watch sleep until it is woken, a timeout ends, or a token is cancelled. A node has thousands of these, and each
/// waits again after every event and heartbeat. So a wait allocates nothing, and reuses the alarm and the token's registration of the
/// previous wait. A wait may end early.
/// </summary>
/// <param name="alarms">Ends the waits at their timeouts.</param>
internal sealed class WatchWaiter(WatchAlarms alarms) : IDisposable
{
    private const long Never = long.MaxValue;

    private readonly AsyncSignal _signal = new();
    private CancellationTokenRegistration _cancellation;
    private long _alarmAtMs = Never;

    /// <summary>Ends the present wait, or the next one if nobody waits. Any thread.</summary>
    public void Wake() => _signal.Set();

    /// <summary>Called by <see cref="WatchAlarms"/>.</summary>
    public void OnAlarm()
    {
        // In this order, a wait that has relied on this alarm is always woken.
        Volatile.Write(ref _alarmAtMs, Never);
        Wake();
    }

    /// <summary>Waits, and never throws. One caller at a time.</summary>
    public ValueTask WaitAsync(TimeSpan timeout, CancellationToken cancellation)
    {
        if (cancellation != _cancellation.Token)
        {
            _cancellation.Dispose();
            _cancellation = cancellation.Register(Wake);
        }

        // The clock is read in whole milliseconds, so two waits for the same moment can differ by one.
        var endsAtMs = Machine.Current.NowMs + (long)Math.Ceiling(timeout.TotalMilliseconds);
        if (endsAtMs + 1 < Volatile.Read(ref _alarmAtMs))
        {
            Volatile.Write(ref _alarmAtMs, endsAtMs);
            alarms.Add(this, endsAtMs);
        }

        return cancellation.IsCancellationRequested ? ValueTask.CompletedTask : _signal.WaitAsync();
    }

    /// <inheritdoc/>
    public void Dispose() => _cancellation.Dispose();
}
