using System.Collections.Concurrent;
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

    public Waiters(LockStore store) =>
        Watch = new EndlessWatch(store.Database, store.Prefix, Take, WakeAll, () => store.Logger) { Time = store.Time };

    /// <summary>The watch of all locks.</summary>
    public EndlessWatch Watch { get; }

    /// <summary>Makes an attempt, and another whenever a record of the folder has gone. Returns false if the time is over first.</summary>
    /// <param name="folder">The folder of the lock.</param>
    /// <param name="queue">Of the callers that name the same one, only the first makes attempts, since a release lets one in. Null
    /// for callers that may all succeed.</param>
    /// <param name="attempt">Returns whether it has succeeded.</param>
    /// <param name="timeout">How long to wait; zero for one attempt.</param>
    /// <param name="cancel">Ends the wait with an exception.</param>
    public async Task<bool> UntilAsync(string folder, string? queue, Func<Task<bool>> attempt, TimeSpan timeout, CancellationToken cancel)
    {
        cancel.ThrowIfCancellationRequested();
        if (timeout == TimeSpan.Zero)
        {
            return await attempt();
        }

        using var limit = new CancellationTokenSource(timeout, Watch.Time);
        using var patience = CancellationTokenSource.CreateLinkedTokenSource(cancel, _closed.Token, limit.Token);
        var line = Enter(folder);
        var turn = queue is null ? null : line.Turns.GetOrAdd(queue, static _ => new SemaphoreSlim(1));
        var hasTurn = false;
        try
        {
            hasTurn = turn is not null && (turn.Wait(0, CancellationToken.None) || await turn.WaitAsync(Timeout.Infinite, patience.Token));
            while (true)
            {
                var freed = line.Freed;
                if (await attempt())
                {
                    return true;
                }

                Watch.Start();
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
            Leave(folder, line, hasTurn ? turn : null);
        }
    }

    /// <inheritdoc/>
    public void Dispose()
    {
        _closed.Cancel();
        Watch.Dispose();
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

    private void Leave(string folder, Line line, SemaphoreSlim? turn)
    {
        turn?.Release();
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

        public ConcurrentDictionary<string, SemaphoreSlim> Turns { get; } = new(StringComparer.Ordinal);

        public int Count { get; set; }

        /// <summary>Ends when the lock may have become free.</summary>
        public Task Freed => Volatile.Read(ref _freed).Task;

        public void Wake() => Interlocked.Exchange(ref _freed, new(TaskCreationOptions.RunContinuationsAsynchronously)).SetResult();
    }
}
