using System.Runtime.CompilerServices;

namespace Flotilla.Node;

/// <summary>
/// The one timer for the periodic work of the process. Waking a thread costs more than most of that work. So long pauses end together at
/// a tick, and one thread of the pool runs their tasks in turn. If one of them blocks, the others run at the next tick. Thread-safe.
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
        atMs = isShared ? TickAfter(atMs - EarlyMs) : atMs + 1;
        lock (_gate)
        {
            _alarms[signal] = (atMs, isShared);
            WakeBy(atMs);
        }
    }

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
            // The next tick is set first, since the timer ignores an exception from the rest.
            var nextMs = _wakesAtMs = long.MaxValue;
            foreach (var (_, (atMs, _)) in _alarms)
            {
                nextMs = Math.Min(nextMs, atMs > nowMs ? atMs : TickAfter(nowMs));
            }

            WakeBy(nextMs);
            foreach (var (signal, (atMs, isShared)) in _alarms)
            {
                // A task that still waits from the last tick is behind one that blocks.
                if (atMs + (isShared ? TickMs : 0) <= nowMs)
                {
                    _alarms.Remove(signal); // This does not disturb the enumeration of this type.
                    signal.Set();
                }
            }
        }

        while (TakeDue(nowMs) is { } signal)
        {
            signal.Set(here: true);
        }
    }

    private AsyncSignal? TakeDue(long nowMs)
    {
        lock (_gate)
        {
            var due = _alarms.FirstOrDefault(alarm => alarm.Value.IsShared && alarm.Value.AtMs <= nowMs).Key;
            return due is not null && _alarms.Remove(due) ? due : null;
        }
    }
}
