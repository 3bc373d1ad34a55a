namespace Flotilla.Node;

/// <summary>
/// The one timer for the periodic work of the process. Waking a thread costs more than most of that work. So long pauses end together at
/// a tick, and one thread of the pool runs their tasks in turn. If one of them blocks, the others run at the next tick. Thread-safe.
/// </summary>
internal static class Wheel
{
    /// <summary>The time between two ticks. Shorter pauses are exact.</summary>
    public const int TickMs = 250;

    /// <summary>A pause may end this much too early. So a task that takes some time does not miss its next tick.</summary>
    public const int EarlyMs = 25;

    private static readonly object Gate = new();
    private static readonly Dictionary<AsyncSignal, (long AtMs, bool IsShared)> Alarms = [];
    private static long _wakesAtMs = long.MaxValue;

    static Wheel() => new Thread(Run) { IsBackground = true, Name = "wheel" }.Start();

    private static long NowMs => NodeClock.Now.Microseconds / 1000;

    /// <summary>Waits for a pause to end, or until the signal is set.</summary>
    public static async ValueTask PauseAsync(TimeSpan pause, AsyncSignal signal)
    {
        Set(signal, pause);
        await signal.WaitAsync();
        lock (Gate)
        {
            Alarms.Remove(signal);
        }
    }

    private static void Set(AsyncSignal signal, TimeSpan pause)
    {
        var isShared = pause.TotalMilliseconds >= TickMs - EarlyMs;
        var atMs = NowMs + (long)Math.Ceiling(pause.TotalMilliseconds);
        atMs = isShared ? TickAfter(atMs - EarlyMs) : atMs + 1;
        lock (Gate)
        {
            Alarms[signal] = (atMs, isShared);
            if (atMs < _wakesAtMs)
            {
                _wakesAtMs = atMs;
                Monitor.Pulse(Gate);
            }
        }
    }

    private static long TickAfter(long ms) => ((ms / TickMs) + 1) * TickMs;

    private static void Run()
    {
        lock (Gate)
        {
            while (true)
            {
                _wakesAtMs = Ring(NowMs);
                Monitor.Wait(Gate, (int)Math.Clamp(_wakesAtMs - NowMs, 0, int.MaxValue));
            }
        }
    }

    /// <summary>Wakes the tasks that are due, and returns when to look again.</summary>
    private static long Ring(long nowMs)
    {
        var (nextMs, hasShared) = (long.MaxValue, false);
        foreach (var (signal, (atMs, isShared)) in Alarms)
        {
            // A task that still waits from the last tick is behind one that blocks.
            var runsAlone = !isShared || atMs + TickMs <= nowMs;
            hasShared |= !runsAlone && atMs <= nowMs;
            nextMs = Math.Min(nextMs, atMs > nowMs ? atMs : TickAfter(nowMs));
            if (runsAlone && atMs <= nowMs)
            {
                Alarms.Remove(signal); // This does not disturb the enumeration of this type.
                signal.Set();
            }
        }

        if (hasShared)
        {
            ThreadPool.UnsafeQueueUserWorkItem(RunShared, nowMs, preferLocal: false);
        }

        return nextMs;
    }

    private static void RunShared(long nowMs)
    {
        while (TakeShared(nowMs) is { } signal)
        {
            signal.Set(here: true);
        }
    }

    private static AsyncSignal? TakeShared(long nowMs)
    {
        lock (Gate)
        {
            foreach (var (signal, (atMs, isShared)) in Alarms)
            {
                if (isShared && atMs <= nowMs)
                {
                    Alarms.Remove(signal);
                    return signal;
                }
            }

            return null;
        }
    }
}
