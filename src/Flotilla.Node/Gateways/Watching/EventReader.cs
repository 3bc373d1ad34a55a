using System.Threading.Channels;
using Flotilla.Node.Cluster;
using Flotilla.Raft;
using Flotilla.Shards.State.Watching;
using Flotilla.Topology;
using Flotilla.Wire.Peers;
using Microsoft.Extensions.Logging;

namespace Flotilla.Node.Gateways.Watching;

/// <summary>What an <see cref="EventReader"/> asks the replicas for.</summary>
/// <param name="Filter">The keys.</param>
/// <param name="WaitMs">How long a replica may wait for events. After that it reports its position, and the reader asks again.</param>
/// <param name="BytesAtOnce">How many bytes of events the reader requests from all shards together.</param>
internal sealed record ReadPlan(EventFilter Filter, int WaitMs, int BytesAtOnce)
{
    /// <summary>Whether the reader may ask other nodes.</summary>
    public bool Forward { get; init; } = true;

    /// <summary>How long to pause after the newest events of a shard, so that the next ones come in a batch. Null for no pause.</summary>
    public Func<int>? PauseMs { get; init; }

    /// <summary>How many bytes of events the reader requests from each shard.</summary>
    public int BytesPerShard(int shards) => Math.Clamp(BytesAtOnce / Math.Max(1, shards), 4 << 10, 1 << 20);
}

/// <summary>
/// Reads the events of all shards from a position on, and merges them so that the events of each key are in order. A task for each shard
/// polls a replica, and adds the events to one queue. One consumer takes them from there.
/// <para>Slots move between shards in three log entries: the source stops writing them (Freeze), the target takes them (Accept), and the
/// source drops them (Release). The Accept appears among the target's events as a notice of kind <c>Came</c>.</para>
/// </summary>
/// <remarks>
/// <para><em>Memory.</em> A task asks for more events only when its last ones are in the queue, and the queue's capacity is one
/// batch of each shard. So a slow consumer costs at most two batches for each shard. The replicas keep the unread events in their
/// <see cref="EventLog"/>. If they drop events that the consumer still needs, the reader ends.</para>
/// <para><em>Order.</em> The events of a key arrive in order:</para>
/// 1. They are in the log of the shard that owned the slot at the time, and the queue keeps the order of one shard.
/// 2. When a shard has accepted slots, its task waits until the task of the source shard has queued all events before the Freeze.
///    So the events of the old owner come first.
/// 3. The tasks never wait for each other in a cycle. A Freeze happens before its Accept, so a task waits only for earlier events.
///    The Release happens after the Accept, so waiting for it could block two shards that give each other slots.
/// </remarks>
internal sealed class EventReader : IAsyncDisposable
{
    private const int FreezeWaitMs = 1000;
    private const int FreezePauseMs = 5;

    private readonly Lock _gate = new();
    private readonly ClusterState _cluster;
    private readonly IWatchSources _sources;
    private readonly ReadPlan _plan;
    private readonly ILogger _log;
    private readonly int _bytesPerShard;
    private readonly Channel<Batch> _queue;
    private readonly CancellationTokenSource _stop = new();
    private readonly Task _followingTable;
    private readonly HashSet<ShardId> _overAtStart;
    private volatile Dictionary<ShardId, ShardTask> _tasks; // Replaced as a whole, so that any thread can read it.
    private volatile WatchEnding? _ending;

    // The consumer's state. Building a WatchPosition allocates, so the progress in the current batch is added only on demand.
    private WatchPosition _position;
    private ShardPosition? _progress;
    private Batch? _current;
    private int _nextInBatch;

    /// <summary>Starts to read the events after a position.</summary>
    public EventReader(ClusterState cluster, IWatchSources sources, ReadPlan plan, WatchPosition start, ILogger log)
    {
        _cluster = cluster;
        _sources = sources;
        _plan = plan;
        _log = log;
        _position = start;
        _overAtStart = [.. start.Shards.Where(static shard => shard.IsOver).Select(static shard => shard.Shard)];
        var unfinished = start.Shards.Where(static shard => !shard.IsOver).ToList();
        _bytesPerShard = plan.BytesPerShard(unfinished.Count);
        _queue = Channel.CreateBounded<Batch>(new BoundedChannelOptions(Math.Max(1, unfinished.Count)) { SingleReader = true });

        // A task that runs looks for the tasks of other shards, so all are registered before the first one starts.
        _tasks = unfinished.ToDictionary(static shard => shard.Shard, static shard => new ShardTask(shard.Route!, shard.At));
        foreach (var task in _tasks.Values)
        {
            Start(task);
        }

        _followingTable = Machine.Current.Pool.Run(FollowTableAsync);
    }

    /// <summary>The position after all events that the consumer has taken.</summary>
    public WatchPosition Position
    {
        get
        {
            if (_progress is { } progress)
            {
                _position = _position.With(in progress);
                _progress = null;
            }

            return _position;
        }
    }

    /// <summary>Why no more events follow; null while the reader runs, and as long as it has events that were not taken.</summary>
    public WatchEnding? Ending => _current is null && _ending is { } ending && _queue.Reader.Count == 0 ? ending : null;

