using Flotilla.Shards.State.Watching;

namespace Flotilla.Node.Gateways.Watching;

/// <summary>An event in an <see cref="EventFeed"/>. The queues of all its subscribers share this object.</summary>
/// <param name="change">The event for clients.</param>
/// <param name="shard">The event's shard, and the position after the event.</param>
/// <param name="after">The position of the feed after the event.</param>
/// <param name="subscribers">The subscriptions that get the event.</param>
internal sealed class FeedEvent(WatchEvent change, ShardPosition shard, WatchPosition after, FeedSubscription[] subscribers)
{
    private const int OverheadBytes = 400;
    private const int BytesPerShard = 48; // In the position and in its cursor.
    private const int BytesPerSubscriber = 24; // In Subscribers, and in a queue that may be half empty.
    private const int CopiesOfContent = 3; // The event itself, and its encoding, which may be longer.

    private int _unreadCount = subscribers.Length;

    public WatchEvent Change => change;

    public ShardPosition Shard => shard;

    public WatchPosition After => after;

    /// <summary>The position of the feed just before the event.</summary>
    public WatchPosition Before => after.With(shard with { At = shard.At with { Next = shard.At.Next - 1 } });

    public FeedSubscription[] Subscribers => subscribers;

    /// <summary>When the feed distributed the event.</summary>
    public long DistributedAtMs { get; } = Machine.Current.NowMs;

    /// <summary>The approximate memory that the event takes.</summary>
    public long Bytes => OverheadBytes + ((long)CopiesOfContent * (change.Key.Length + change.Value.Length))
        + (BytesPerShard * after.Shards.Count) + (BytesPerSubscriber * subscribers.Length);

    /// <summary>Whether the event is still in the queue of any subscriber.</summary>
    public bool IsUnread => Volatile.Read(ref _unreadCount) > 0;

    /// <summary>Records that the event has left one queue.</summary>
    public void LeaveQueue() => Interlocked.Decrement(ref _unreadCount);
}

/// <summary>
/// The queue in which an <see cref="EventFeed"/> puts the events for one watch. The queue gets every event that the watch wants between
/// <see cref="Start"/> and <see cref="EndedAt"/>, in the feed's order. Thread-safe.
/// </summary>
/// <param name="feed">The feed.</param>
/// <param name="filter">The keys that the watch wants.</param>
/// <param name="start">The position of the feed when the watch subscribed.</param>
internal sealed class FeedSubscription(EventFeed feed, EventFilter filter, WatchPosition start) : IDisposable
{
    /// <summary>A queue that has grown beyond this capacity in a burst is shrunk once it is empty.</summary>
    private const int KeptCapacity = 64;

    private readonly Lock _gate = new();
    private readonly Queue<FeedEvent> _queue = new();
    private WatchPosition? _endedAt;
    private Action? _wake;

    public EventFilter Filter => filter;

    public WatchPosition Start => start;

    /// <summary>The position from which the watch must read by itself; null until the subscription has ended and is empty.</summary>
    public WatchPosition? EndedAt
    {
        get
        {
            lock (_gate)
            {
                return _queue.Count == 0 ? _endedAt : null;
            }
        }
    }

    /// <summary>Whether the subscription has no events now, and has not ended.</summary>
    public bool IsIdle
    {
        get
        {
            lock (_gate)
            {
                return _queue.Count == 0 && _endedAt is null;
            }
        }
    }

    /// <summary>The position of the feed, if the watch has taken all events before it; otherwise null.</summary>
    public WatchPosition? IdlePosition => feed.PositionIfIdle(this);

    /// <summary>Sets what is called whenever the subscription stops being idle. It must not block.</summary>
    public void OnArrival(Action wake)
    {
        lock (_gate)
        {
            _wake = wake;
        }
    }

    /// <summary>The next event; null if there is none now.</summary>
    public FeedEvent? TryTake()
    {
        lock (_gate)
        {
            if (!_queue.TryDequeue(out var next))
            {
                return null;
            }

            next.LeaveQueue();
            if (_queue.Count == 0 && _queue.Capacity > KeptCapacity)
            {
                _queue.TrimExcess();
            }

            return next;
        }
    }

    /// <summary>Adds an event. Only the feed calls this.</summary>
    public void Add(FeedEvent next)
    {
        lock (_gate)
        {
            _queue.Enqueue(next);
            if (_queue.Count == 1)
            {
                _wake?.Invoke();
            }
        }
    }

    /// <summary>Ends the subscription after the events that are in the queue. Only the feed calls this.</summary>
    public void End(WatchPosition position)
    {
        lock (_gate)
        {
            _endedAt ??= position;
            _wake?.Invoke();
        }
    }

    /// <summary>If an event is the next in the queue, drops the whole queue, and ends the subscription before that event.</summary>
    /// <returns>Whether the event was in the queue.</returns>
    public bool EndIfNextIs(FeedEvent oldest)
    {
        lock (_gate)
        {
            if (!_queue.TryPeek(out var next) || next != oldest)
            {
                return false;
            }

            _endedAt = oldest.Before;
            DropQueue();
            return true;
        }
    }

    /// <summary>Leaves the feed.</summary>
    public void Dispose()
    {
        feed.Unsubscribe(this);
        lock (_gate)
        {
            DropQueue();
        }
    }

    private void DropQueue()
    {
        while (_queue.TryDequeue(out var dropped))
        {
            dropped.LeaveQueue();
        }

        _queue.TrimExcess();
    }
}
