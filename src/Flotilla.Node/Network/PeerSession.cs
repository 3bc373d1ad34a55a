using Flotilla.Machines.Connections;
using Flotilla.Machines.Sockets;
using Flotilla.Raft;
using Flotilla.Topology;
using Flotilla.Wire.Peers;
using Flotilla.Wire.Peers.Reports;
using Flotilla.Wire.Rpc;

namespace Flotilla.Node.Network;

/// <summary>
/// One open connection (a stream) between this process and a peer. One task sends everything that is queued in one flush, and another task
/// receives. The session also matches forwarded requests with their answers. When the stream ends, the outcome of the requests that were
/// sent is unknown, and the others are reported as not sent. Thread-safe.
/// </summary>
internal sealed partial class PeerSession : IPublicationStream
{
    private const int JustSentMs = 150;

    private readonly Lock _gate = new();
    private readonly RpcDuplex _stream;
    private readonly IPeerEvents _events;
    private readonly ulong _clusterId;
    private readonly Action _onForward;
    private readonly Action _flush;
    private readonly OutboundQueue _queue;
    private readonly AsyncSignal _wakeSender = new();
    private readonly Dictionary<ulong, AwaitedReply> _forwards = [];
    private readonly TaskCompletionSource _ended = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private TaskCompletionSource? _pong;
    private ulong _lastPing;
    private ulong _lastCallId;
    private bool _closed;
    private bool _sendingReplies;
    private volatile bool _dirty; // Something was queued since the sending task was last woken.
    private long _lastSentUs;
    private long _reportedDiskSpace;
    private int _reportedPercent;
    private int _reportedLoopLag;

    /// <summary>Creates a session. It calls <paramref name="onForward"/> when a request begins to wait; that must not block.</summary>
    public PeerSession(RpcDuplex stream, Hello remote, ulong clusterId, OutboundQueue queue, IPeerEvents events, Action onForward)
    {
        _onForward = onForward;
        _flush = FlushIfDirty;
        _stream = stream;
        _events = events;
        _clusterId = clusterId;
        _queue = queue;
        Remote = remote;
        Activity = new StreamActivity(events);
    }

    /// <summary>The process at the other end.</summary>
    public Hello Remote { get; }

    /// <summary>The process with the lower id has opened this stream. If both sides dial at once, this is the one to keep.</summary>
    public bool IsPreferred { get; init; }

    /// <summary>
    /// The further streams to the same process, one for each event loop after the first. They carry only the messages and requests of
    /// shards, and end together with this main stream (docs/internals/wire.md#a-stream-for-each-event-loop).
    /// </summary>
    public PeerSession[] LoopStreams { get; init; } = [];

    /// <summary>This stream and its <see cref="LoopStreams"/>.</summary>
    public IEnumerable<PeerSession> AllStreams => LoopStreams.Prepend(this);

    /// <summary>How the stream is secured. The other side's certificate may have been refused since the stream began.</summary>
    public ConnectionSecurity Security => _stream.Security;

    /// <summary>When <see cref="StreamMonitor"/> first saw that the other side's certificate is refused; null while it is not.</summary>
    public Instant? RefusedAt { get; set; }

    /// <summary>Completes when the stream was closed or has ended.</summary>
    public Task Ended => _ended.Task;

    /// <summary>The other side's memory and disk.</summary>
    public PeerSpace Space { get; } = new();

    /// <summary>The other side's wall clock.</summary>
    public PeerClock Clock { get; } = new();

    /// <inheritdoc cref="PeerClock.AheadMs"/>
    public long? ClockAheadMs => Clock.AheadMs;

    /// <summary>What has arrived on this stream alone.</summary>
    public StreamActivity Activity { get; }

    /// <summary>When something last arrived from the other side, on any of <see cref="AllStreams"/>.</summary>
    public Instant LastHeard => LoopStreams.Aggregate(Activity.LastHeard, static (last, stream) => Instant.Max(last, stream.LastHeard));

    /// <summary>Whether <see cref="AllStreams"/> have been silent for this many milliseconds.</summary>
    public bool IsSilent(double ms) => Activity.IsSilent(ms) && AreLoopStreamsSilent(ms);

    /// <summary>Requests wait for answers of the other side.</summary>
    public bool HasForwards
    {
        get
        {
            lock (_gate)
            {
                return _forwards.Count > 0;
            }
        }
    }

    /// <summary>Whether an answer or a pub/sub message for the other side is still unsent.</summary>
    public bool OwesAnswers
    {
        get
        {
            lock (_gate)
            {
                return !_closed && (_sendingReplies || _queue.HasReplies || _queue.HasPublications);
            }
        }
    }

    /// <summary>The stream for the messages and requests of a shard. It is always the same one, so that they keep their order.</summary>
    public PeerSession StreamOf(ShardId shard) => StreamOfLoop(shard.Value);

    /// <summary>The stream of an event loop. If the peer has fewer loops, several loops share a stream.</summary>
    public PeerSession StreamOfLoop(int loop)
    {
        var number = loop % (LoopStreams.Length + 1);
        return number == 0 ? this : LoopStreams[number - 1];
    }

