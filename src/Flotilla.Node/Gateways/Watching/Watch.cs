using Flotilla.Topology;

namespace Flotilla.Node.Gateways.Watching;

/// <summary>
/// One client's stream of events. It normally takes them from its subscription to the <see cref="EventFeed"/>, and then costs no requests.
/// While it is behind the feed, it takes them from a <see cref="CatchUp"/> instead.
/// <para>The change from one to the other leaves no gap and repeats no event. A watch uses a subscription only once it has reached that
/// subscription's start, and skips the events that it has already passed. When a subscription ends, the watch catches up from the position
/// at which it ended.</para>
/// </summary>
internal sealed class Watch : IWatchStream
{
    private readonly WatchServices _services;
    private readonly WatchRequest _request;
    private readonly Func<ValueTask> _closed;
    private readonly WatchWaiter _waiter;

    // Exactly one of these two is the source of the events.
    private FeedSubscription? _subscription;
    private CatchUp? _catchUp;

    private CatchUpStep? _step; // The step of the catch-up whose events are being taken.
    private Task _earlierCatchUpsStopped = Task.CompletedTask;
    private WatchPosition _position;
    private bool _mayBeAheadOfFeed;
    private WatchEnding? _ending;
    private int _isDisposed;

    /// <summary>Starts a watch.</summary>
    /// <param name="services">What all watches share.</param>
    /// <param name="request">What to watch.</param>
    /// <param name="start">The position after which the client wants events.</param>
    /// <param name="subscription">A subscription to the feed; null if no feed was running.</param>
    /// <param name="closed">Called when the watch has been disposed of.</param>
    public Watch(WatchServices services, WatchRequest request, WatchPosition start, FeedSubscription? subscription, Func<ValueTask> closed)
    {
        _services = services;
        _request = request;
        _closed = closed;
        _position = start;
        _waiter = new WatchWaiter(services.Alarms);
        if (subscription is not null && services.CanJoin(start, subscription))
        {
            JoinFeed(subscription);
        }
        else
        {
            _catchUp = new CatchUp(services, request, start, subscription, _waiter.Wake);
        }
    }

    /// <inheritdoc/>
    public string Cursor => UpdatePosition().Cursor;

    /// <inheritdoc/>
    public WatchEnd End => _ending?.Reason ?? WatchEnd.None;

    /// <inheritdoc/>
    public ShardId EndShard => _ending?.Shard ?? default;

    /// <inheritdoc/>
    public IReadOnlyList<ShardId> Leaderless => _services.LeaderlessShards();

    /// <inheritdoc/>
    public IReadOnlyList<ShardId> Overdue => _services.OverdueShards();

    private bool HasNews => _ending is not null || _step is not null || _catchUp is { HasStep: true } || _subscription is { IsIdle: false };

    /// <inheritdoc/>
    public bool HasReached(WatchMark mark) => UpdatePosition().HasReached((WatchPosition)mark);

    /// <inheritdoc/>
    public WatchEvent? TryTake()
    {
        while (_ending is null && HasNews)
        {
            var next = _subscription is { } subscription ? TakeFromFeed(subscription) : TakeFromCatchUp(_catchUp!);
            if (next is not null)
            {
                NodeMetrics.WatchEvents.Add(1);
                return next;
            }
        }

        return null;
    }

    /// <inheritdoc/>
    public ValueTask WaitAsync(TimeSpan timeout, CancellationToken cancellation) =>
        HasNews ? ValueTask.CompletedTask : _waiter.WaitAsync(timeout, cancellation);

    /// <inheritdoc/>
    public async ValueTask DisposeAsync()
    {
        if (Interlocked.Exchange(ref _isDisposed, 1) == 1)
        {
            return;
        }

        _waiter.Dispose();
        await _earlierCatchUpsStopped;
        if (_catchUp is { } catchUp)
        {
            await catchUp.DisposeAsync();
            catchUp.Subscription?.Dispose();
        }

        _subscription?.Dispose();
        _subscription = null; // Its events are dropped, so the cursor must not follow the feed any more.
        await _closed();
    }

    /// <summary>
    /// The position after all events that were taken. An idle watch moves up to the feed here, so that its cursor does not get too old.
    /// </summary>
    private WatchPosition UpdatePosition()
    {
        if (_ending is null && _subscription?.IdlePosition is { } ofFeed)
        {
            FollowFeedTo(ofFeed);
        }

        return _position;
    }

    /// <summary>Takes the next item of the subscription. Null if that was its end, or an event that the watch had already passed.</summary>
    private WatchEvent? TakeFromFeed(FeedSubscription subscription)
    {
        if (subscription.TryTake() is not { } next)
        {
            FollowFeedTo(subscription.EndedAt!);
            subscription.Dispose();
            _subscription = null;
            _catchUp = new CatchUp(_services, _request, _position, subscription: null, _waiter.Wake);
            return null;
        }

        if (_mayBeAheadOfFeed && _position.HasReached(next.Shard))
        {
            EndIfNumberIsReused(next.Shard.Shard);
            return null;
        }

        FollowFeedTo(next.After);
        return _mayBeAheadOfFeed ? next.Change with { Cursor = _position.Cursor } : next.Change;
    }

    /// <summary>Takes the next event of the current step. Null if the step has no more events, and is now finished.</summary>
    private WatchEvent? TakeFromCatchUp(CatchUp catchUp)
    {
        var step = _step ??= catchUp.TryTake()!;
        if (step.Events.TryDequeue(out var next))
        {
            _position = next.After;
            return next.Change;
        }

        _step = null;
        _position = step.Reached;
        if (step.Ending is { } ending)
        {
            EndWith(ending);
        }
        else if (step.HasReachedFeed)
        {
            _earlierCatchUpsStopped = Task.WhenAll(_earlierCatchUpsStopped, catchUp.DisposeAsync().AsTask());
            _catchUp = null;
            JoinFeed(catchUp.Subscription!);
        }

        return null;
    }

    /// <summary>The watch skips all events of a shard that is over. That is wrong if another shard has got its number since.</summary>
    private void EndIfNumberIsReused(ShardId shard)
    {
        var cluster = _services.Cluster;
        if (_position.IsOver(shard) && cluster.Table.Of(shard) is { } route && cluster.ReusesNumber(route))
        {
            EndWith(WatchEnding.EventsLost);
        }
    }

    private void EndWith(WatchEnding ending)
    {
        _ending = ending;
        if (ending.Reason == WatchEnd.Slow)
        {
            NodeMetrics.WatchesCut.Add(1);
        }
    }

    private void JoinFeed(FeedSubscription subscription)
    {
        _subscription = subscription;
        _mayBeAheadOfFeed = true;
        subscription.OnArrival(_waiter.Wake);
    }

    /// <summary>Moves to a position of the feed, but stays ahead in each shard in which the watch has already come further.</summary>
    private void FollowFeedTo(WatchPosition ofFeed)
    {
        if (_mayBeAheadOfFeed)
        {
            // The feed drops a shard from its position when that shard ends without ever having owned a slot.
            foreach (var dropped in _subscription!.Start.Shards.Where(shard => !ofFeed.Has(shard.Shard)))
            {
                _position = _position.Without(dropped.Shard);
            }

            _mayBeAheadOfFeed = !ofFeed.HasReached(_position);
        }

        _position = _mayBeAheadOfFeed ? _position.Union(ofFeed) : ofFeed;
    }
}
