using Flotilla.Machines.Sockets;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Node.Replicas.Records;
using Flotilla.Raft;
using Flotilla.Registers;
using Flotilla.Shards;
using Flotilla.Shards.Drivers.Saving;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Requests;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Replicas.Loops;

/// <summary>
/// Steps several replicas in the passes of an <see cref="EventLoop"/>, so elections and heartbeats never wait for the thread pool. A step
/// takes all waiting inputs, and flushes (collects the output of) the replicas that got an input or whose timer is due. These
/// replicas are called touched. The step then emits one batch: writes for the log with the messages that wait for them, other messages for
/// the peers, and answers for the clients.
/// </summary>
internal sealed class ShardLoop : ILoopWork
{
    /// <summary>
    /// Timers may be late by this much. So the heartbeats of all shards on this node coincide and share frames. It is small
    /// compared to the heartbeat interval of 50 ms.
    /// </summary>
    private const double TimerSlackMs = 3;

    /// <summary>The replicas learn of the limits of disk and memory at least this often.</summary>
    private const double LongestRestMs = 1000;

    /// <summary>
    /// After a step with at most this many requests, the loop may sync the log itself, which saves waking the log's thread. Under more
    /// load, further requests and acknowledgements arrive during the sync, and the loop should be free to handle them.
    /// </summary>
    private const int FewCalls = 4;

    private readonly Inbox _inbox;
    private readonly LoopServices _services;
    private readonly QuietShards _quiet;
    private readonly EventLoop _loop;
    private readonly List<HostedReplica> _replicas = [];
    private readonly List<HostedReplica> _touched = [];
    private readonly Deadlines _deadlines = new();
    private readonly ApplyTurns _turns = new();
    private readonly RequestGathering _gathering = new();
    private readonly Action<HostedReplica> _touch;
    private readonly LoopRequests _requests;
    private readonly EffectBatch _effects;
    private readonly UnwrittenChanges _unwritten = new();
    private NodeConditions? _conditions; // What the replicas were last told; null if they must be told again.
    private Instant _plannedWakeAt = Instant.Never;
    private Instant _dueAt;
    private volatile bool _isStarted;
    private bool _isStepping;
    private bool _hasEnded;

    public ShardLoop(EventLoop loop, LoopLimits limits, LoopServices services, QuietShards quiet)
    {
        _quiet = quiet;
        _touch = Touch;
        _loop = loop;
        _inbox = new Inbox(limits.Calls, limits.Messages, limits.Registers, loop.Wake);
        _services = services;
        _requests = new LoopRequests(services);
        _effects = new EffectBatch(services);
    }

    /// <summary>The waiting inputs.</summary>
    public Inbox Inbox => _inbox;

    /// <summary>The event loop in whose passes the replicas are stepped.</summary>
    public EventLoop EventLoop => _loop;

    /// <summary>The time of all passes so far, in milliseconds. Any thread.</summary>
    public double WorkedMs => _loop.Worked.TotalMilliseconds;

    /// <summary>Adds a replica that was made for this loop, before <see cref="Start"/> or while the loop runs.</summary>
    public void Add(HostedReplica replica)
    {
        if (_isStarted)
        {
            _inbox.Post(LoopInput.ForHost(replica));
        }
        else
        {
            TryAdopt(replica);
        }
    }

    /// <summary>
    /// Ends a replica if a condition holds for it, and answers its requests as at the loop's end. The task tells whether it did, and never
    /// completes if the loop ends first.
    /// </summary>
    public Task<bool> EndAsync(HostedReplica hosted, Func<Replica, bool> condition)
    {
        var ended = new TaskCompletionSource<bool>(TaskCreationOptions.RunContinuationsAsynchronously);
        _inbox.Post(LoopInput.ForRun(() =>
        {
            var ends = !hosted.IsGone && condition(hosted.Replica);
            if (ends)
            {
                End(hosted);
            }

            ended.SetResult(ends);
        }));
        return ended.Task;
    }

    /// <summary>Begins to step the replicas.</summary>
    public void Start()
    {
        _isStarted = true;
        _loop.Post(() =>
        {
            // A replica may have work before any input: apply entries from its disk, or ask which members are empty.
            _replicas.ForEach(_touch);
            _loop.Work = this;
        });
    }

