namespace Flotilla.Node.Gateways.Watching;

/// <summary>
/// One timer for the timeouts of all watches. The runtime visits each of its timers several times a second, so a timer for each watch would
/// keep an idle node busy. An alarm can't be cancelled. Thread-safe.
/// </summary>
internal sealed class WatchAlarms
{
    private readonly Lock _gate = new();
    private readonly PriorityQueue<WatchWaiter, long> _byTime = new();
    private readonly ITimer _timer;

    public WatchAlarms() => _timer = Machine.Current.After(Timeout.InfiniteTimeSpan, WakeDueWaiters);

    /// <summary>Calls <see cref="WatchWaiter.OnAlarm"/> at a time of <see cref="Machine.NowMs"/>.</summary>
    public void Add(WatchWaiter waiter, long atMs)
    {
        lock (_gate)
        {
            var isEarliest = !_byTime.TryPeek(out _, out var earliestMs) || atMs < earliestMs;
            _byTime.Enqueue(waiter, atMs);
            if (isEarliest)
            {
                SetTimer(atMs);
            }
        }
    }

    private void WakeDueWaiters()
    {
        while (TakeDueWaiter() is { } waiter)
        {
            waiter.OnAlarm();
        }
    }

    /// <summary>Returns null if no alarm is due, and then sets the timer for the next one.</summary>
    private WatchWaiter? TakeDueWaiter()
    {
        lock (_gate)
        {
            if (!_byTime.TryPeek(out _, out var earliestMs))
            {
                return null;
            }

            if (earliestMs <= Machine.Current.NowMs)
            {
                return _byTime.Dequeue();
            }

            SetTimer(earliestMs);
            return null;
        }
    }

    private void SetTimer(long atMs) =>
        _timer.Change(TimeSpan.FromMilliseconds(Math.Max(1, atMs - Machine.Current.NowMs)), Timeout.InfiniteTimeSpan);
}
