namespace Flotilla.Testing;

/// <summary>What a <see cref="ManualClock"/> does with a pause, which is a <c>Task.Delay</c>.</summary>
public enum Pauses
{
    /// <summary>The pause ends when the test has moved the clock that far.</summary>
    Held,

    /// <summary>The clock jumps to the end of the pause at once. For simulated nodes, which need no real time.</summary>
    Skipped,

    /// <summary>
    /// The pause takes its real time, and then the clock jumps to its end. For real servers. The date is the real one, and periodic timers
    /// fire in real time.
    /// </summary>
    Slept,
}

/// <summary>
/// A clock for clients that use real sockets. It does not advance while they work, and a time limit expires only in <see cref="Advance"/>.
/// So no test depends on how busy the machine is. Thread-safe.
/// </summary>
public class ManualClock(Pauses pauses = Pauses.Held) : TimeProvider
{
    private readonly DateTimeOffset _start = DateTimeOffset.FromUnixTimeSeconds(DateTimeOffset.UtcNow.ToUnixTimeSeconds());
    private readonly Lock _gate = new();
    private readonly HashSet<ManualTimer> _set = [];
    private TaskCompletionSource _changed = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private long _ticks;

    /// <summary>How far the clock has moved.</summary>
    public TimeSpan Elapsed => TimeSpan.FromTicks(Volatile.Read(ref _ticks));

    /// <summary>In how long each timer that is set fires, the earliest first.</summary>
    public IReadOnlyList<TimeSpan> Timers
    {
        get
        {
            lock (_gate)
            {
                return [.. _set.Select(timer => TimeSpan.FromTicks(timer.Due - _ticks)).Order()];
            }
        }
    }

    public override long TimestampFrequency => TimeSpan.TicksPerSecond;

    // Like a machine's clock it does not begin at 0, which callers take for "never".
    public override long GetTimestamp() => TimeSpan.TicksPerDay + Elapsed.Ticks;

    public override DateTimeOffset GetUtcNow() => pauses == Pauses.Slept ? base.GetUtcNow() : _start + Elapsed;

    /// <summary>Moves the clock, and then fires the timers that are due, on this thread. A periodic one fires once.</summary>
    public void Advance(TimeSpan time)
    {
        List<ManualTimer> due;
        lock (_gate)
        {
            Volatile.Write(ref _ticks, _ticks + time.Ticks);
            due = [.. _set.Where(timer => timer.Due <= _ticks).OrderBy(static timer => timer.Due)];
            due.ForEach(static timer => timer.Set(timer.Period));
        }

        due.ForEach(static timer => timer.Fire());
    }

    /// <summary>Waits until a timer is set to fire in exactly this time.</summary>
    public async Task TimerAsync(TimeSpan dueIn)
    {
        using var never = new CancellationTokenSource(TimeSpan.FromMinutes(2));
        for (var changed = Volatile.Read(ref _changed); !Timers.Contains(dueIn); changed = Volatile.Read(ref _changed))
        {
            await changed.Task.WaitAsync(never.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            if (never.IsCancellationRequested)
            {
                throw new TimeoutException($"No timer fires in {dueIn}, only in: {string.Join(", ", Timers)}");
            }
        }
    }

    /// <summary>Waits until a timer is set to fire in exactly this time, and lets the time pass.</summary>
    public async Task PassAsync(TimeSpan time)
    {
        await TimerAsync(time);
        Advance(time);
    }

    public override ITimer CreateTimer(TimerCallback callback, object? state, TimeSpan dueTime, TimeSpan period)
    {
        if (pauses == Pauses.Slept && period > TimeSpan.Zero)
        {
            return base.CreateTimer(callback, state, dueTime, period);
        }

        // Only its state tells the timer of Task.Delay from the others.
        var isPause = state?.GetType().Name.StartsWith("DelayPromise", StringComparison.Ordinal) == true;
        var end = (Elapsed + dueTime).Ticks;
        var timer = new ManualTimer(this, () => callback(state));
        if (!isPause || pauses == Pauses.Held || dueTime == Timeout.InfiniteTimeSpan)
        {
            timer.Change(dueTime, period);
        }
        else if (pauses == Pauses.Slept)
        {
            return base.CreateTimer(EndPause, state, dueTime, period);
        }
        else
        {
            EndPause(state);
        }

        return timer;

        void EndPause(object? state)
        {
            lock (_gate)
            {
                Volatile.Write(ref _ticks, Math.Max(_ticks, end));
            }

            callback(state);
        }
    }

    private sealed class ManualTimer(ManualClock clock, Action fire) : ITimer
    {
        private bool _isDisposed;

        public long Due { get; private set; }

        public TimeSpan Period { get; private set; }

        public void Fire() => fire();

        public void Set(TimeSpan dueTime)
        {
            Due = clock._ticks + dueTime.Ticks;
            _ = _isDisposed || dueTime == Timeout.InfiniteTimeSpan ? clock._set.Remove(this) : clock._set.Add(this);
            Interlocked.Exchange(ref clock._changed, new(TaskCreationOptions.RunContinuationsAsynchronously)).SetResult();
        }

        public bool Change(TimeSpan dueTime, TimeSpan period)
        {
            lock (clock._gate)
            {
                Period = period == TimeSpan.Zero ? Timeout.InfiniteTimeSpan : period;
                Set(dueTime);
                return !_isDisposed;
            }
        }

        public void Dispose()
        {
            _isDisposed = true;
            Change(Timeout.InfiniteTimeSpan, Timeout.InfiniteTimeSpan);
        }

        public ValueTask DisposeAsync()
        {
            Dispose();
            return default;
        }
    }
}
