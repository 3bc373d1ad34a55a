namespace Flotilla.Machines.Real;

/// <summary>
/// A thread that notices when an event loop waits long for the disk, and <i>rescues</i> that loop: a new thread continues it. The watchdog
/// never uses the disk itself, and sleeps while no loop waits for the disk. Thread-safe.
/// </summary>
/// <param name="loops">The loops.</param>
internal sealed class Watchdog(IReadOnlyList<PollingLoop> loops)
{
    /// <summary>
    /// The poll interval. A wait that two consecutive checks see is too long, so a disk stalls a loop for two intervals at most.
    /// </summary>
    private const int PeriodMs = 10;

    private readonly object _gate = new();
    private int _isWatching;
    private int _runningLoops = loops.Count;

    /// <summary>A loop has begun to wait for the disk.</summary>
    public void OnDiskWaitBegun()
    {
        if (Volatile.Read(ref _isWatching) != 0)
        {
            return; // The usual case on a busy node, which needs no atomic operation.
        }

        var wasAsleep = Interlocked.Exchange(ref _isWatching, 1) == 0;
        if (wasAsleep)
        {
            lock (_gate)
            {
                Monitor.Pulse(_gate);
            }
        }
    }

    /// <summary>Starts the thread.</summary>
    public void Start() => new Thread(Run) { IsBackground = true, Name = "watchdog" }.Start();

    /// <summary>A loop has ended. The thread ends with the last one.</summary>
    public void OnLoopEnded()
    {
        lock (_gate)
        {
            _runningLoops--;
            Monitor.Pulse(_gate);
        }
    }

    private void Run()
    {
        var lastWaitNumbers = new long[loops.Count];
        while (SleepUntilNeeded())
        {
            var hasAnyWaited = RescueStalledLoops(lastWaitNumbers);
            if (!hasAnyWaited)
            {
                // Go to sleep. A loop that begins to wait after the flag is cleared wakes this thread again. A loop that began to
                // wait before that is found by the check below.
                _ = Interlocked.Exchange(ref _isWatching, 0);
                if (loops.Any(static loop => loop.CurrentDiskWait != 0))
                {
                    OnDiskWaitBegun();
                }

                continue;
            }

            Thread.Sleep(PeriodMs);
        }
    }

    // Returns false once all loops have ended.
    private bool SleepUntilNeeded()
    {
        lock (_gate)
        {
            while (Volatile.Read(ref _isWatching) == 0 && _runningLoops > 0)
            {
                Monitor.Wait(_gate);
            }

            return _runningLoops > 0;
        }
    }

    /// <summary>
    /// Rescues the loops that are still in the same wait as at the last check. Returns whether any loop has waited since then.
    /// </summary>
    private bool RescueStalledLoops(long[] lastWaitNumbers)
    {
        var hasAnyWaited = false;
        for (var i = 0; i < lastWaitNumbers.Length; i++)
        {
            // A loop numbers its waits 1, 2, 3 and so on, so the count of its waits is also the number of its latest one.
            var currentWait = loops[i].CurrentDiskWait; // 0 if the loop is not waiting now.
            var latestWait = loops[i].DiskWaitCount;
            if (currentWait != 0 && currentWait == lastWaitNumbers[i])
            {
                Rescue(loops[i], currentWait);
            }

            hasAnyWaited |= currentWait != 0 || latestWait != lastWaitNumbers[i];
            lastWaitNumbers[i] = latestWait;
        }

        return hasAnyWaited;
    }

    private static void Rescue(PollingLoop loop, long currentWait)
    {
        try
        {
            loop.ContinueOnNewThread(currentWait);
        }
        catch (Exception e) when (e is OutOfMemoryException or ThreadStartException)
        {
            // The process can't start another thread right now. The next check tries again.
        }
    }
}
