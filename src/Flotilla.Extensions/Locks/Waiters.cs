using Flotilla.Client;

namespace Flotilla.Extensions.Locks;

/// <summary>
/// The callers in this process that wait for a lock. They share one watch, which begins when the first one waits. Thread-safe.
/// </summary>
internal sealed class Waiters : IDisposable
{
    private readonly Lock _gate = new();
    private readonly Dictionary<string, Line> _lines = new(StringComparer.Ordinal);
    private readonly CancellationTokenSource _closed = new();
    private readonly EndlessWatch _watch;

    public Waiters(LockStore store) => _watch = new EndlessWatch(store.Database, store.Prefix, Take, WakeAll, () => store.Logger);

    /// <summary>Makes an attempt, and another whenever a record of the folder has gone. Returns false if the time is over first.</summary>
    /// <param name="folder">The folder of the lock.</param>
    /// <param name="inTurn">Only the first of such callers makes attempts, since one release lets only one of them in.</param>
    /// <param name="attempt">Returns whether it has succeeded.</param>
    /// <param name="timeout">How long to wait; zero for one attempt.</param>
    /// <param name="cancel">Ends the wait with an exception.</param>
    public async Task<bool> UntilAsync(string folder, bool inTurn, Func<Task<bool>> attempt, TimeSpan timeout, CancellationToken cancel)
    {
        cancel.ThrowIfCancellationRequested();
        if (timeout == TimeSpan.Zero)
        {
            return await attempt();
        }

        using var patience = CancellationTokenSource.CreateLinkedTokenSource(cancel, _closed.Token);
        patience.CancelAfter(timeout);
        var line = Enter(folder);
        var hasTurn = false;
        try
        {
            hasTurn = inTurn && (line.Turn.Wait(0, CancellationToken.None) || await line.Turn.WaitAsync(Timeout.Infinite, patience.Token));
            while (true)
            {
                var freed = line.Freed;
                if (await attempt())
                {
                    return true;
                }

                _watch.Start();
                patience.Token.ThrowIfCancellationRequested();
                await freed.WaitAsync(patience.Token);
            }
        }
        catch (OperationCanceledException)
        {
            cancel.ThrowIfCancellationRequested();
            ObjectDisposedException.ThrowIf(_closed.IsCancellationRequested, typeof(FlotillaLocks));
            return false;
        }
        finally
        {
            Leave(folder, line, hasTurn);
        }
    }

    /// <inheritdoc/>
    public void Dispose()
    {
        _closed.Cancel();
        _watch.Dispose();
    }

    private Line Enter(string folder)
    {
        lock (_gate)
        {
            var line = _lines.GetValueOrDefault(folder) ?? (_lines[folder] = new Line());
            line.Count++;
            return line;
        }
    }

    private void Leave(string folder, Line line, bool hasTurn)
    {
        if (hasTurn)
        {
            line.Turn.Release();
        }

        lock (_gate)
        {
            if (--line.Count == 0)
            {
                _lines.Remove(folder);
            }
        }
    }

    private void Take(FlotillaChange change)
    {
        if (change.Kind != FlotillaChangeKind.Put)
        {
            lock (_gate)
            {
                _lines.GetValueOrDefault(LockStore.FolderOfKey(change.Key.ToString()))?.Wake();
            }
        }
    }

    private void WakeAll()
    {
        lock (_gate)
        {
            foreach (var line in _lines.Values)
            {
                line.Wake();
            }
        }
    }

    /// <summary>Those who wait for one name.</summary>
    private sealed class Line
    {
        private TaskCompletionSource _freed = new(TaskCreationOptions.RunContinuationsAsynchronously);

        public SemaphoreSlim Turn { get; } = new(1);

        public int Count { get; set; }

        /// <summary>Ends when the lock may have become free.</summary>
        public Task Freed => Volatile.Read(ref _freed).Task;

        public void Wake() => Interlocked.Exchange(ref _freed, new(TaskCreationOptions.RunContinuationsAsynchronously)).SetResult();
    }
}
