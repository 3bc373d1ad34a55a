using System.Collections.Concurrent;
using Flotilla.Machines.Sockets;

namespace Flotilla.Machines.Real;

/// <summary>
/// A thread that runs the passes (iterations) of an event loop, and waits for its sockets in between. The same thread also waits for the
/// disk between passes, since waking another thread would cost more than a quick sync. If that wait turns out to be long, the
/// <see cref="Watchdog"/> continues the loop on a new thread, and the old thread exits when the disk operation completes.
/// <list type="number">
/// <item>While a thread waits for the disk, it is not the loop's thread: <see cref="EventLoop.Current"/> is null there, and it uses the
/// loop as any other thread does.</item>
/// <item>Each wait for the disk has a number, which is stored in <see cref="_currentDiskWait"/> while no thread runs the loop. The
/// waiting thread and a replacement thread both try to clear that number atomically, and the winner runs the loop from then on. So
/// exactly one thread runs the loop, and sees all that the previous one has written.</item>
/// </list>
/// </summary>
internal sealed class PollingLoop : EventLoop
{
    // The values of _state, which lets other threads skip the system call for a wake-up unless the loop sleeps.
    private const int Working = 0;
    private const int Sleeping = 1;
    private const int WakeRequested = 2;

    private readonly IPoller _poller;
    private readonly ConcurrentDictionary<long, LoopSocket> _sockets = new();
    private readonly TaskCompletionSource _ended = new();
    private readonly string _name;
    private readonly Watchdog _watchdog;
    private int _state;
    private long _currentDiskWait;
    private long _diskWaitCount;

    private PollingLoop(string name, IPoller poller, Watchdog watchdog)
    {
        _name = name;
        _poller = poller;
        _watchdog = watchdog;
        new Thread(Run) { IsBackground = true, Name = name }.Start();
    }

    /// <summary>The number of the present wait for the disk; 0 while there is none.</summary>
    public long CurrentDiskWait => Volatile.Read(ref _currentDiskWait);

    /// <summary>The number of waits for the disk so far.</summary>
    public long DiskWaitCount => Volatile.Read(ref _diskWaitCount);

    /// <summary>Starts loops, and their watchdog.</summary>
    /// <param name="count">The number of loops.</param>
    /// <param name="poller">A value of <see cref="Pollers.Variable"/>.</param>
    public static EventLoop[] Start(int count, string? poller)
    {
        var loops = new PollingLoop[count];
        var watchdog = new Watchdog(loops);
        for (var i = 0; i < count; i++)
        {
            loops[i] = new PollingLoop($"loop-{i}", Pollers.Open(poller), watchdog);
        }

        watchdog.Start();
        return [.. loops];
    }

    /// <summary>Continues the loop on a new thread, unless the disk wait with this number has ended by then.</summary>
    public void ContinueOnNewThread(long waitNumber) =>
        new Thread(() =>
        {
            if (TryClaimLoop(waitNumber))
            {
                Run();
            }
        })
        { IsBackground = true, Name = _name }.Start();

    protected override void Watch(TcpSocket socket, LoopSocket reader)
    {
        _sockets[reader.Number] = reader;
        try
        {
            _poller.Watch((KernelSocket)socket, reader.Number);
        }
        catch
        {
            _sockets.TryRemove(reader.Number, out _);
            throw;
        }
    }

    protected override void Forget(TcpSocket socket, LoopSocket reader)
    {
        if (_sockets.TryRemove(reader.Number, out _))
        {
            _poller.Forget((KernelSocket)socket);
        }
    }

    protected override void Interrupt()
    {
        if (Interlocked.Exchange(ref _state, WakeRequested) == Sleeping)
        {
            _poller.Wake();
        }
    }

    protected override void AwaitEnd() => _ended.Task.Wait();

    private void Run()
    {
        var goesOn = true;
        while (goesOn)
        {
            Enter(); // Until Leave, this thread is the loop's thread.
            var eventCount = Sleep();
            DispatchEvents(eventCount);
            goesOn = Pass();
            var diskWork = Leave();
            if (diskWork is not null && !WaitForDisk(diskWork))
            {
                return; // The disk took too long, and the watchdog has given the loop to a new thread.
            }
        }

        End();
        _poller.Dispose();
        _watchdog.OnLoopEnded();
        _ended.SetResult();
    }

    /// <summary>Waits until there is something to do, and returns the number of events.</summary>
    private int Sleep()
    {
        var waitMs = WaitMs();

        // If another thread has requested a wake-up meanwhile, the state is no longer Working, and the loop only polls.
        var maySleep = waitMs != 0 && Interlocked.CompareExchange(ref _state, Sleeping, Working) == Working;
        var eventCount = _poller.Wait(maySleep ? waitMs : 0);

        // Work that was queued before any wake-up so far is handled in this pass. A later wake-up starts another pass.
        _ = Interlocked.Exchange(ref _state, Working);
        return eventCount;
    }

    /// <summary>Passes each event to its socket, which schedules the task that waits for it.</summary>
    private void DispatchEvents(int eventCount)
    {
        for (var i = 0; i < eventCount; i++)
        {
            var (socketNumber, events) = _poller[i];
            if (_sockets.TryGetValue(socketNumber, out var socket))
            {
                socket.Notice(events);
            }
        }
    }

    /// <summary>Runs work that waits for the disk. Returns false if another thread has taken over the loop meanwhile.</summary>
    private bool WaitForDisk(Action work)
    {
        _diskWaitCount++;
        var waitNumber = _diskWaitCount;
        _ = Interlocked.Exchange(ref _currentDiskWait, waitNumber);
        _watchdog.OnDiskWaitBegun();
        work();
        return TryClaimLoop(waitNumber);
    }

    private bool TryClaimLoop(long waitNumber) => Interlocked.CompareExchange(ref _currentDiskWait, 0, waitNumber) == waitNumber;
}
