using Flotilla.Node.Cluster;
using Flotilla.Shards.State.Watching;
using Microsoft.Extensions.Logging;

namespace Flotilla.Node.Gateways.Watching;

/// <summary>
/// Reads the events of all shards once, and distributes them to the watches that have subscribed to their keys. These are the watches that
/// etcd calls synced. Thread-safe.
/// </summary>
/// <remarks>
/// <list type="number">
/// <item>The feed distributes an event and advances its position under one lock. So a subscription has got all its events between its start
/// and the feed's position, and that position is a valid cursor for a watch with an empty queue.</item>
/// <item>The feed never waits for a watch. The unread events of all watches share one limit. At that limit the feed drops the oldest event,
/// and ends the subscriptions that have not taken it.</item>
/// <item>The feed never ends a watch, but only its subscription. The watch then reads by itself (<see cref="CatchUp"/>). That way it either
/// gets the events that it needs, or learns why it can't.</item>
/// </list>
/// </remarks>
internal sealed class EventFeed : IAsyncDisposable
{
    /// <summary>
    /// The feed reads all keys, so other nodes leave out longer values, and it fetches them only for watched keys
    /// (<see cref="WatchedValues"/>). Large values of other keys then use no bandwidth, and it does not matter if they are lost.
    /// </summary>
    private const int MaxValueBytes = 1 << 10;

    /// <summary>The feed is idle once no watched key has changed for this long.</summary>
    private const int IdleAfterMs = 100;

    /// <summary>
    /// An idle feed reads each shard only this often. Otherwise every write to an unwatched key would wake a thread, or cost a request to
    /// another node. The first event that ends the idle time is late by at most this much.
    /// </summary>
    private const int IdleIntervalMs = 10;

    // A replica may be partitioned, so the reader chooses a replica again each second.
    private static readonly ReadPlan AllKeys = new(new EventFilter { MaxValueBytes = MaxValueBytes }, WaitMs: 1000, BytesAtOnce: 4 << 20);

    private readonly Lock _gate = new();
    private readonly FilterIndex<FeedSubscription> _subscriptions = new();
    private readonly List<FeedSubscription> _found = []; // Reused for each event.
    private readonly Queue<FeedEvent> _distributed = new(); // Includes every event that some watch has not taken, the oldest first.
    private readonly CancellationTokenSource _stop = new();
    private readonly EventReader _reader;
    private readonly long _maxQueuedBytes;
    private readonly ILogger _log;
    private readonly Task _running;
    private long _queuedBytes;
    private long _idleFromMs;
    private volatile bool _hasEnded;

    /// <summary>Starts to distribute the events after a position.</summary>
    public EventFeed(ClusterState cluster, IWatchSources sources, WatchPosition start, long maxQueuedBytes, ILogger log)
    {
        _maxQueuedBytes = maxQueuedBytes;
        _log = log;
        var plan = AllKeys with { PauseMs = PauseMs };
        _reader = new EventReader(cluster, new WatchedValues(sources, IsValueWanted), plan, start, log);
        _running = Machine.Current.Pool.Run(RunAsync);
    }

    /// <summary>Whether the feed has stopped, for example because a shard has switched to a mode without events.</summary>
    public bool HasEnded => _hasEnded;

    /// <summary>The memory of the events that wait for watches, and the age of the oldest one.</summary>
    public (long Bytes, TimeSpan Age) Backlog
    {
        get
        {
            lock (_gate)
            {
                DropOldEvents();
                var ageMs = _distributed.TryPeek(out var oldest) ? Machine.Current.NowMs - oldest.DistributedAtMs : 0;
                return (_queuedBytes, TimeSpan.FromMilliseconds(ageMs));
            }
        }
    }

    /// <summary>Subscribes to the events after the feed's present position. Null if the feed has ended.</summary>
    public FeedSubscription? Subscribe(EventFilter filter)
    {
        lock (_gate)
        {
            if (_hasEnded)
            {
                return null;
            }

            var subscription = new FeedSubscription(this, filter, _reader.Position);
            _subscriptions.Add(filter, subscription);
            return subscription;
        }
    }

    /// <summary>Gives a subscription no more events.</summary>
    public void Unsubscribe(FeedSubscription subscription)
    {
        lock (_gate)
        {
            _subscriptions.Remove(subscription.Filter, subscription);
        }
    }

