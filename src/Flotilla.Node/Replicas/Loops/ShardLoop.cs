using Flotilla.Node.Network;
using Flotilla.Node.Replicas.Disk;
using Flotilla.Raft;
using Flotilla.Registers;
using Flotilla.Shards;
using Flotilla.Shards.Moves;
using Flotilla.Shards.Memory;
using Flotilla.Wire.Peers;
using Flotilla.Wire.Sockets;

namespace Flotilla.Node.Replicas.Loops;

/// <summary>
/// Steps several replicas in the passes of an <see cref="EventLoop"/>, so elections and heartbeats never wait for the thread pool. A step
/// takes all waiting inputs, and flushes the replicas that were touched or are due. It then emits one batch: writes for the log with the
/// messages that wait for them, other messages for the peers, and answers for the clients.
/// </summary>
internal sealed partial class ShardLoop : ILoopWork
{
    /// <summary>
    /// Timers may be late by this much. So the heartbeats of all shards on this node coincide and share frames. It is small
    /// compared to the heartbeat interval of 50 ms.
    /// </summary>
    private const double TimerSlackMs = 3;

    /// <summary>The replicas learn of the limits of disk and memory at least this often.</summary>
    private const double LongestRestMs = 1000;

    private readonly Inbox _inbox;
    private readonly LoopServices _services;
    private readonly QuietShards _quiet;
    private readonly EventLoop _loop;
    private readonly List<HostedReplica> _replicas = [];
    private readonly List<HostedReplica> _touched = [];
    private readonly Deadlines _deadlines = new();
    private readonly Action<HostedReplica> _touch;
    private readonly List<OutboundMessage> _sendNow = [];
    private WalJob _job = WalJob.Rent();
    private (bool IsReluctant, bool IsFull, MemoryLevels Memory, Lateness Lateness, int Replicas) _told;
    private Instant _wakesAt = Instant.Never;
    private Instant _dueAt;
    private volatile bool _isStarted;
    private bool _hasEnded;
    private long _callsBegun;

    public ShardLoop(EventLoop loop, LoopLimits limits, LoopServices services, QuietShards quiet)
    {
        _quiet = quiet;
        _touch = Touch;
        _loop = loop;
        _inbox = new Inbox(limits.Calls, limits.Messages, limits.Registers, loop.Wake);
        _services = services;
    }

    /// <summary>The waiting inputs.</summary>
    public Inbox Inbox => _inbox;

