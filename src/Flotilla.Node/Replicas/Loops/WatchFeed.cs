using Flotilla.Raft;
using Flotilla.Shards.State.Watching;

namespace Flotilla.Node.Replicas.Loops;

/// <summary>
/// Publishes a replica's change events to the watches of clients, which run on other threads, and wakes them. Without a watch it costs the
/// replica's loop a few comparisons for each flush, and a memory fence if something was applied.
/// </summary>
internal sealed class WatchFeed
{
    /// <summary>An expiry that has waited this long for its log entry is overdue. Caches must be flushed within 3 s of it.</summary>
    private const int OverdueAfterMs = 2000;

    private readonly Instant _startedAt = NodeClock.Now;
    private volatile Published _published;
    private TaskCompletionSource _nextEvents = NewSource();
    private int _waiterCount;
    private bool _inRegisters;
    private double _dueMsAfterStart = double.PositiveInfinity;

    public WatchFeed(EventLog events, LogIndex applied) => _published = new Published(events, applied);

    /// <summary>
    /// The shard is in mode quorum or async, where writes bypass the log and make no events. This is set before the applied index, so that
    /// a reader who has read all events sees it.
    /// </summary>
    public bool IsInRegisters => Volatile.Read(ref _inRegisters);

    /// <summary>
    /// Whether records have expired without an event, because the shard can't write, for example with a full disk. Reads may still work.
    /// </summary>
    public bool IsOverdue => NodeClock.Now.MsSince(_startedAt) - Volatile.Read(ref _dueMsAfterStart) > OverdueAfterMs;

    /// <summary>
    /// The events, and the last index that may be read. They are returned as a pair, because the replica may replace its event log, and an
    /// index is only valid for the log with which it was published.
    /// </summary>
    public (EventLog Events, LogIndex Applied) Now
    {
        get
        {
            var published = _published;
            return (published.Events, published.Applied);
        }
    }

    /// <summary>Publishes the events. Called by the loop after a flush.</summary>
    public void Show(EventLog events, LogIndex applied, bool inRegisters)
    {
        if (_inRegisters != inRegisters)
        {
            Volatile.Write(ref _inRegisters, inRegisters);
        }

        var published = _published;
        if (published.Events != events)
        {
            _published = new Published(events, applied);
        }
        else if (published.Applied != applied)
        {
            published.Applied = applied;
        }
        else
        {
            return;
        }

        // A waiter counts itself and then checks again. So either it sees the new index, or this thread sees the waiter.
        Interlocked.MemoryBarrier();
        if (Volatile.Read(ref _waiterCount) > 0)
        {
            Interlocked.Exchange(ref _nextEvents, NewSource()).TrySetResult();
        }
    }

    /// <summary>Publishes when the next expiry needs a log entry. Called by the loop after a flush.</summary>
    public void ShowDueTime(Instant dueAt) =>
        Volatile.Write(ref _dueMsAfterStart, dueAt == Instant.Never ? double.PositiveInfinity : dueAt.MsSince(_startedAt));

    /// <summary>Measures the replica's events. Restored events have no time, so they count from the start. Called by the loop.</summary>
    public WatchHistoryStatus Measure(EventLog events) =>
        events.Bytes == 0 ? default : new WatchHistoryStatus(events.TotalBytes, events.OldestAddedAt ?? _startedAt);

    /// <summary>Waits until more than <paramref name="applied"/> is applied, but at most for this many milliseconds.</summary>
    public async ValueTask WaitAsync(LogIndex applied, double ms, CancellationToken cancellation)
    {
        Interlocked.Increment(ref _waiterCount);
        try
        {
            var nextEvents = Volatile.Read(ref _nextEvents).Task;
            if (_published.Applied == applied)
            {
                await nextEvents.Within(TimeSpan.FromMilliseconds(Math.Max(1, ms)), cancellation).Quietly();
            }
        }
        finally
        {
            Interlocked.Decrement(ref _waiterCount);
        }
    }

    private static TaskCompletionSource NewSource() => new(TaskCreationOptions.RunContinuationsAsynchronously);

    private sealed class Published(EventLog events, LogIndex applied)
    {
        private ulong _applied = applied.Value;

        public EventLog Events => events;

        public LogIndex Applied
        {
            get => new(Volatile.Read(ref _applied));
            set => Volatile.Write(ref _applied, value.Value);
        }
    }
}