    /// <summary>Wakes the loop for the requests and messages in its inbox.</summary>
    public void Wake() => _inbox.WakeReader();

    /// <summary>Adds a request. If the loop does not accept it, nothing was written, and the call still belongs to the caller.</summary>
    /// <param name="target">The replica.</param>
    /// <param name="call">The request.</param>
    /// <param name="more">Do not wake the loop; <see cref="Wake"/> follows.</param>
    public Posted TrySubmit(HostedReplica target, Attempt call, bool more = false)
    {
        var posted = _inbox.TryPostCall(LoopInput.ForCall(target, call), call.Cost, call.Count, isWrite: call.Kind == CallKind.Command);
        if (!more)
        {
            Wake();
        }

        return posted;
    }

    /// <summary>
    /// Answers a call with <see cref="Attempt.Commands"/> at once, if the caller runs on this loop between two steps, and the replica needs
    /// no round. After false, the caller must submit the call, because the replica may have requested records from the disk. Any thread.
    /// </summary>
    public bool TryReadAtOnce(HostedReplica target, Attempt call)
    {
        if (EventLoop.Current != _loop || _isStepping || _hasEnded || !target.IsIdle)
        {
            return false;
        }

        try
        {
            return _requests.TryReadAtOnce(target, call);
        }
        catch (Exception e)
        {
            FailNode(e);
            return false;
        }
    }

    /// <summary>The number of requests that wait for an answer; 0 once the loop has ended.</summary>
    public Task<int> CountWaitingAsync()
    {
        var counted = new TaskCompletionSource<int>(TaskCreationOptions.RunContinuationsAsynchronously);
        var posted = _inbox.Post(LoopInput.ForRun(() => counted.TrySetResult(_replicas.Sum(static hosted => hosted.Calls.Count))));
        return posted ? counted.Task : Task.FromResult(0);
    }

    /// <summary>
    /// Ends the loop after the present pass, and answers the remaining requests. Writes that may be in a log get indeterminate.
    /// </summary>
    public Task StopAsync()
    {
        var stopped = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        _loop.Post(() =>
        {
            AbandonAll();
            stopped.SetResult();
        });
        return stopped.Task;
    }

    /// <inheritdoc/>
    void ILoopWork.Step()
    {
        var isTimerDue = NodeClock.Now >= _dueAt;
        if ((_inbox.IsEmpty && !isTimerDue) || _gathering.PutsOffStep(_inbox.Requests, _loop.SincePassBegan.TotalMilliseconds, isTimerDue))
        {
            return;
        }

        _isStepping = true;
        try
        {
            // Read the clock after taking the inputs. Otherwise a lease could be checked at a time before the read request arrived.
            Step(_inbox.Take(), NodeClock.Read());
            _inbox.Release();
        }
        catch (Exception e)
        {
            FailNode(e);
        }

        _isStepping = false;
    }

    /// <inheritdoc/>
    int ILoopWork.WaitMs()
    {
        // The loop's lag is the time for which it has not polled its sockets and timers: since its planned wake-up, or since the
        // beginning of this pass if something woke it earlier.
        var now = NodeClock.Now;
        _services.LoopLag.Note(Math.Max(now.MsSince(_plannedWakeAt), _loop.SincePassBegan.TotalMilliseconds), now);

        var msUntilDue = _inbox.IsEmpty ? _dueAt.MsSince(now) : 0;
        var waitMs = msUntilDue <= 0 ? 0 : (int)Math.Ceiling(msUntilDue + TimerSlackMs);
        _plannedWakeAt = now.PlusMs(waitMs);
        return waitMs;
    }

    private void Step(ReadOnlySpan<LoopInput> inputs, ClockReading clock)
    {
        NodeMetrics.LoopBatch.Record(inputs.Length);
        UpdateConditions();
        DispatchAll(inputs, clock);
        TouchDue(clock);
        FlushTouched(clock, hasFewCalls: _requests.Begun <= FewCalls);
        _requests.Begun = 0;
        _dueAt = Instant.Min(Instant.Min(_quiet.NextDeadline, _deadlines.Next), clock.Now.PlusMs(LongestRestMs));
    }

