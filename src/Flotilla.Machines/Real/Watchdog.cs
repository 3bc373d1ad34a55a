namespace Flotilla.Machines.Real;

/// <summary>
/// A thread that notices when a loop waits long for the disk, and has another thread continue that loop. It never uses the disk itself,
/// and sleeps while no loop does. Thread-safe.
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
    public void Watch()
    {
        if (Volatile.Read(ref _isWatching) == 0 && Interlocked.Exchange(ref _isWatching, 1) == 0)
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
    public void Release()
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
            if (!Check(lastWaitNumbers))
            {
                // Go to sleep. A loop that begins to wait after the flag is cleared wakes this thread again. A loop that began to
                // wait before that is found by the check below.
                _ = Interlocked.Exchange(ref _isWatching, 0);
                if (loops.Any(static loop => loop.Wait != 0))
                {
                    Watch();
                }

                continue;
            }

            Thread.Sleep(PeriodMs);
        }
    }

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
    private bool Check(long[] lastWaitNumbers)
    {
        var hasAnyWaited = false;
        for (var i = 0; i < lastWaitNumbers.Length; i++)
        {
            // A loop numbers its waits 1, 2, 3 and so on, so the count of its waits is also the number of its latest one.
            var currentWait = loops[i].Wait; // 0 if the loop is not waiting now.
            var latestWait = loops[i].Waits;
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
            loop.Rescue(currentWait);
        }
        catch (Exception e) when (e is OutOfMemoryException or ThreadStartException)
        {
            // The process can't start another thread right now. The next check tries again.
        }
    }
}