    /// <summary>Takes the next change of a record, if it is already here.</summary>
    /// <param name="change">The event.</param>
    /// <param name="shard">The shard in which it happened.</param>
    public bool TryTake(out ShardEvent change, out ShardRoute shard)
    {
        while (_current is not null || TryBeginBatch())
        {
            var batch = _current!;
            shard = batch.Route;
            if (_nextInBatch < batch.To)
            {
                change = batch.Events[_nextInBatch++];
                Advance(shard, change.After);
                return true;
            }

            Advance(shard, batch.Reached);
            if (batch.DropsShard)
            {
                _position = Position.Without(shard.Shard);
            }

            _current = null;
        }

        change = default;
        shard = null!;
        return false;
    }

    /// <summary>Waits until a shard has reported events or a later position, or until the reader has ended.</summary>
    /// <exception cref="OperationCanceledException">Cancelled.</exception>
    public async ValueTask WaitAsync(CancellationToken cancellation)
    {
        if (_current is null)
        {
            _ = await _queue.Reader.WaitToReadAsync(cancellation);
        }
    }

    /// <summary>Stops the tasks. Call it once.</summary>
    public async ValueTask DisposeAsync()
    {
        await Machine.Current.CancelAsync(_stop);
        await _followingTable;
        await Task.WhenAll(_tasks.Values.Select(static task => task.Running));
        _stop.Dispose();
    }

    private bool TryBeginBatch()
    {
        if (!_queue.Reader.TryRead(out _current))
        {
            return false;
        }

        _nextInBatch = _current.From;
        return true;
    }

    private void Advance(ShardRoute shard, EventPosition at)
    {
        if (_progress is { } earlier && earlier.Shard != shard.Shard)
        {
            _position = _position.With(in earlier);
        }

        _progress = ShardPosition.In(shard, at);
    }

    /// <summary>Reads new shards from their first entry on. Records that arrive by a move make no events.</summary>
    private async Task FollowTableAsync()
    {
        while (!_stop.IsCancellationRequested)
        {
            var changed = _cluster.TableChanged;
            try
            {
                FollowTable();
            }
            catch (Exception e)
            {
                _log.WatchBroke(default, e);
                End(WatchEnding.Failed);
                return;
            }

            await changed.Until(_stop.Token).Quietly();
        }
    }

    private void FollowTable()
    {
        lock (_gate)
        {
            foreach (var route in _cluster.Table.Shards)
            {
                var task = _tasks.GetValueOrDefault(route.Shard);
                var isOtherGroup = task is not null && task.Route.Group != route.Group;
                if (_overAtStart.Contains(route.Shard) || task is { HasEnded: true, HasOwnedSlots: true })
                {
                    // The shard is retired, and stays in the table until this node hears of that. But if another group has got its
                    // number, the position can't describe that group's events.
                    if (_cluster.ReusesNumber(route))
                    {
                        End(WatchEnding.EventsLost);
                    }
                }
                else if (task is null || (task.HasEnded && isOtherGroup))
                {
                    BeginNewShard(route);
                }
                else if (isOtherGroup && !route.Slots.IsEmpty)
                {
                    End(WatchEnding.EventsLost); // The task follows another group with this number, which may never end.
                }
            }
        }
    }

    private void BeginNewShard(ShardRoute route)
    {
        var task = new ShardTask(route, EventPosition.Zero);
        _tasks = new Dictionary<ShardId, ShardTask>(_tasks) { [route.Shard] = task };
        Start(task);
    }

    private void Start(ShardTask task) => task.Running = Machine.Current.Pool.Run(() => RunAsync(task));

    private async Task RunAsync(ShardTask task)
    {
        try
        {
            while (!task.HasEnded && _ending is null)
            {
                var pull = new WatchPull(PullKind.Events, task.Queued, _plan.Filter, _bytesPerShard);
                var reply = await _sources.RequestAsync(task.Route, pull, _plan.WaitMs, _plan.Forward, Instant.Never, _stop.Token);
                if (reply.Code == PullCode.Ok)
                {
                    await EnqueueReplyAsync(task, reply);
                    await PauseAfterAsync(reply);
                }
                else if (reply.Code == PullCode.InRegisters)
                {
                    await EnqueueAsync(task, new Batch(task.Route, [], 0, 0, reply.Reached));
                    End(new WatchEnding(WatchEnd.Mode, task.Route.Shard));
                }
                else
                {
                    End(WatchEnding.EventsLost);
                }
            }
        }
        catch (Exception e) when (e is OperationCanceledException or ChannelClosedException)
        {
            // The reader was disposed of, or it has ended.
        }
        catch (Exception e)
        {
            _log.WatchBroke(task.Route.Shard, e);
            End(WatchEnding.Failed);
        }
    }