    /// <inheritdoc cref="FeedSubscription.IdlePosition"/>
    public WatchPosition? PositionIfIdle(FeedSubscription subscription)
    {
        lock (_gate)
        {
            return subscription.IsIdle ? _reader.Position : null;
        }
    }

    /// <summary>Stops the feed. Call it once.</summary>
    public async ValueTask DisposeAsync()
    {
        await Machine.Current.CancelAsync(_stop);
        await _running;
        _stop.Dispose();
    }

    private async Task RunAsync()
    {
        try
        {
            while (_reader.Ending is null)
            {
                await _reader.WaitAsync(_stop.Token);
                while (TryDistributeNext())
                {
                    _stop.Token.ThrowIfCancellationRequested();
                }
            }
        }
        catch (OperationCanceledException)
        {
            // The feed was disposed of.
        }
        catch (Exception e)
        {
            _log.WatchBroke(default, e);
        }

        EndAllSubscriptions();
        await _reader.DisposeAsync();
    }

    private bool TryDistributeNext()
    {
        lock (_gate)
        {
            DropOldEvents();
            if (!_reader.TryTake(out var change, out var shard))
            {
                return false;
            }

            _found.Clear();
            _subscriptions.Find(change.Key.Span, _found);
            if (_found.Count > 0)
            {
                var after = _reader.Position;
                var wanted = _found.Exists(NeedsAllValues) ? change : change with { Value = default };
                var forClients = WatchEvent.Of(in wanted, after.Cursor, isShared: _found.Count > 1);
                Distribute(new FeedEvent(forClients, ShardPosition.In(shard, change.After), after, [.. _found]), change.IsValueOmitted);
            }

            return true;
        }
    }

    private void Distribute(FeedEvent next, bool isValueOmitted)
    {
        foreach (var subscription in next.Subscribers)
        {
            if (isValueOmitted && NeedsAllValues(subscription))
            {
                // The value could not be fetched, or the watch has subscribed only after the feed had left the value out.
                next.LeaveQueue();
                subscription.End(next.Before);
                _subscriptions.Remove(subscription.Filter, subscription);
            }
            else
            {
                subscription.Add(next);
            }
        }

        _distributed.Enqueue(next);
        _queuedBytes += next.Bytes;
        Volatile.Write(ref _idleFromMs, next.DistributedAtMs + IdleAfterMs);
    }

    /// <summary>The pauses of all shards end at the same time, so that they wake a thread only once.</summary>
    private int PauseMs()
    {
        var nowMs = Machine.Current.NowMs;
        var isIdle = nowMs >= Volatile.Read(ref _idleFromMs);
        return isIdle ? IdleIntervalMs - (int)(nowMs % IdleIntervalMs) : 0;
    }

    /// <summary>Forgets the oldest events, as long as all watches have taken them or they exceed the limit.</summary>
    private void DropOldEvents()
    {
        while (_distributed.TryPeek(out var oldest))
        {
            if (oldest.IsUnread)
            {
                // One event is kept whatever its size.
                if (_queuedBytes <= _maxQueuedBytes || _distributed.Count == 1)
                {
                    return;
                }

                EndSubscriptionsThatHaveNotTaken(oldest);
            }

            _queuedBytes -= _distributed.Dequeue().Bytes;
        }
    }

    private void EndSubscriptionsThatHaveNotTaken(FeedEvent oldest)
    {
        foreach (var subscription in oldest.Subscribers)
        {
            if (subscription.EndIfNextIs(oldest))
            {
                _subscriptions.Remove(subscription.Filter, subscription);
            }
        }
    }

    private void EndAllSubscriptions()
    {
        lock (_gate)
        {
            _hasEnded = true;
            foreach (var subscription in _subscriptions.All)
            {
                subscription.End(_reader.Position);
            }
        }
    }

    private bool IsValueWanted(ReadOnlyMemory<byte> key)
    {
        lock (_gate)
        {
            _found.Clear();
            _subscriptions.Find(key.Span, _found);
            return _found.Exists(NeedsAllValues);
        }
    }

    private static bool NeedsAllValues(FeedSubscription subscription) => subscription.Filter.NeedsAllValues;
}