    /// <summary>The number of client requests that its replicas have accepted so far. Any thread.</summary>
    public long CallsBegun => Volatile.Read(ref _callsBegun);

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
            TryTake(replica);
        }
    }

    /// <summary>
    /// Deletes a replica and its data, and answers its requests as at the loop's end. The caller must have stored durably that it
    /// is never hosted again.
    /// </summary>
    public void TakeAway(HostedReplica replica) => _inbox.Post(LoopInput.ForTakeAway(replica));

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
    public void Go() => _loop.Wake();

    /// <summary>Adds a request. If the loop does not accept it, nothing was written, and the call still belongs to the caller.</summary>
    /// <param name="target">The replica.</param>
    /// <param name="call">The request.</param>
    /// <param name="more">Do not wake the loop; <see cref="Go"/> follows.</param>
    public Posted TrySubmit(HostedReplica target, Attempt call, bool more = false)
    {
        var posted = _inbox.TryPostCall(LoopInput.ForCall(target, call), call.Cost);
        if (!more)
        {
            Go();
        }

        return posted;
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
    public void Stop()
    {
        if (EventLoop.Current == _loop)
        {
            AbandonAll();
            return;
        }

        var stopped = new TaskCompletionSource();
        _loop.Post(() =>
        {
            AbandonAll();
            stopped.SetResult();
        });
        stopped.Task.Wait();
    }

    /// <inheritdoc/>
    void ILoopWork.Step()
    {
        if (_inbox.IsEmpty && NodeClock.Now < _dueAt)
        {
            return;
        }

        try
        {
            Step(_inbox.Take(), NodeClock.Read());
            _inbox.Release();
        }
        catch (Exception e)
        {
            _services.Host.Fail(new NodeFailedException(
                $"A shard loop has found a defect ({e.GetType().Name}: {e.Message}). "
                    + "The node stops, since what it has in memory may be wrong. Its data on the disk is safe. "
                    + "Start it again, and report this with the log.",
                e));
            AbandonAll();
        }
    }

    /// <inheritdoc/>
    int ILoopWork.WaitMs()
    {
        var now = NodeClock.Now;
        var ms = _inbox.IsEmpty ? _dueAt.MsSince(now) : 0;
        var waitMs = ms <= 0 ? 0 : (int)Math.Ceiling(ms + TimerSlackMs);
        _wakesAt = now.PlusMs(waitMs);
        return waitMs;
    }

    private void Step(ReadOnlySpan<LoopInput> inputs, ClockReading clock)
    {
        NodeMetrics.LoopBatch.Record(inputs.Length);
        SetReluctance();
        DispatchAll(inputs, clock);
        TouchDue(clock);
        FlushTouched(clock);

        // Whatever should have happened since the loop meant to wake, or since the step began, happens only now.
        var end = NodeClock.Now;
        _services.Lateness.Note(end.MsSince(Instant.Min(_wakesAt, clock.Now)), end);
        _dueAt = Instant.Min(Instant.Min(_quiet.NextDeadline, _deadlines.Next), end.PlusMs(LongestRestMs));
    }

    private void SetReluctance()
    {
        var told = (_services.Host.IsReluctant, _services.Host.IsFull, _services.Host.Memory, _services.Lateness.All, _replicas.Count);
        if (told == _told)
        {
            return;
        }

        _told = told;
        var (isReluctant, isFull, memory, lateness, _) = told;
        foreach (var hosted in _replicas)
        {
            // A quiet replica may have to wake because of the change.
            Touch(hosted);
            hosted.Replica.Reluctant = isReluctant;
            hosted.Replica.HasNoRoom = isFull;
            hosted.Replica.Memory = memory;
            hosted.Replica.Raft.Lateness = lateness;
        }

        _quiet.ElectionTimeoutMs = _replicas.Count == 0 ? 0 : _replicas.Min(static hosted => hosted.Replica.Raft.ElectionTimeoutMs);
    }

    private void DispatchAll(ReadOnlySpan<LoopInput> inputs, ClockReading clock)
    {
        var next = 0;
        try
        {
            while (next < inputs.Length)
            {
                Dispatch(inputs[next++], clock);
            }
        }
        catch
        {
            // These inputs are no longer in the inbox, so they must be answered here (hazard 7). The request that failed is in its
            // replica's table, and is answered when the loop ends.
            NeverStarted(inputs[next..]);
            throw;
        }
    }

    private void Dispatch(in LoopInput input, ClockReading clock)
    {
        if (input.Target is { } target)
        {
            if (target.IsGone)
            {
                (input.Payload as Attempt)?.Fail(ResultCode.NotLeader);
                return;
            }

            if (TryTake(target))
            {
                // The first input may be a message, which needs the limits of disk and memory.
                SetReluctance();
            }

            // A new replica may have work at once, as at the loop's start.
            Touch(target);
            var replica = target.Replica;
            switch (input.Kind)
            {
                case LoopInputKind.Call:
                    Begin(target, (Attempt)input.Payload!, clock);
                    break;
                case LoopInputKind.Message:
                    _quiet.BeforeMessage(target);
                    if (input.Payload is InstallSnapshot)
                    {
                        replica.MemoryRoom = _services.Host.MemoryFor(target);
                    }

                    replica.Receive(input.Peer, new Incarnation(input.Number), (Message)input.Payload!, clock);
                    target.NoteArriving();
                    break;
                case LoopInputKind.RegisterMessage:
                    replica.Receive(input.Peer, new Incarnation(input.Number), (RegisterMessage)input.Payload!, clock);
                    break;
                case LoopInputKind.Persisted:
                    replica.Persisted(new PersistSequence(input.Number), clock);
                    break;
                case LoopInputKind.RegistersPersisted:
                    replica.RegistersPersisted(new PersistNumber(input.Number), clock);
                    break;
                case LoopInputKind.Fetched:
                    replica.EntriesFetched(input.Peer, (IReadOnlyList<Entry>)input.Payload!, clock);
                    break;
                case LoopInputKind.Act:
                    ((Action<Replica, ClockReading>)input.Payload!)(replica, clock);
                    break;
                case LoopInputKind.Host:
                    break;
                case LoopInputKind.TakeAway:
                    End(target);
                    break;
                default:
                    throw new InvalidOperationException($"An input of kind {input.Kind} names a replica.");
            }

            return;
        }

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
                Meet((Hello)input.Payload!, clock);
                break;
            case LoopInputKind.Run:
                ((Action)input.Payload!)();
                break;
            default:
                throw new InvalidOperationException($"An input of kind {input.Kind} names no replica.");
        }
    }

    private bool TryTake(HostedReplica replica)
    {
        var isNew = replica.TryTake();
        if (isNew)
        {
            _replicas.Add(replica);
        }

        return isNew;
    }

    private void End(HostedReplica target)
    {
        target.End();
        _replicas.Remove(target);
        _quiet.Forget(target);
        foreach (var call in target.Calls.RemoveAll())
        {
            call.Abandon();
        }

        // The log deletes the group after all of its writes.
        _job.Forgets.Add(target.Genesis.Group);
        _services.Snapshots.Remove(target);
    }

    private void Begin(HostedReplica target, Attempt call, ClockReading clock)
    {
        if (target.Replica.ServesByRegisters ? FailsInRegisters(target, call) : FailsInLog(target, call, clock))
        {
            return;
        }

        Volatile.Write(ref _callsBegun, _callsBegun + 1);
        var id = target.Calls.Add(call);
        ref readonly var ask = ref call.Ask;
        switch (call.Kind)
        {
            case CallKind.Command:
                target.Replica.Execute(id, ask.Command, ask.Deadline, clock);
                break;
            case CallKind.Get:
                target.Replica.Get(id, ask.Command.Key, ask.Stale, ask.Deadline, clock);
                break;
            default:
                target.Replica.Scan(id, ask.Page!.Value, ask.Stale, ask.Deadline, clock);
                break;
        }
    }

    /// <summary>Refuses requests that the shard's log can't accept, or that this replica can't serve with new data.</summary>
    private bool FailsInLog(HostedReplica target, Attempt call, ClockReading clock)
    {
        if (call.Kind == CallKind.Command && _services.Host.NoWritesBecause is { } objection)
        {
            // Nothing was written. If other nodes have room, this node no longer leads, and the gateway finds the new leader.
            call.Fail(target.Replica.Raft.Role == Role.Leader ? ResultCode.Overloaded : ResultCode.NotLeader, objection);
            return true;
        }

        if (call.Kind == CallKind.Command && !target.Replica.Raft.HasRoomToCommit)
        {
            // Refuse at once, as when this node's own disk is full, because waiting does not help.
            call.Fail(
                ResultCode.Overloaded,
                $"the disks of {string.Join(" and ", target.Replica.Raft.WithoutRoom)} are full, so that no majority of shard "
                    + $"{target.Genesis.Shard} can keep a write. Nothing was written. Free space there; they go on by themselves");
            return true;
        }

        if (call is { Kind: not CallKind.Command, Ask.Stale: false } && target.Replica is { HasNoRoom: true, Raft.Role: not Role.Leader })
        {
            // This replica may lack new entries, and would wait for them until its disk has room. The leader need not wait.
            call.Fail(ResultCode.NotLeader);
            return true;
        }

        return false;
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

    /// <summary>
    /// Flushes every touched replica, then emits the effects: first to the disk, because it takes longest, then to the peers, then
    /// to the clients.
    /// </summary>
    private void FlushTouched(ClockReading clock)
    {
        _touched.RemoveAll(static hosted => hosted.IsGone);
        foreach (var hosted in _touched)
        {
            hosted.Replica.OthersWriteSnapshots = _services.Snapshots.IsWriting;
            var output = hosted.Flush(clock);
            var changed = hosted.LostItsMembership;
            foreach (var effect in output.Effects)
            {
                changed |= Carry(hosted, effect);
            }

            CarryRegisters(hosted, output);

            if (output.Moves.Count > 0)
            {
                NodeMetrics.MovedBytes.Add(
                    output.Moves.Sum(static to => to.Message is MoveMessage.Data data ? data.Items.Length : 0L));
                _services.Host.Send(output.Moves);
            }

            if (output.Image is { } image)
            {
                _services.Snapshots.Write(hosted, image);
            }

            var reconfigured = hosted.News.TakeReconfigured();

            // A quiet replica may not be stepped again for long, so its view must be up to date.
            hosted.Publish(clock.Now, changed || reconfigured || hosted.Replica.Raft.IsQuiet != hosted.View.IsQuiet);
            if (changed)
            {
                _services.Host.RoleChanged(hosted);
            }

            if (reconfigured)
            {
                _services.Host.ConfigurationChanged(hosted);
            }

            if (hosted.News.Take(clock.Now) is { } news)
            {
                _services.Host.ShardChanged(news);
            }
        }

        if (!_job.IsEmpty)
        {
            _job.Loop = _loop;
            _services.Wal.Submit(_job);
            _job = WalJob.Rent();
        }

        if (_sendNow.Count > 0)
        {
            _services.Host.Send(_sendNow);
            _sendNow.Clear();
        }

        foreach (var hosted in _touched)
        {
            Answer(hosted);
            _quiet.Note(hosted, clock.Now);
            _deadlines.Set(hosted, hosted.Replica.NextDeadline);
        }

        _services.Host.Send(_sendNow); // Sends the answers to requests of other nodes.
        _touched.Clear();
    }

    private void AbandonAll()
    {
        if (_hasEnded)
        {
            return;
        }

        (_hasEnded, _loop.Work) = (true, null);
        _quiet.End();
        NeverStarted(_inbox.Close());
        foreach (var hosted in _replicas)
        {
            foreach (var call in hosted.Calls.RemoveAll())
            {
                call.Abandon();
            }
        }

        _services.Host.Send(_sendNow);
    }
}