    /// <summary>Adds a Raft message to the queue. <see cref="FlushIfDirty"/> wakes the sender.</summary>
    public void Enqueue(GroupId group, Message message) =>
        Queue((group, message), static (queue, sent) => queue.Add(sent.group, sent.message));

    /// <summary>Queues a register message, or drops it if the other side does not run with the given data directory.</summary>
    public void Enqueue(Incarnation receiver, in RegisterEnvelope register)
    {
        lock (_gate)
        {
            if (!_closed && Remote.Incarnation == receiver)
            {
                _queue.Add(register);
                _dirty = true;
            }
        }
    }

    /// <summary>
    /// Sends what was queued since the last call, on this thread. If another thread is already sending, that thread sends this too. On an
    /// <see cref="EventLoop"/> the flush is put off until later in the loop's pass, so that one frame carries all that the pass has queued.
    /// </summary>
    public void FlushIfDirty()
    {
        if (_dirty && !EventLoop.TryPutOff(_flush))
        {
            _dirty = false;
            _wakeSender.Set(here: true);
        }
    }

    /// <summary>Sends an answer to a request of the other side. It is dropped if the session has ended.</summary>
    public void Reply(in CallReply reply) => QueueAndFlush(reply, static (queue, reply) => queue.Add(reply));

    /// <summary>Sends a gossip message. It may be dropped.</summary>
    public void SendGossip(ReadOnlyMemory<byte> message) => QueueAndFlush(message, static (queue, message) => queue.AddGossip(message));

    /// <summary>Sends a message about a move. It may be dropped.</summary>
    public void SendMove(in MoveEnvelope move) => QueueAndFlush(move, static (queue, move) => queue.AddMove(move));

    /// <inheritdoc/>
    public void Enqueue(in Publication publication) => Queue(publication, static (queue, publication) => queue.Add(publication));

    /// <summary>Sends a heartbeat of one of this process's loops. It may be dropped.</summary>
    public void SendHeartbeat(uint loop) => QueueAndFlush(loop, static (queue, loop) => queue.AddHeartbeat(loop));

    /// <summary>Tells the peer how full this node's memory and disk are. A change of the disk space by up to 1/32 is not sent.</summary>
    public void ReportSpace(int percent, long budget, long diskSpace, long replicaSpace)
    {
        lock (_gate)
        {
            var isUnchanged = _reportedPercent == percent && Math.Abs(diskSpace - _reportedDiskSpace) <= diskSpace / 32;
            if (_closed || isUnchanged)
            {
                return;
            }

            _reportedPercent = percent;
            _reportedDiskSpace = diskSpace;
            _queue.SetSpace(percent, budget, diskSpace, replicaSpace);
        }

        _wakeSender.Set();
    }

    /// <summary>Requests the other side's report.</summary>
    /// <param name="from">The start of the report's history, in Unix seconds; above 0.</param>
    public void RequestReport(long from) => QueueAndFlush((ulong)from, static (queue, from) => queue.RequestReport(from));

    /// <summary>Answers with this node's report.</summary>
    public void SendReport(NodeReport report) => QueueAndFlush(report, static (queue, report) => queue.SetReport(report));

    /// <summary>The approximate bytes that wait to be sent.</summary>
    public long QueuedBytes
    {
        get
        {
            lock (_gate)
            {
                return _queue.Bytes;
            }
        }
    }

    /// <summary>Sends a sign of life, unless something else was just sent.</summary>
    public void Pulse()
    {
        if (NodeClock.Now.MsSince(new Instant(Volatile.Read(ref _lastSentUs))) > JustSentMs)
        {
            QueueAndFlush(0, static (queue, _) => queue.Pulse());
        }
    }

    /// <summary>Whether the other process answers a ping sent now. Only for releases that know pings.</summary>
    public async Task<bool> AnswersAsync(TimeSpan timeout)
    {
        Task answered;
        lock (_gate)
        {
            // Several callers share the answer to the newest ping.
            _pong ??= new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
            answered = _pong.Task;
            Ping();
        }

        FlushIfDirty();
        await Waits.Any(answered, Ended, Machine.Current.Delay(timeout));
        return answered.IsCompleted;
    }

    /// <summary>Sends a ping, which requests the other side's time.</summary>
    public void CompareClocks()
    {
        lock (_gate)
        {
            Ping();
        }

        FlushIfDirty();
    }

    /// <summary>
    /// Forwards a request, with an id that is unique in this session. If the queue is full, the request completes as not sent. Pass
    /// <paramref name="more"/> if further requests follow: the sending task is then woken only by <see cref="FlushIfDirty"/>.
    /// </summary>
    public ValueTask<Forwarded> ForwardAsync(AwaitedReply call, in CallRequest request, bool more = false)
    {
        bool queued;
        bool isOnlyRequest;
        lock (_gate)
        {
            var id = ++_lastCallId;
            queued = !_closed && _queue.TryAdd(request with { Id = id });
            if (queued)
            {
                _forwards.Add(id, call);
            }

            isOnlyRequest = _forwards.Count == 1;
        }

        if (queued)
        {
            NodeMetrics.Forwarded.Add(1);
            _dirty = true;
            if (!more && !EventLoop.TryPutOff(_flush))
            {
                _wakeSender.Set(here: isOnlyRequest); // Under load, leave the sending to the pool, so that requests share a frame.
            }

            _onForward();
        }
        else
        {
            call.Fail(ForwardOutcome.NotSent);
        }

        return call.Result;
    }

