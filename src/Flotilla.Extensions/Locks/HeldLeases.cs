namespace Flotilla.Extensions.Locks;

/// <summary>
/// The leases that a process holds. Threads of their own renew or end those that are overdue, since the holder's work may block the
/// thread pool. When the process exits, it gives them up. Thread-safe.
/// </summary>
internal sealed class HeldLeases(TimeSpan duration)
{
    private const double MaxPauseMs = 1000;

    // After a pause of the process, thousands of leases may end at once.
    private const int MostThreadsForLosses = 16;

    private readonly HashSet<Lease> _held = [];
    private bool _isWatched;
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
            if (!_isWatched)
            {
                _isWatched = true;
                AppDomain.CurrentDomain.ProcessExit += OnExit;
                new Thread(Watch) { IsBackground = true, Name = "flotilla leases" }.UnsafeStart();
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

        // A cluster that is down holds up the exit only once.
        var began = TimeProvider.System.GetTimestamp();
        _ = Array.TrueForAll(All, lease => lease.TryEndSoon() || TimeProvider.System.GetElapsedTime(began).TotalSeconds < 1);
    }

    // Renewals and the holders' callbacks may block, and must not make this thread late.
    private void Watch()
    {
        var renewing = Task.CompletedTask;
        while (true)
        {
            lock (_held)
            {
                Monitor.Wait(_held, (int)Math.Min(duration.TotalMilliseconds / 20, MaxPauseMs));
                if (_held.Count == 0)
                {
                    _isWatched = false;
                    AppDomain.CurrentDomain.ProcessExit -= OnExit;
                    return;
                }
            }

            var overdue = Array.FindAll(All, static lease => lease.IsOverdue);
            var ended = Array.FindAll(overdue, static lease => lease.HasRunOut);
            Array.ForEach(ended, Remove);
            foreach (var share in ended.Chunk((ended.Length / MostThreadsForLosses) + 1))
            {
                _ = OnNewThread(() => Array.ForEach(share, static lease => lease.Lose()));
            }

            if (overdue.Length > 0 && renewing.IsCompleted)
            {
                renewing = OnNewThread(() => Array.ForEach(overdue, static lease => lease.RenewHere()));
            }
        }
    }
}