    /// <summary>Gives all replicas the node's conditions, if these have changed.</summary>
    private void UpdateConditions()
    {
        var conditions = NodeConditions.Of(_services);
        if (conditions == _conditions)
        {
            return;
        }

        // A quiet replica may have to wake because of the change.
        var needsFlush = conditions.Replication != _conditions?.Replication;
        _conditions = conditions;
        foreach (var hosted in _replicas)
        {
            if (needsFlush)
            {
                Touch(hosted);
            }

            conditions.ApplyTo(hosted.Replica);
        }

        _quiet.ElectionTimeoutMs = _replicas.Count == 0 ? 0 : _replicas.Min(static hosted => hosted.Replica.Raft.ElectionTimeoutMs);
    }

    /// <summary>Gives each input to its replica.</summary>
    private void DispatchAll(ReadOnlySpan<LoopInput> inputs, ClockReading clock)
    {
        var next = 0;
        try
        {
            while (next < inputs.Length)
            {
                ref readonly var input = ref inputs[next++];
                if (input.Target is { } target)
                {
                    DispatchToReplica(target, input, clock);
                }
                else
                {
                    DispatchToLoop(input, clock);
                }
            }
        }
        catch
        {
            // The remaining inputs are no longer in the inbox, so their requests would never get an answer unless they fail here.
            // The request that threw is in its replica's table, and is answered when the loop ends.
            LoopRequests.FailUnstarted(inputs[next..]);
            throw;
        }
    }

    private void DispatchToReplica(HostedReplica target, in LoopInput input, ClockReading clock)
    {
        if (target.IsGone)
        {
            (input.Payload as Attempt)?.Fail(ResultCode.NotLeader);
            return;
        }

        if (TryAdopt(target))
        {
            // The first input may be a message, which needs the limits of disk and memory.
            UpdateConditions();
        }

        Touch(target);
        var replica = target.Replica;
        switch (input.Kind)
        {
            case LoopInputKind.Call:
                _requests.Begin(target, (Attempt)input.Payload!, clock);
                break;
            case LoopInputKind.Message:
                _quiet.BeforeMessage(target);
                replica.Receive(input.Peer, new Incarnation(input.Number), (Message)input.Payload!, clock);
                break;
            case LoopInputKind.RegisterMessage:
                replica.Registers.Receive(input.Peer, new Incarnation(input.Number), (RegisterMessage)input.Payload!, clock);
                break;
            case LoopInputKind.Persisted:
                replica.Persisted(new PersistSequence(input.Number), clock);
                break;
            case LoopInputKind.RegistersPersisted:
                replica.Registers.RegistersPersisted(new PersistNumber(input.Number), clock);
                break;
            case LoopInputKind.Fetched:
                replica.EntriesFetched(input.Peer, (IReadOnlyList<Entry>)input.Payload!, clock);
                break;
            case LoopInputKind.Act:
                ((Action<Replica, ClockReading>)input.Payload!)(replica, clock);
                break;
            case LoopInputKind.Host:
                break; // Its only purpose was to get the replica adopted and touched.
            default:
                throw new InvalidOperationException($"An input of kind {input.Kind} names a replica.");
        }
    }

    private void DispatchToLoop(in LoopInput input, ClockReading clock)
    {
        switch (input.Kind)
        {
            case LoopInputKind.PeerGone:
                foreach (var hosted in _replicas)
                {
                    Touch(hosted);
                    hosted.Replica.PeerGone(input.Peer, clock);
                }

                break;
            case LoopInputKind.PeerProcess:
                HandlePeerConnected((Hello)input.Payload!, clock);
                break;
            case LoopInputKind.Run:
                ((Action)input.Payload!)();
                break;
            default:
                throw new InvalidOperationException($"An input of kind {input.Kind} names no replica.");
        }
    }

