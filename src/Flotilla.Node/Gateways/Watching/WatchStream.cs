using System.Threading.Channels;
using Flotilla.Contracts;
using Flotilla.Node.Cluster;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards.State.Watching;
using Flotilla.Topology;
using Flotilla.Wire.Peers;
using Microsoft.Extensions.Logging;

namespace Flotilla.Node.Gateways.Watching;

/// <summary>
/// One watch: a client's stream of change events. A task for each shard asks for events and adds them to one queue, from which the client's
/// connection takes them. A position is a place among the events of one shard. The cursor encodes the positions in all shards, so that the
/// client can resume. A shard is over when it is retired and all its events have been passed on.
/// <para>Slots move between shards in three log entries: the source stops writing them (Freeze), the target takes them (Accept), and the
/// source drops them (Release). The Accept appears among the target's events as a notice of kind <c>Came</c>.</para>
/// </summary>
/// <remarks>
/// <para><em>Memory.</em> A task asks for more events only when its last ones are in the queue, and the queue's capacity is one
/// batch of each shard. So a slow reader costs at most two small batches for each shard. The replicas keep unread events once for
/// all watches, in their <see cref="EventLog"/>. When they drop events that the reader still needs, the watch ends.</para>
/// <para><em>Order.</em> The events of a key arrive in order:</para>
/// 1. They are in the log of the shard that owned the slot at the time, and the queue keeps the order of one shard.
/// 2. When a shard has accepted slots, its task waits until the task of the source shard has queued all events before the Freeze.
///    So the events of the old owner come first.
/// 3. The tasks never wait for each other in a cycle. A Freeze happens before its Accept, so a task waits only for earlier events.
///    The Release happens after the Accept, so waiting for it could block two shards that give each other slots.
/// </remarks>
internal sealed class WatchStream : IWatchStream
{
    /// <summary>
    /// How long a replica may wait for events, in milliseconds. Then another one is asked, because this one may be partitioned.
    /// </summary>
    private const int WaitMs = 1000;

    private const int FreezeWaitMs = 1000;
    private const int FreezePauseMs = 5;
    private const int BytesOfAllBatches = 512 << 10;

    private readonly Lock _gate = new();
    private readonly ClusterState _cluster;
    private readonly IWatchSources _sources;
    private readonly WatchRequest _request;
    private readonly Action _closed;
    private readonly ILogger _log;
    private readonly int _batchBytes;
    private readonly Channel<Batch> _queue;
    private readonly CancellationTokenSource _stop = new();
    private readonly Task _followingTable;
    private readonly ulong _clusterId;
    private readonly List<(ShardId Shard, EventPosition At)> _positions;
    private readonly Dictionary<ShardId, GroupId> _groups; // The Raft group that each position refers to.
    private readonly bool _cursorHasGroups;
    private readonly HashSet<ShardId> _retiredShards;
    private Dictionary<ShardId, ShardTask> _tasks = [];
    private Batch? _current;
    private int _next; // The index in _current of the next event for the client.
    private string? _cursor; // Cached; null after a position has changed.
    private int _end;
    private int _endShard;
    private int _disposed;

    public WatchStream(
        ClusterState cluster,
        IWatchSources sources,
        WatchRequest request,
        IReadOnlyList<(ShardRoute Route, EventPosition At)> starts,
        IReadOnlyCollection<ShardId> over,
        Action closed,
        ILogger log)
    {
        _retiredShards = [.. over];
        _cluster = cluster;
        _sources = sources;
        _request = request;
        _closed = closed;
        _log = log;
        _clusterId = cluster.Table.ClusterId;
        _batchBytes = BatchBytesOf(starts.Count);
        _queue = Channel.CreateBounded<Batch>(new BoundedChannelOptions(Math.Max(1, starts.Count)) { SingleReader = true });
        _cursorHasGroups = cluster.Level >= FormatLevel.CursorGroups;
        _groups = starts.ToDictionary(static start => start.Route.Shard, static start => start.Route.Group);
        _positions =
        [
            .. starts
                .Select(start => (start.Route.Shard, start.At))
                .Concat(over.Select(static shard => (Shard: shard, At: EventPosition.Over)))
                .OrderBy(static position => position.Shard)
        ];
        foreach (var (route, at) in starts)
        {
            Begin(route, at);
        }

        _followingTable = Machine.Current.Pool.Run(FollowTableAsync);
    }

    /// <inheritdoc/>
    public string Cursor => _cursor ??=
        WatchCursor.Encode(_clusterId, _positions, _cursorHasGroups ? WatchCursor.GroupsOf(_positions, shard => _groups[shard]) : 0);

    /// <inheritdoc/>
    public WatchEnd End => (WatchEnd)Volatile.Read(ref _end);

    /// <inheritdoc/>
    public ShardId EndShard => End == WatchEnd.Mode ? new ShardId(Volatile.Read(ref _endShard)) : default;

