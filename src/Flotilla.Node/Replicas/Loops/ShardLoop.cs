using Flotilla.Machines.Sockets;
using Flotilla.Node.Network;
using Flotilla.Node.Replicas.Disk;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Node.Replicas.Records;
using Flotilla.Raft;
using Flotilla.Shards;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Hosting.Moves;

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

    /// <summary>
    /// After a step with more requests the log's own thread writes. Further requests and acknowledgements then arrive during the sync,
    /// and handling them meanwhile is worth a wake-up.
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
    private readonly Action<HostedReplica> _touch;
    private readonly List<OutboundMessage> _sendNow = [];
    private WalJob _job = WalJob.Rent();
    private (NodeCondition Condition, int Replicas) _reported;
    private Instant _wakesAt = Instant.Never;
    private Instant _dueAt;
    private volatile bool _isStarted;
    private bool _hasEnded;
    private long _callsBegun;
    private long _callsBefore;

    public ShardLoop(EventLoop loop, LoopLimits limits, LoopServices services, QuietShards quiet)
    {
        _quiet = quiet;
        _unwritten = new UnwrittenChanges(limits.CheckpointBytes);
        _touch = Touch;
        _loop = loop;
        _inbox = new Inbox(limits.Calls, limits.Messages, limits.Registers, loop.Wake);
        _services = services;
    }

    /// <summary>The waiting inputs.</summary>
    public Inbox Inbox => _inbox;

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
    public void Wake() => _loop.Wake();

    /// <summary>Adds a request. If the loop does not accept it, nothing was written, and the call still belongs to the caller.</summary>
    /// <param name="target">The replica.</param>
    /// <param name="call">The request.</param>
    /// <param name="more">Do not wake the loop; <see cref="Wake"/> follows.</param>
    public Posted TrySubmit(HostedReplica target, Attempt call, bool more = false)
    {
        var posted = _inbox.TryPostCall(LoopInput.ForCall(target, call), call.Cost, call.Count);
        if (!more)
        {
            Wake();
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
        if (_inbox.IsEmpty && NodeClock.Now < _dueAt)
        {
            return;
        }

        try
        {
            // Leases need this order: the clock is read after the inputs have arrived.
            Step(_inbox.Take(), NodeClock.Read());
            _inbox.Release();
        }
        catch (OutOfMemoryException e)
        {
            _services.Host.Fail(new NodeFailedException(MemoryBudget.OfProcess.Exhausted, e));
            AbandonAll();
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
        // The loop has not polled its sockets and timers since its scheduled wake-up, or since something woke it earlier.
        var now = NodeClock.Now;
        _services.LoopLag.Note(Math.Max(now.MsSince(_wakesAt), _loop.SincePassBegan.TotalMilliseconds), now);

        var ms = _inbox.IsEmpty ? _dueAt.MsSince(now) : 0;
        var waitMs = ms <= 0 ? 0 : (int)Math.Ceiling(ms + TimerSlackMs);
        _wakesAt = now.PlusMs(waitMs);
        return waitMs;
    }

    private void Step(ReadOnlySpan<LoopInput> inputs, ClockReading clock)
    {
        NodeMetrics.LoopBatch.Record(inputs.Length);
        _callsBefore = _callsBegun;
        SetAvoidsLeadership();
        DispatchAll(inputs, clock);
        TouchDue(clock);
        FlushTouched(clock);
        _dueAt = Instant.Min(Instant.Min(_quiet.NextDeadline, _deadlines.Next), clock.Now.PlusMs(LongestRestMs));
    }

    private void SetAvoidsLeadership()
    {
        var reported = (NodeCondition.Of(_services), _replicas.Count);
        if (reported == _reported)
        {
            return;
        }

        _reported = reported;
        foreach (var hosted in _replicas)
        {
            // A quiet replica may have to wake because of the change.
            Touch(hosted);
            _reported.Condition.ApplyTo(hosted.Replica);
        }

        _quiet.ElectionTimeoutMs = _replicas.Count == 0 ? 0 : _replicas.Min(static hosted => hosted.Replica.Raft.ElectionTimeoutMs);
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
        LimitRecords();
        _turns.Begin(_touched, static hosted => hosted.Replica);
        foreach (var hosted in _touched)
        {
            if (DiskRules.LeavesReadToLeader(hosted, _services, clock.Now))
            {
                hosted.Replica.Admission.LeaveReadsToLeader();
            }

            hosted.Replica.Saves.OthersWriteSnapshots = _services.Snapshots.IsWriting;
            var leaseReads = hosted.Replica.Raft.LeaseReads;
            var output = hosted.Flush(clock);
            if (hosted.Replica.Raft.LeaseReads > leaseReads)
            {
                NodeMetrics.LeaseReads.Add(hosted.Replica.Raft.LeaseReads - leaseReads);
            }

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

            CarryRecords(hosted, output, clock.Now);
            var reconfigured = hosted.News.TakeReconfigured();

            hosted.Publish(clock.Now, changed || reconfigured || hosted.IsStatusBehind);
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

        WriteCheckpoints();
        if (!_job.IsEmpty)
        {
            _job.Loop = _callsBegun - _callsBefore <= FewCalls ? _loop : null;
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
            hosted.Abandon();
        }

        _services.Host.Send(_sendNow);
    }
}