    /// <summary>Queues the changes in a reply, and acts on the notices between them.</summary>
    private async ValueTask EnqueueReplyAsync(ShardTask task, WatchReply reply)
    {
        var from = 0;
        for (var i = 0; i < reply.Events.Count; i++)
        {
            if (reply.Events[i] is { Kind: ShardEventKind.Ended } ended)
            {
                task.HasOwnedSlots = ended.Move.Value > 0;
                var last = new Batch(task.Route, reply.Events, from, i, EventPosition.Over) { DropsShard = !task.HasOwnedSlots };
                await EnqueueAsync(task, last);
                task.HasEnded = true;
                FollowTable();
                return;
            }

            if (reply.Events[i] is { Kind: ShardEventKind.Came } came)
            {
                // Stop right before the notice. A cursor after it would not wait again. A cursor at the event before could
                // hide a Freeze in between from another task.
                await EnqueueAsync(task, new Batch(task.Route, reply.Events, from, i, came.Before));
                await WaitForOldOwnerAsync(came);
                from = i + 1;
            }
        }

        await EnqueueAsync(task, new Batch(task.Route, reply.Events, from, reply.Events.Count, reply.Reached));
    }

    private Task PauseAfterAsync(WatchReply reply)
    {
        // A reply that was cut short ends within an entry. The replica has more events then, and a reader that paused could fall behind.
        var hasReadAll = reply.Events.Count > 0 && reply.Reached.Next == 0;
        var pauseMs = hasReadAll ? _plan.PauseMs?.Invoke() ?? 0 : 0;
        return pauseMs > 0 ? Machine.Current.Delay(pauseMs, _stop.Token) : Task.CompletedTask;
    }

    private async ValueTask EnqueueAsync(ShardTask task, Batch batch)
    {
        if (batch.From < batch.To || batch.Reached != task.Queued)
        {
            await _queue.Writer.WriteAsync(batch, _stop.Token);
            task.Queued = batch.Reached;
        }
    }

    /// <summary>Waits until the source shard's events for the moved slots are in the queue, or ends the reader if they are lost.</summary>
    private async ValueTask WaitForOldOwnerAsync(ShardEvent came)
    {
        while (!_overAtStart.Contains(came.Source))
        {
            if (_tasks.TryGetValue(came.Source, out var source) && came.IsFrom(source.Route.Shard, source.Route.Group))
            {
                if (source.HasEnded)
                {
                    return;
                }

                var pull = new WatchPull(PullKind.Freeze, source.Queued, default, 1, came.Move);
                var reply = await _sources.RequestAsync(source.Route, pull, FreezeWaitMs, _plan.Forward, Instant.Never, _stop.Token);
                if (reply.Code == PullCode.Ok)
                {
                    return;
                }

                if (reply.Code != PullCode.NotYet)
                {
                    End(WatchEnding.EventsLost);
                    return;
                }
            }
            else if (!_cluster.Table.Shards.Any(route => came.IsFrom(route.Shard, route.Group)) && _cluster.IsRetired(came.Source))
            {
                // The source began and retired while this process heard nothing, so its events are lost.
                End(WatchEnding.EventsLost);
                return;
            }

            await Machine.Current.Delay(FreezePauseMs, _stop.Token);
        }
    }

    /// <summary>Closes the queue, so that no task can add another event. The first reason counts.</summary>
    private void End(WatchEnding ending)
    {
        lock (_gate)
        {
            _ending ??= ending;
            _queue.Writer.TryComplete();
        }
    }

    /// <summary>The state of the task that reads one shard. Other tasks read it too.</summary>
    private sealed class ShardTask(ShardRoute route, EventPosition start)
    {
        private volatile Tuple<EventPosition> _queued = Tuple.Create(start); // Boxed, so that it is replaced atomically.

        /// <summary>The shard is retired, and all its events are in the queue.</summary>
        public volatile bool HasEnded;

        public ShardRoute Route => route;

        /// <summary>All events before this position are in the queue.</summary>
        public EventPosition Queued
        {
            get => _queued.Item1;
            set => _queued = Tuple.Create(value);
        }

        public Task Running { get; set; } = Task.CompletedTask;

        /// <summary>The group has owned slots, so no other group with its number follows. Set before <see cref="HasEnded"/>.</summary>
        public bool HasOwnedSlots { get; set; }
    }

    /// <summary>The events with the indexes from <c>From</c> up to but excluding <c>To</c>, and the position after them.</summary>
    private sealed record Batch(ShardRoute Route, IReadOnlyList<ShardEvent> Events, int From, int To, EventPosition Reached)
    {
        /// <summary>
        /// The shard has ended without ever owning a slot, so another group may get its number. The position then omits the shard, so that
        /// the other group is read from its beginning.
        /// </summary>
        public bool DropsShard { get; init; }
    }
}

/// <summary>Why a stream of events has ended.</summary>
/// <param name="Reason">The reason.</param>
/// <param name="Shard">For <see cref="WatchEnd.Mode"/>: the shard that has switched its mode.</param>
internal sealed record WatchEnding(WatchEnd Reason, ShardId Shard = default)
{
    /// <summary>The replicas no longer have the next events.</summary>
    public static WatchEnding EventsLost { get; } = new(WatchEnd.Slow);

    /// <summary>An internal error, which was logged.</summary>
    public static WatchEnding Failed { get; } = new(WatchEnd.Failed);
}