    /// <inheritdoc/>
    public IReadOnlyList<ShardId> Leaderless =>
    [
        .. Tasks.Values
            .Where(task => LacksLeader(task.Route))
            .Select(static task => task.Route.Shard)
            .Order()
    ];

    private Dictionary<ShardId, ShardTask> Tasks => Volatile.Read(ref _tasks);

    /// <summary>How many bytes of events a watch of that many shards takes from each at a time.</summary>
    public static int BatchBytesOf(int shards) => Math.Clamp(BytesOfAllBatches / Math.Max(1, shards), 4 << 10, 64 << 10);

    /// <inheritdoc/>
    public WatchEvent? TryTake()
    {
        while (true)
        {
            if (_current is { } batch)
            {
                if (_next < batch.To)
                {
                    var read = batch.Events[_next++];
                    SetPosition(batch.Route.Shard, read.After);
                    NodeMetrics.WatchEvents.Add(1);
                    return new WatchEvent(read.Kind, read.Key, read.Value, read.Version, Cursor);
                }

                SetPosition(batch.Route.Shard, batch.IsLast ? EventPosition.Over : batch.Reached);
                _current = null;
            }

            if (!_queue.Reader.TryRead(out var next))
            {
                return null;
            }

            _current = next;
            _next = next.From;
            _groups[next.Route.Shard] = next.Route.Group;
        }
    }

    /// <inheritdoc/>
    public async ValueTask<bool> WaitAsync(TimeSpan timeout, CancellationToken cancellation)
    {
        if (_current is not null || End != WatchEnd.None)
        {
            return true;
        }

        using var deadline = new TimeLimit(timeout, Machine.Current, cancellation);
        try
        {
            // The wait ends when a batch has arrived, or when the watch has ended and closed the queue. The caller must see both.
            _ = await _queue.Reader.WaitToReadAsync(deadline.Token);
            return true;
        }
        catch (OperationCanceledException) when (!cancellation.IsCancellationRequested)
        {
            return false;
        }
    }

    /// <inheritdoc/>
    public async ValueTask DisposeAsync()
    {
        if (Interlocked.Exchange(ref _disposed, 1) == 0)
        {
            await Machine.Current.CancelAsync(_stop);
            await _followingTable;
            await Task.WhenAll(Tasks.Values.Select(static task => task.Running));
            _stop.Dispose();
            NodeMetrics.Watches.Add(-1);
            _closed();
        }
    }

    private bool LacksLeader(ShardRoute route)
    {
        var leader = route.Leader.Leader;
        return leader.IsNone || !_cluster.IsAlive(leader);
    }

    private void SetPosition(ShardId shard, EventPosition at)
    {
        var index = _positions.FindIndex(position => position.Shard == shard);
        if (index < 0)
        {
            _positions.Add((shard, at));
            _positions.Sort(static (a, b) => a.Shard.CompareTo(b.Shard));
            _cursor = null;
        }
        else if (_positions[index].At != at)
        {
            _positions[index] = (shard, at);
            _cursor = null;
        }
    }

