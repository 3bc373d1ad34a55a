namespace Flotilla.Extensions.Locks;

/// <summary>
/// The leases of the distributed locks that this process holds. The thread pool normally renews them, but the holders' work may block the
/// pool. So dedicated threads renew the leases that are overdue, and tell the holders of those that have run out. When the process exits,
/// its leases are given up. Thread-safe.
/// </summary>
internal sealed class HeldLeases(TimeSpan duration)
{
    private const double MaxPauseMs = 1000;

    // After a pause of the process, thousands of leases may end at once, so their holders are notified by a limited number of threads.
    private const int MaxThreadsForLosses = 16;

    private readonly HashSet<Lease> _held = [];
    private bool _isMonitored;
    private volatile bool _isExiting;

    /// <summary>Whether the process is exiting: its leases have been given up, and no more may be acquired.</summary>
    public bool IsExiting => _isExiting;

    /// <summary>The leases that are held now.</summary>
    public Lease[] All
    {
        get
        {
            lock (_held)
            {
                return [.. _held];
            }
        }
    }

    public void Add(Lease lease)
    {
        lock (_held)
        {
            _held.Add(lease);
            if (!_isMonitored)
            {
                _isMonitored = true;
                AppDomain.CurrentDomain.ProcessExit += OnExit;
                new Thread(MonitorLeases) { IsBackground = true, Name = "flotilla leases" }.UnsafeStart();
            }
        }
    }

    public void Remove(Lease lease)
    {
        lock (_held)
        {
            _held.Remove(lease);
        }
    }

    private static Task OnNewThread(Action work) =>
        Task.Factory.StartNew(work, CancellationToken.None, TaskCreationOptions.LongRunning, TaskScheduler.Default);

    private void OnExit(object? sender, EventArgs e)
    {
        _isExiting = true;

        // Stop at the first failure after a second, so that a cluster that is down does not delay the exit once for each lease.
        var began = TimeProvider.System.GetTimestamp();
        foreach (var lease in All)
        {
            if (!lease.TryEndSoon() && TimeProvider.System.GetElapsedTime(began).TotalSeconds >= 1)
            {
                return;
            }
        }
    }

    // The loop of the monitor thread. It hands renewals and the holders' callbacks to other threads, because they may block.
    private void MonitorLeases()
    {
        var renewing = Task.CompletedTask;
        while (true)
        {
            lock (_held)
            {
                // This is only a sleep that releases the lock. Nothing signals it.
                Monitor.Wait(_held, (int)Math.Min(duration.TotalMilliseconds / 20, MaxPauseMs));
                if (_held.Count == 0)
                {
                    _isMonitored = false;
                    AppDomain.CurrentDomain.ProcessExit -= OnExit;
                    return;
                }
            }

            var overdue = Array.FindAll(All, static lease => lease.IsOverdue);
            var ended = Array.FindAll(overdue, static lease => lease.HasRunOut);
            Array.ForEach(ended, Remove);
            var leasesPerThread = (ended.Length / MaxThreadsForLosses) + 1;
            foreach (var chunk in ended.Chunk(leasesPerThread))
            {
                _ = OnNewThread(() => Array.ForEach(chunk, static lease => lease.Lose()));
            }

            if (overdue.Length > 0 && renewing.IsCompleted)
            {
                renewing = OnNewThread(() => Array.ForEach(overdue, static lease => lease.RenewHere()));
            }
        }
    }
}
