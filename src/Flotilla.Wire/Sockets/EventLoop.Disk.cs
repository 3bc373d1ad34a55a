namespace Flotilla.Wire.Sockets;

/// <content>
/// The one place where a loop waits for the disk: between two passes. Waking another thread would cost more than a quick sync. If the
/// wait turns out to be long, a new thread continues the loop, and the old one ends when the disk has answered.
/// <list type="number">
/// <item>While a thread waits for the disk, it is not the loop's thread: <see cref="Current"/> is null there, and it uses the loop as any
/// other thread does.</item>
/// <item>Each wait has a number, which stands in <see cref="_wait"/> while no thread runs the loop. The thread that removes the number
/// runs the loop from then on. So exactly one does, and it sees all that the one before has written.</item>
/// </list>
/// </content>
public sealed partial class EventLoop
{
    private readonly Watchdog _watchdog;
    private Action? _diskWork;
    private long _wait;
    private long _waits;

    /// <summary>The number of the present wait for the disk; 0 while there is none.</summary>
    internal long Wait => Volatile.Read(ref _wait);

    /// <summary>The number of waits for the disk so far.</summary>
    internal long Waits => Volatile.Read(ref _waits);

    /// <summary>
    /// Runs <paramref name="work"/> after the present or the next pass. It may wait for the disk, and must not throw. Returns false if the
    /// loop has ended, or other such work has not begun yet.
    /// </summary>
    public bool TryAfterPass(Action work)
    {
        lock (_gate)
        {
            if (_isClosed || Interlocked.CompareExchange(ref _diskWork, work, null) is not null)
            {
                return false;
            }
        }

        Wake();
        return true;
    }

    /// <summary>Continues the loop on a new thread, unless this wait has ended by then.</summary>
    internal void Rescue(long wait) =>
        new Thread(() =>
        {
            if (TryResume(wait))
            {
                Run();
            }
        })
        { IsBackground = true, Name = _name }.Start();

    /// <summary>Returns false if another thread runs the loop by now.</summary>
    private bool WaitForDisk()
    {
        if (Volatile.Read(ref _diskWork) is null)
        {
            return true;
        }

        var (work, wait) = (Interlocked.Exchange(ref _diskWork, null)!, ++_waits);
        _current = null;
        _ = Interlocked.Exchange(ref _wait, wait);
        _watchdog.Watch();
        work();
        var isResumed = TryResume(wait);
        _current = isResumed ? this : null;
        return isResumed;
    }

    private bool TryResume(long wait) => Interlocked.CompareExchange(ref _wait, 0, wait) == wait;
}