    /// <summary>Watches new shards from their first entry on. Records that arrive by a move make no events.</summary>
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
                Finish(WatchEnd.Failed);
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
                var task = Tasks.GetValueOrDefault(route.Shard);
                if (_retiredShards.Contains(route.Shard) || task is { IsOver: true, IsLast: true })
                {
                    // The watch is done with this shard number. The table may still list the retired shard, which does no harm. But the
                    // cursor has no way to name a new shard with the same number, so that ends the watch.
                    if (_cluster.ReusesNumber(route))
                    {
                        Finish(WatchEnd.Slow);
                    }
                }
                else if (task is null || (task.IsOver && task.Route.Group != route.Group))
                {
                    Begin(route, EventPosition.Zero);
                }
                else if (task.Route.Group != route.Group && !route.Slots.IsEmpty)
                {
                    Finish(WatchEnd.Slow); // The task follows another group with this number, which may never end.
                }
            }
        }
    }

    private void Begin(ShardRoute route, EventPosition at)
    {
        lock (_gate)
        {
            var task = new ShardTask(route, at);
            Volatile.Write(ref _tasks, new Dictionary<ShardId, ShardTask>(_tasks) { [route.Shard] = task });
            task.Running = Machine.Current.Pool.Run(() => RunAsync(task));
        }
    }

    private async Task RunAsync(ShardTask task)
    {
        var shard = task.Route.Shard;
        try
        {
            while (true)
            {
                var pull = new WatchPull(PullKind.Events, task.At, _request.Filter, _batchBytes);
                var reply = await _sources.RequestAsync(task.Route, pull, WaitMs, _request.Forward, Instant.Never, _stop.Token);
                if (reply.Code == PullCode.InRegisters)
                {
                    await EnqueueAsync(task, new Batch(task.Route, [], 0, 0, reply.Reached));
                    Finish(WatchEnd.Mode, shard);
                    return;
                }

                if (reply.Code != PullCode.Ok)
                {
                    Finish(WatchEnd.Slow);
                    return;
                }

                // Queue the events in batches that end at each notice, and act on the notices.
                var from = 0; // The first event that is not in the queue yet.
                for (var i = 0; i < reply.Events.Count; i++)
                {
                    if (reply.Events[i] is { Kind: ShardEventKind.Ended } ended)
                    {
                        // Two Raft groups may have the same shard number. The shard is over only when the group that has owned slots
                        // ends. Otherwise the position returns to zero, for the other group.
                        var hasOwnedSlots = ended.Move.Value > 0;
                        task.IsLast = hasOwnedSlots;
                        var reached = hasOwnedSlots ? ended.After : EventPosition.Zero;
                        await EnqueueAsync(task, new Batch(task.Route, reply.Events, from, i, reached) { IsLast = hasOwnedSlots });
                        task.IsOver = true;
                        FollowTable();
                        return;
                    }

                    if (reply.Events[i] is { Kind: ShardEventKind.Came } came)
                    {
                        // Move the position to just before the notice. From a later position, a resumed watch would not wait for the
                        // source shard. At an earlier position, another task might wait forever for this task to pass a Freeze that
                        // lies in between.
                        await EnqueueAsync(task, new Batch(task.Route, reply.Events, from, i, came.Before));
                        await WaitForSourceAsync(came);
                        from = i + 1;
                    }
                }

                await EnqueueAsync(task, new Batch(task.Route, reply.Events, from, reply.Events.Count, reply.Reached));
            }
        }
        catch (OperationCanceledException)
        {
            // The watch was disposed of, or another shard's task has ended it.
        }
        catch (ChannelClosedException)
        {
            // The watch was disposed of, or another shard's task has ended it.
        }
        catch (Exception e)
        {
            _log.WatchBroke(shard, e);
            Finish(WatchEnd.Failed);
        }
    }

    private async ValueTask EnqueueAsync(ShardTask task, Batch batch)
    {
        if (batch.From < batch.To || batch.Reached != task.At)
        {
            await _queue.Writer.WriteAsync(batch, _stop.Token);
            task.At = batch.Reached;
        }
    }

    /// <summary>Waits until the source shard's events for the moved slots are in the queue.</summary>
    private async ValueTask WaitForSourceAsync(ShardEvent came)
    {
        while (true)
        {
            if (_retiredShards.Contains(came.Source))
            {
                return; // All events of the source came before this cursor.
            }

            if (Tasks.TryGetValue(came.Source, out var source) && came.IsFrom(source.Route.Shard, source.Route.Group))
            {
                if (source.IsOver)
                {
                    return; // All events of the source are in the queue.
                }

                var pull = new WatchPull(PullKind.Freeze, source.At, default, 1, came.Move);
                var reply = await _sources.RequestAsync(source.Route, pull, FreezeWaitMs, _request.Forward, Instant.Never, _stop.Token);
                if (reply.Code == PullCode.Ok)
                {
                    return;
                }

                if (reply.Code != PullCode.NotYet)
                {
                    Finish(WatchEnd.Slow);
                    return;
                }
            }
            else if (!_cluster.Table.Shards.Any(route => came.IsFrom(route.Shard, route.Group)) && _cluster.IsRetired(came.Source))
            {
                // The source began and retired while this process heard nothing, so its events are lost.
                Finish(WatchEnd.Slow);
                return;
            }

            await Machine.Current.Delay(FreezePauseMs, _stop.Token);
        }
    }

    /// <summary>Ends the watch; only the first reason counts. <c>Slow</c> is the reason whenever events may be missing.</summary>
    private void Finish(WatchEnd end, ShardId shard = default)
    {
        Interlocked.CompareExchange(ref _endShard, shard.Value, 0); // Set it first, because readers check _end.
        if (Interlocked.CompareExchange(ref _end, (int)end, (int)WatchEnd.None) == (int)WatchEnd.None)
        {
            if (end == WatchEnd.Slow)
            {
                NodeMetrics.WatchesCut.Add(1);
            }

            _queue.Writer.TryComplete();
        }
    }

    private sealed class ShardTask(ShardRoute route, EventPosition at)
    {
        // The position is boxed, so that other tasks read it atomically.
        private volatile Tuple<EventPosition> _at = Tuple.Create(at);

        public ShardRoute Route => route;

        /// <summary>All earlier events are in the queue.</summary>
        public EventPosition At
        {
            get => _at.Item1;
            set => _at = Tuple.Create(value);
        }

        public Task Running { get; set; } = Task.CompletedTask;

        /// <summary>The shard is retired, and all its events are in the queue.</summary>
        public volatile bool IsOver;

        /// <summary>The group has owned slots, so no other group with its number follows. Set before <see cref="IsOver"/>.</summary>
        public bool IsLast { get; set; }
    }

    /// <summary>A range of one shard's events, and the reader's position after them.</summary>
    private sealed record Batch(ShardRoute Route, IReadOnlyList<ShardEvent> Events, int From, int To, EventPosition Reached)
    {
        /// <summary>The shard is retired, and this is its last batch.</summary>
        public bool IsLast { get; init; }
    }
}
