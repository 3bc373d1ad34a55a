using Flotilla.Raft;
using Flotilla.Raft.Membership;
using Flotilla.Shards.Memory;
using Flotilla.Shards.Redis;
using Flotilla.Shards.Transactions;
using Flotilla.Topology;

namespace Flotilla.Shards.Scripting;

/// <summary>
/// The writes that wait at the leader because of scripts: one line for each slot. Safety rests on <see cref="ScriptTrace"/> alone. The
/// lines only see to it that scripts read what their traces will find, so that they need not run again.
/// </summary>
/// <remarks>
/// <list type="number">
/// <item>No write here is in a log, so every refusal is definite.</item>
/// <item>While a slot has a line, all its writes join it. Those without scripts keep their order. The step of a transaction waits for
/// the lines of all its slots (<see cref="SpanningWrites"/>).</item>
/// <item>A <see cref="ScriptRound"/> begins when all earlier writes to the slot are applied. At its end its batches go into the log
/// together, and behind them all writes without scripts. So these wait for one round at most.</item>
/// <item>A flush gives the lines a few milliseconds, in turns. So no script holds up the loop, or another slot.</item>
/// <item>A library call may take longer. Then all scripts of the node rest for as long, or such turns could add up to an election.</item>
/// </list>
/// </remarks>
internal sealed class ScriptLines(ReplicaOptions options, WaitingWrites writes, HeavyWrites heavy, LockLine locks, MemoryClaim claim)
{
    private const double MsPerFlush = 2;
    private const double LongTurnMs = 25;

    /// <summary>A round waits so long for the transactions in its slot, which would spoil its traces. They may be stuck.</summary>
    private const double LockWaitMs = 250;

    /// <summary>Each takes memory while it pauses.</summary>
    private const int MaxRounds = 16;

    /// <summary>Once the rounds hold so many bytes together, they finish one by one.</summary>
    private const int MaxRunningBytes = 8 << 20;

    private readonly Dictionary<Slot, Line> _lines = [];
    private readonly Queue<Line> _turns = new();
    private readonly SpanningWrites _spanning = new();
    private readonly List<Line> _running = []; // Those with a round, oldest first.
    private readonly List<(RequestId Id, CommandResult Result)> _refused = []; // by the rounds, in this flush
    private Line? _needsMuch; // Only its round may keep many pages in memory.
    private Instant _restEnd = Instant.Never;
    private Instant _earliestDeadline = Instant.Never;
    private Instant _lockWaitEnd = Instant.Never;
    private long _stampMs;
    private long _lastMicroseconds;

    /// <summary>Writes without an answer.</summary>
    public int Count { get; private set; }

    /// <inheritdoc cref="ScriptRound.Shortage"/>
    public RoomShortage? Shortage { get; set; }

    /// <summary>A round has begun, and not ended.</summary>
    public bool IsRunning => _running.Count > 0;

    /// <summary>The memory of these rounds.</summary>
    public long RunningBytes => IsRunning ? _running.Sum(static line => line.Round!.HeldBytes) : 0;

    /// <summary>A time not after the earliest deadline of the waiting writes, or the end of a rest.</summary>
    public Instant EarliestDeadline => Instant.Min(Instant.Min(_earliestDeadline, _restEnd), _lockWaitEnd);

    /// <summary>Whether the next flush can run a script.</summary>
    public bool IsDue(LogIndex applied)
    {
        foreach (var line in _turns)
        {
            if (MayRun(line, applied))
            {
                return _restEnd == Instant.Never;
            }
        }

        return false;
    }

    /// <summary>Takes a write if it must wait, or refuses it if too many do. Its memory must not change until its answer.</summary>
    public bool TryHold(RequestId id, in Command command, Instant deadline, Raft.Raft raft, ReplicaOutput output)
    {
        var hasScripts = command.Kind == CommandKind.RedisBatch && RedisBatchCodec.HeadOf(command.Value).HasScripts
            && raft.Level >= FormatLevel.Collections;
        if (!hasScripts && (Count == 0 || !command.NamesKey))
        {
            return false;
        }

        var slots = StateMachine.SlotsOf(in command);
        if (!hasScripts && !Array.Exists(slots, _lines.ContainsKey))
        {
            return false;
        }

        if (Count > options.MaxWaiting / 2)
        {
            output.Replies.Add((id, Busy.Of(BusyCause.Queue)));
            return true;
        }

        var write = new PendingWrite(id, command, deadline);
        if (command.Kind == CommandKind.Transact)
        {
            _spanning.Add(write, slots, slots.Where(_lines.ContainsKey));
        }
        else
        {
            var line = LineOf(slots[0]);
            (hasScripts ? line.Scripts : line.Others).Enqueue(write);
        }

        Count++;
        _earliestDeadline = Instant.Min(_earliestDeadline, deadline);
        return true;
    }

