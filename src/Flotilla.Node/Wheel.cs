using System.Runtime.CompilerServices;

namespace Flotilla.Node;

/// <summary>
/// A coalescing timer for all periodic tasks of the process. Waking a thread costs more than the work of most of these tasks, so the end of
/// a long pause is rounded to a common tick, and one thread of the pool runs all due tasks in turn. Thread-safe.
/// <para>Each pausing task has an alarm. An alarm is shared if it was rounded to a tick. A short pause is not rounded, and its task runs on
/// the thread pool. If a task blocks the thread of a tick, the next tick hands the tasks behind it to the thread pool.</para>
/// </summary>
internal sealed class Wheel
{
    /// <summary>The time between two ticks. Shorter pauses are exact.</summary>
    public const int TickMs = 250;

    /// <summary>A pause may end this much too early. So a task that takes some time does not miss its next tick.</summary>
    public const int EarlyMs = 25;

    private static readonly ConditionalWeakTable<Machine, Wheel> OfMachines = [];

    private readonly Lock _gate = new();
    private readonly Dictionary<AsyncSignal, (long AtMs, bool IsShared)> _alarms = [];
    private readonly ITimer _timer;
    private long _wakesAtMs = long.MaxValue;

    private Wheel(Machine machine) => _timer = machine.After(Timeout.InfiniteTimeSpan, Tick);

    /// <summary>Waits for a pause to end, or until the signal is set.</summary>
    public static async ValueTask PauseAsync(TimeSpan pause, AsyncSignal signal)
    {
        var wheel = OfMachines.GetValue(Machine.Current, static machine => new Wheel(machine));
        wheel.Set(signal, pause);
        await signal.WaitAsync();
        lock (wheel._gate)
        {
            wheel._alarms.Remove(signal);
        }
    }

    private static long TickAfter(long ms) => ((ms / TickMs) + 1) * TickMs;

    private void Set(AsyncSignal signal, TimeSpan pause)
    {
        var isShared = pause.TotalMilliseconds >= TickMs - EarlyMs;
        var atMs = Machine.Current.NowMs + (long)Math.Ceiling(pause.TotalMilliseconds);
        if (isShared)
        {
            atMs = TickAfter(atMs - EarlyMs);
        }
        else
        {
            atMs++; // NowMs is rounded down, so without this a short pause could end early.
        }

        lock (_gate)
        {
            _alarms[signal] = (atMs, isShared);
            WakeBy(atMs);
        }
    }

    // Makes the timer fire no later than the given time.
    private void WakeBy(long atMs)
    {
        if (atMs < _wakesAtMs)
        {
            _wakesAtMs = atMs;
            _timer.Change(TimeSpan.FromMilliseconds(Math.Clamp(atMs - Machine.Current.NowMs, 0, int.MaxValue)), Timeout.InfiniteTimeSpan);
        }
    }

    private void Tick()
    {
        var nowMs = Machine.Current.NowMs;
        lock (_gate)
        {
            // Set the timer first. The timer swallows exceptions, so one in the code below would otherwise stop all further ticks.
            ScheduleNextTick(nowMs);
            WakeOnThreadPool(nowMs);
        }

        // Run the tasks of this tick on this thread, one after the other, outside the lock.
        while (TakeDue(nowMs) is { } signal)
        {
            signal.Set(here: true);
        }
    }

    private void ScheduleNextTick(long nowMs)
    {
        _wakesAtMs = long.MaxValue;
        var nextMs = long.MaxValue;
        foreach (var (_, alarm) in _alarms)
        {
            // An alarm that is due now still asks for the next tick, in case its task gets stuck behind a task that blocks.
            var wantedAtMs = alarm.AtMs > nowMs ? alarm.AtMs : TickAfter(nowMs);
            nextMs = Math.Min(nextMs, wantedAtMs);
        }

        WakeBy(nextMs);
    }

    /// <summary>
    /// Hands two kinds of task to the thread pool: those whose short pause is over, and those whose shared alarm is a whole tick overdue,
    /// because an earlier task has blocked the thread of that tick.
    /// </summary>
    private void WakeOnThreadPool(long nowMs)
    {
        foreach (var (signal, alarm) in _alarms)
        {
            var handOverAtMs = alarm.IsShared ? alarm.AtMs + TickMs : alarm.AtMs;
            if (handOverAtMs <= nowMs)
            {
                _alarms.Remove(signal); // A Dictionary allows removals during an enumeration.
                signal.Set();
            }
        }
    }

    private AsyncSignal? TakeDue(long nowMs)
    {
        lock (_gate)
        {
            var due = _alarms.FirstOrDefault(alarm => alarm.Value.IsShared && alarm.Value.AtMs <= nowMs).Key;
            if (due is not null)
            {
                _alarms.Remove(due);
            }

            return due;
        }
    }
}