    /// <summary>
    /// The stream to a process is open. Quiet groups that relied on an earlier process of that node wake. Replicas in mode quorum or
    /// async learn the id of the node's data directory, so that they can continue without a voter that has lost its disk.
    /// </summary>
    private void HandlePeerConnected(Hello process, ClockReading clock)
    {
        _quiet.NodeConnected(process, clock.Now, _touch);
        if (process.Incarnation.IsNone)
        {
            return;
        }

        foreach (var hosted in _replicas)
        {
            hosted.Replica.Registers.HeardOf(process.Node, process.Incarnation, clock);
        }
    }

    /// <summary>Adds a replica to this loop's list. False if it was added before.</summary>
    private bool TryAdopt(HostedReplica replica)
    {
        var isNew = replica.TryTake();
        if (isNew)
        {
            _replicas.Add(replica);
            replica.Replica.Turns = _turns;
            _conditions = null; // The new replica has not been told yet.
        }

        return isNew;
    }

    private void End(HostedReplica target)
    {
        target.End();
        target.Abandon();
        _replicas.Remove(target);
        _conditions = null; // The shortest election timeout may have changed.
        _quiet.Forget(target);
        SnapshotEffects.EndStreams(_services, target);
        _unwritten.Note(target);
    }

    private void TouchDue(ClockReading clock)
    {
        while (_deadlines.TakeDue(clock.Now) is { } hosted)
        {
            Touch(hosted);
            hosted.Replica.Tick(clock);
        }

        _quiet.Tick(clock.Now, _replicas.Count, _touch);
    }

    private void Touch(HostedReplica hosted)
    {
        if (hosted.TryTouch())
        {
            _touched.Add(hosted);
        }
    }

    /// <summary>Flushes every touched replica, emits the effects of all as one batch, and then answers the clients.</summary>
    private void FlushTouched(ClockReading clock, bool hasFewCalls)
    {
        _touched.RemoveAll(static hosted => hosted.IsGone);
        ApplyMemoryLimits();

        // The replicas take turns at applying entries. This call sorts them into the order in which they are flushed.
        _turns.Begin(_touched, static hosted => hosted.Replica);
        foreach (var hosted in _touched)
        {
            _effects.Flush(hosted, clock);
            _unwritten.Note(hosted);
        }

        if (_effects.AwaitsQuickSync)
        {
            _inbox.DeferWrites();
        }

        _effects.Emit(syncOn: hasFewCalls ? _loop : null, moreCheckpointsFollow: _unwritten.HasDeferredCheckpoints);
        foreach (var hosted in _touched)
        {
            _requests.Answer(hosted);
            _quiet.Note(hosted, clock.Now);
            _deadlines.Set(hosted, hosted.Replica.NextDeadline);
        }

        _touched.Clear();
    }

    /// <summary>Tells the replicas of this pass how much memory they have, and adds those whose checkpoints are due.</summary>
    private void ApplyMemoryLimits()
    {
        foreach (var hosted in _touched)
        {
            _unwritten.Note(hosted);
        }

        _unwritten.DiskBytes = _services.Records.MaxCheckpointBytes;
        _unwritten.MemoryBytes = _services.Host.CheckpointBytes;
        _unwritten.Throttle(_services.Records.Writer.WaitedForCompactionsMs);
        if (_unwritten.AreDue)
        {
            _replicas.FindAll(hosted => _unwritten.LagOf(hosted) != CheckpointLag.None).ForEach(_touch);
        }

        foreach (var hosted in _touched)
        {
            hosted.Replica.Saves.Lag = _unwritten.LagOf(hosted);
            hosted.Cache.Limit(hosted.Replica.Cache!);
        }
    }

    private void FailNode(Exception cause)
    {
        var message = cause is OutOfMemoryException
            ? MemoryBudget.OfProcess.Exhausted
            : $"A shard loop has found a defect ({cause.GetType().Name}: {cause.Message}). "
                + "The node stops, since what it has in memory may be wrong. Its data on the disk is safe. "
                + "Start it again, and report this with the log.";
        _services.Host.Fail(new NodeFailedException(message, cause));
        AbandonAll();
    }

    private void AbandonAll()
    {
        if (_hasEnded)
        {
            return;
        }

        _hasEnded = true;
        _loop.Work = null;
        _quiet.End();
        LoopRequests.FailUnstarted(_inbox.Close());
        foreach (var hosted in _replicas)
        {
            hosted.Abandon();
        }
    }
}