    /// <summary>A write that has passed goes into a later entry, so the next rounds of its slots must wait for that.</summary>
    public void AwaitAgain(in Command postponed)
    {
        foreach (var slot in StateMachine.SlotsOf(in postponed))
        {
            _lines.GetValueOrDefault(slot)?.Awaited = null;
        }
    }

    /// <summary>Records have come from the disk.</summary>
    public void Fetched()
    {
        foreach (var line in _turns)
        {
            line.AwaitsRecords = false;
        }
    }

    /// <summary>Refuses writes at their deadline, runs scripts, and passes on the rounds that end. Call it before proposing.</summary>
    public void Release(Raft.Raft raft, StateMachine machine, long stampMs, Instant now, ReplicaOutput output)
    {
        if ((raft.Role != Role.Leader && Count > 0) || now >= _earliestDeadline)
        {
            Refuse(raft, machine, now, output);
        }

        Proposed(raft, machine, now);
        _stampMs = Math.Max(stampMs, machine.LogTimeMs);
        var (engine, usedMs) = (options.Scripts, 0.0);
        var beganMs = Count == 0 ? double.MaxValue : engine.ClockMs();
        _restEnd = engine.RestsUntilMs - beganMs is > 0 and var restMs ? now.PlusMs(restMs + 1) : Instant.Never;
        for (var left = _restEnd == Instant.Never ? _turns.Count : 0; left > 0 && usedMs < MsPerFlush; left--)
        {
            var line = _turns.Dequeue();
            if (MayRun(line, machine.LastApplied) && !Continue(line, machine, ref usedMs))
            {
                EndRound(line, raft, machine, output);
            }

            Requeue(line);
        }

        output.Replies.AddRange(_refused);
        Count -= _refused.Count;
        _refused.Clear();
        if (usedMs > LongTurnMs && engine.ClockMs() is var endedMs)
        {
            engine.RestsUntilMs = endedMs + Math.Min(usedMs, endedMs - beganMs);
        }
    }

    /// <summary>Notes for which entry each line must wait. Call it after writes were proposed.</summary>
    public void Proposed(Raft.Raft raft, StateMachine machine, Instant now)
    {
        _lockWaitEnd = Instant.Never;
        foreach (var line in _turns)
        {
            if (line.Awaited is not null || _spanning.HoldsUp(line.Slot))
            {
                continue;
            }

            if (locks.Holds(line.Slot, machine.Transactions) && now < (line.LockWaitEnd ??= now.PlusMs(LockWaitMs)))
            {
                _lockWaitEnd = Instant.Min(_lockWaitEnd, line.LockWaitEnd.Value);
                continue;
            }

            line.Awaited = writes.HasGathered || heavy.Holds(line.Slot) ? null : raft.Log.LastIndex;
        }
    }

    private Line LineOf(Slot slot)
    {
        if (!_lines.TryGetValue(slot, out var line))
        {
            line = _lines[slot] = new Line(slot);
            _turns.Enqueue(line);
        }

        return line;
    }

    private bool MayRun(Line line, LogIndex applied) => !claim.Waits
        && (line.Round is null ? line.Awaited <= applied && _running.Count < MaxRounds && !claim.IsOverdue : !line.AwaitsRecords)
        && (RunningBytes <= MaxRunningBytes || line == (_needsMuch ?? _running[0]));

    // False if the round has ended.
    private bool Continue(Line line, StateMachine machine, ref double usedMs)
    {
        if (line.Round is null)
        {
            line.Round = new ScriptRound(machine, options, MicrosecondsAt)
            {
                MayNeedMuch = () => (_needsMuch ??= line) == line,
                Limits = writes.Limits ?? EntryLimits.Unnamed,
                Shortage = Shortage,
            };
            line.Steps = StepsOf(line, line.Round);
            _running.Add(line);
        }

        var (beforeMs, goesOn) = (usedMs - line.Round.UsedMs, true);
        while (goesOn && usedMs < MsPerFlush && !line.AwaitsRecords)
        {
            goesOn = line.Steps!.MoveNext();
            (usedMs, line.AwaitsRecords) = (beforeMs + line.Round.UsedMs, line.Steps.Current == Pause.ForRecords);
        }

        return goesOn;
    }