    /// <summary>Completes the requests for which <paramref name="giveUp"/> returns true, with an unknown outcome.</summary>
    public void Sweep(Func<PeerSession, AwaitedReply, bool> giveUp)
    {
        List<AwaitedReply>? abandoned = null;
        lock (_gate)
        {
            if (_forwards.Count == 0)
            {
                return;
            }

            // Removing the current pair does not disturb the enumeration of this type.
            foreach (var (id, call) in _forwards)
            {
                if (giveUp(this, call))
                {
                    _forwards.Remove(id);
                    (abandoned ??= []).Add(call);
                }
            }
        }

        // A request that is still in the queue will be sent anyway, so it counts as sent.
        abandoned?.ForEach(static call => call.Fail(ForwardOutcome.Unknown));
    }

    /// <summary>Runs until the stream ends. Never throws; returns the cause, or null for a clean end.</summary>
    public async Task<Exception?> RunAsync()
    {
        var sending = SendAsync();
        Exception? cause = null;
        try
        {
            await ReceiveAsync();
        }
        catch (Exception e)
        {
            cause = e;
        }

        Close();
        cause = await sending ?? cause;
        await _stream.DisposeAsync();
        return cause;
    }

    /// <summary>Closes the stream and completes waiting requests. Any thread may call it repeatedly; returns true the first time.</summary>
    public bool Close()
    {
        AwaitedReply[] forwards;
        lock (_gate)
        {
            if (_closed)
            {
                return false;
            }

            _closed = true;
            forwards = [.. _forwards.Values];
            _forwards.Clear();
            _queue.TakeAll();
        }

        _stream.Abort();
        _wakeSender.Set();
        _ended.TrySetResult();
        foreach (var call in forwards)
        {
            call.Fail(call.Sent ? ForwardOutcome.Unknown : ForwardOutcome.NotSent);
        }

        return true;
    }

    private bool AreLoopStreamsSilent(double ms) => Array.TrueForAll(LoopStreams, stream => stream.IsSilent(ms));

    private void Ping()
    {
        _queue.AddPing(++_lastPing);
        _dirty = true;
        Clock.Pinged(NodeClock.Read());
    }

    /// <summary>Adds something to the queue and sends it. Does nothing if the session has ended.</summary>
    private void QueueAndFlush<T>(T item, Action<OutboundQueue, T> add)
    {
        Queue(item, add);
        FlushIfDirty();
    }

    private void Queue<T>(T item, Action<OutboundQueue, T> add)
    {
        lock (_gate)
        {
            if (!_closed)
            {
                add(_queue, item);
                _dirty = true;
            }
        }
    }

    private async Task<Exception?> SendAsync()
    {
        var splitter = new FrameSplitter(_clusterId);
        try
        {
            while (true)
            {
                await _wakeSender.WaitAsync();
                if (TakeOutbound(out var pulse) is not { } frame)
                {
                    return null;
                }

                if (pulse || !frame.IsEmpty)
                {
                    await splitter.SendAsync(frame, _stream);
                    Volatile.Write(ref _lastSentUs, NodeClock.Now.Microseconds);
                    RepliesSent();
                }
            }
        }
        catch (Exception e)
        {
            // Closing also ends the receiver, and so the session. If it was closed before, that caused this exception.
            return Close() ? e : null;
        }
    }

    private void RepliesSent()
    {
        lock (_gate)
        {
            _sendingReplies = false;
        }
    }

    private PeerFrame? TakeOutbound(out bool pulse)
    {
        lock (_gate)
        {
            pulse = _queue.TakePulse();
            if (_closed)
            {
                return null;
            }

            // The previous frame has been flushed, so only this frame's answers count as being sent.
            _sendingReplies = _queue.HasReplies || _queue.HasPublications;
            var frame = _queue.TakeAll();
            if (_queue.HasPublications)
            {
                _wakeSender.Set(); // This task sends the rest next.
            }

            var lagMs = _events.LoopLagMs;
            if (lagMs != _reportedLoopLag)
            {
                frame.LoopLagMs = (uint)Math.Max(1, lagMs); // On the wire, 0 means unchanged.
                _reportedLoopLag = lagMs;
            }

            frame.ClockMs = frame.Pong > 0 ? (ulong)NodeClock.Read().WallMs : 0; // The answer to a ping carries this process's time.
            foreach (var request in frame.Requests)
            {
                if (_forwards.TryGetValue(request.Id, out var call))
                {
                    call.Sent = true;
                }
            }

            return frame;
        }
    }
}
