using Flotilla.Client;

namespace Flotilla.Extensions.Locks;

/// <summary>
/// Makes the callers in this process wait for distributed locks without polling. Thread-safe.
/// <para>The records of one lock share a key prefix, its folder. One watch over all locks, which starts when the first caller has to wait,
/// wakes the waiters of a folder when a record in it is deleted or expires. Within this process, callers queue for a turn. Among processes,
/// a <see cref="Ticket"/> with each waiter's place keeps the order of arrival.</para>
/// </summary>
internal sealed class Waiters : IDisposable
{
    private readonly Lock _gate = new();
    private readonly Dictionary<string, List<Queue>> _queues = new(StringComparer.Ordinal);
    private readonly CancellationTokenSource _closed = new();
    private readonly LockStore _store;

    public Waiters(LockStore store)
    {
        _store = store;
        Watch = new EndlessWatch(store.Database, store.Prefix, OnChange, WakeAll, () => store.Logger) { Time = store.Time };
    }

    /// <summary>The watch of all locks.</summary>
    public EndlessWatch Watch { get; }

    /// <summary>Makes an attempt, and another whenever a record of the folder has gone. Returns false if the time is over first.</summary>
    /// <param name="folder">The folder of the lock.</param>
    /// <param name="claim">The kind of access that the caller queues for; null for a caller that need not queue, such as a
    /// writer that only waits for the readers to leave.</param>
    /// <param name="attempt">Returns whether it has succeeded.</param>
    /// <param name="timeout">How long to wait; zero for one attempt.</param>
    /// <param name="cancel">Ends the wait with an exception.</param>
    public async Task<bool> UntilAsync(string folder, Claim? claim, Func<Task<bool>> attempt, TimeSpan timeout, CancellationToken cancel)
    {
        cancel.ThrowIfCancellationRequested();
        if (timeout == TimeSpan.Zero)
        {
            var mayAttempt = claim is null || await new Ticket(_store, folder, claim).IsFirstAsync(place: null, cancel);
            return mayAttempt && await attempt();
        }

        using var timer = new CancellationTokenSource(timeout, Watch.Time);
        using var endOfWait = CancellationTokenSource.CreateLinkedTokenSource(cancel, _closed.Token, timer.Token);
        var queue = Enter(folder, claim);
        var ticket = queue.Ticket;
        var isFirstHere = queue.Turn.Wait(0, CancellationToken.None);
        var turn = isFirstHere ? Task.CompletedTask : queue.Turn.WaitAsync(endOfWait.Token);
        try
        {
            // A caller behind others in this process draws its place now, so that the place reflects its arrival. The first caller draws
            // one only if its first attempt fails.
            RecordVersion? place = isFirstHere ? null : await ticket!.DrawAsync(endOfWait.Token);
            await turn;
            while (true)
            {
                // Take the signal before the attempt, so that a release during the attempt is not missed.
                var freed = queue.Freed;
                var isNext = ticket is null || await ticket.IsFirstAsync(place, cancel);
                if (isNext && await attempt())
                {
                    return true;
                }

                Watch.Start();
                endOfWait.Token.ThrowIfCancellationRequested();
                if (ticket is null)
                {
                    await freed.WaitAsync(endOfWait.Token);
                }
                else
                {
                    place ??= await ticket.DrawAsync(endOfWait.Token);
                    await KeepPlaceAsync(ticket, place.Value, freed, endOfWait.Token);
                }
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
            await endOfWait.CancelAsync();
            await LeaveAsync(folder, queue, turn);
        }
    }

    /// <inheritdoc/>
    public void Dispose()
    {
        Ticket[] tickets;
        lock (_gate)
        {
            tickets = [.. _queues.Values.SelectMany(static queues => queues, static (_, queue) => queue.Ticket).OfType<Ticket>()];
        }

        _closed.Cancel();
        Watch.Dispose();
        if (tickets.Length > 0)
        {
            // The database may be closed next.
            Detached.Wait(() => Task.WhenAll(tickets.Select(static ticket => ticket.WithdrawAsync())));
        }
    }

    // Writes and renews the ticket until the lock may have become free.
    private async Task KeepPlaceAsync(Ticket ticket, RecordVersion place, Task freed, CancellationToken cancel)
    {
        do
        {
            await ticket.ShowAsync(place, cancel);
            await freed.WaitAsync(ticket.UntilRenewal, Watch.Time, cancel).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
        while (!freed.IsCompleted);
    }

    private Queue Enter(string folder, Claim? claim)
    {
        lock (_gate)
        {
            if (!_queues.TryGetValue(folder, out var queues))
            {
                queues = [];
                _queues[folder] = queues;
            }

            // Callers with the same claim share a queue. Readers do not, because they may all succeed at once.
            var sharesQueue = claim is not null && claim != Claim.Read;
            var queue = sharesQueue ? queues.Find(other => other.Claim == claim) : null;
            if (queue is null)
            {
                queue = new Queue(claim, claim is null ? null : new Ticket(_store, folder, claim));
                queues.Add(queue);
            }

            queue.Count++;
            return queue;
        }
    }

    private async Task LeaveAsync(string folder, Queue queue, Task turn)
    {
        await turn.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        if (turn.IsCompletedSuccessfully)
        {
            queue.Turn.Release();
        }

        lock (_gate)
        {
            if (--queue.Count > 0)
            {
                return;
            }

            var queues = _queues[folder];
            queues.Remove(queue);
            if (queues.Count == 0)
            {
                _queues.Remove(folder);
            }
        }

        await (queue.Ticket?.WithdrawAsync() ?? Task.CompletedTask);
    }

    private void OnChange(FlotillaChange change)
    {
        if (change.Kind == FlotillaChangeKind.Put)
        {
            return;
        }

        var key = change.Key.ToString();
        var folder = LockStore.FolderOfKey(key);
        lock (_gate)
        {
            if (!_queues.TryGetValue(folder, out var queues))
            {
                return;
            }

            var recordName = key[folder.Length..];
            foreach (var queue in queues.Where(queue => Claim.MayHinder(queue.Claim, recordName)))
            {
                queue.Wake();
            }
        }
    }

    private void WakeAll()
    {
        lock (_gate)
        {
            foreach (var queue in _queues.Values.SelectMany(static queues => queues))
            {
                queue.Wake();
            }
        }
    }

    /// <summary>
    /// A queue of local waiters. Only the first one makes attempts and writes the ticket, because a release admits only one.
    /// </summary>
    private sealed class Queue(Claim? claim, Ticket? ticket)
    {
        private TaskCompletionSource _freed = new(TaskCreationOptions.RunContinuationsAsynchronously);

        public Claim? Claim => claim;

        public Ticket? Ticket => ticket;

        public SemaphoreSlim Turn { get; } = new(1);

        public int Count { get; set; }

        /// <summary>Ends when the lock may have become free.</summary>
        public Task Freed => Volatile.Read(ref _freed).Task;

        public void Wake() => Interlocked.Exchange(ref _freed, new(TaskCreationOptions.RunContinuationsAsynchronously)).SetResult();
    }
}