    private IEnumerator<Pause> StepsOf(Line line, ScriptRound round)
    {
        while (!round.IsOver && line.Scripts.TryPeek(out var next))
        {
            foreach (var pause in round.Run(next.Command, _stampMs))
            {
                yield return pause;
            }

            line.Scripts.Dequeue();
            if (round.Refusal is { } refusal)
            {
                _refused.Add((next.Id, refusal));
            }
            else
            {
                line.Traced.Enqueue(next with { Command = round.Result });
            }
        }
    }

    // Scripts use TIME as a unique name, so those of one millisecond get different microseconds.
    private long MicrosecondsAt(long nowMs) => _lastMicroseconds = Math.Clamp(_lastMicroseconds + 1, nowMs * 1000, (nowMs * 1000) + 999);

    private void EndRound(Line line, Raft.Raft raft, StateMachine machine, ReplicaOutput output)
    {
        if (_needsMuch == line)
        {
            _needsMuch = null;
            Fetched();
        }

        line.Round?.Abandon();
        _running.Remove(line);
        (line.Round, line.Steps, line.Awaited, line.LockWaitEnd, line.AwaitsRecords) = (null, null, null, null, false);
        _spanning.TakeAfterRound(line.Slot).ForEach(line.Others.Enqueue);
        for (; line.Traced.TryDequeue(out var next) || line.Others.TryDequeue(out next); Count--)
        {
            if (!locks.TryHold(next.Id, next.Command, next.Deadline, machine.Transactions, output)
                && !heavy.TryHold(next.Id, next.Command, next.Deadline, raft, machine, output))
            {
                writes.Gather(next.Id, next.Command, next.Deadline);
            }
        }
    }

    private void Requeue(Line line)
    {
        if (line.Scripts.Count > 0)
        {
            _turns.Enqueue(line);
        }
        else
        {
            _lines.Remove(line.Slot);
        }
    }

    private void Refuse(Raft.Raft raft, StateMachine machine, Instant now, ReplicaOutput output)
    {
        var leads = raft.Role == Role.Leader;
        var until = leads ? now : Instant.Never;
        var why = leads ? Busy.Of(BusyCause.Scripts) : CommandResult.Of(ResultCode.NotLeader);
        foreach (var late in _spanning.TakeLate(until))
        {
            output.Replies.Add((late.Id, why));
            Count--;
        }

        _earliestDeadline = _spanning.EarliestDeadline;
        for (var left = _turns.Count; left > 0; left--)
        {
            var line = _turns.Dequeue();
            var endsRound = line.Scripts.Peek().Deadline <= until;
            Refuse(line.Traced, until, why, output);
            Refuse(line.Scripts, until, why, output);
            Refuse(line.Others, until, why, output);
            if (endsRound)
            {
                EndRound(line, raft, machine, output);
            }

            Requeue(line);
        }
    }

    private void Refuse(Queue<PendingWrite> waiters, Instant until, CommandResult why, ReplicaOutput output)
    {
        for (var left = waiters.Count; left > 0; left--)
        {
            var waiter = waiters.Dequeue();
            if (waiter.Deadline <= until)
            {
                output.Replies.Add((waiter.Id, why));
                Count--;
            }
            else
            {
                waiters.Enqueue(waiter);
                _earliestDeadline = Instant.Min(_earliestDeadline, waiter.Deadline);
            }
        }
    }

    private sealed class Line(Slot slot)
    {
        public Slot Slot => slot;

        /// <summary>Never empty between two flushes. During a round the first one is running.</summary>
        public Queue<PendingWrite> Scripts { get; } = new();

        public Queue<PendingWrite> Traced { get; } = new();

        public Queue<PendingWrite> Others { get; } = new();

        /// <summary>The last entry that may write to the slot; null while earlier writes are not proposed yet.</summary>
        public LogIndex? Awaited { get; set; }

        public Instant? LockWaitEnd { get; set; }

        public ScriptRound? Round { get; set; }

        public IEnumerator<Pause>? Steps { get; set; }

        public bool AwaitsRecords { get; set; }
    }
}
