using Flotilla.Raft;
using Flotilla.Shards.Admission.Writes;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Hosting.Memory;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Scripting;
using Flotilla.Topology;

namespace Flotilla.Shards.Admission.Scripting;

/// <summary>
/// The stage of the <see cref="WritePath"/> that runs Lua scripts at the leader. It has one queue per slot, for scripts and for the writes
/// that wait behind them. A group of queued scripts runs as one <em>round</em>, and each script is replaced by its <em>trace</em>: the
/// commands that it has called.
/// <para>Safety rests on <see cref="ScriptGuards"/> alone, which reject a trace if the slot has changed. The queues only ensure that
/// scripts read the state that their traces will be applied to, so that they need not run again.</para>
/// </summary>
/// <remarks>
/// <list type="number">
/// <item>While a slot has a queue, all its writes join it. Writes without scripts keep their order. The step of a transaction waits for
/// the queues of all its slots (<see cref="SpanningWrites"/>), unless they wait for its reservation. A step whose attempt may hold locks
/// at higher shards gets a conflict instead if those queues wait for other transactions, since that could be a deadlock.</item>
/// <item>A <see cref="ScriptRound"/> begins when all earlier writes to the slot are applied. At its end its batches go into the log
/// together, and behind them all writes without scripts. So these wait for one round at most.</item>
/// <item>If only scripts follow, they continue the round while its batches are in the log (<see cref="OpenRounds"/>).</item>
/// <item>If a record that a script has read expires before its commit, the script runs again under a <em>hold</em>: a log
/// entry that stops the time of its slot, so that no record there expires.</item>
/// <item>A flush gives the queues a few milliseconds, in turns. So no script holds up the loop, or another slot.</item>
/// <item>A library call may take longer. Then all scripts of the node pause for the same time. Otherwise such long turns could add up and
/// cause an election.</item>
/// </list>
/// </remarks>
internal sealed class ScriptQueues(ReplicaContext context, WritePath path, CapacityRules capacity, MemoryClaim claim)
    : ReplicaPart(context), IWriteStage
{
    private const double MsPerFlush = 2;
    private const double LongTurnMs = 25;

    /// <summary>How long a round waits for transactions in its slot, which would invalidate its traces. They may be stuck.</summary>
    private const double LockWaitMs = 250;

    /// <summary>Fewer scripts are not worth an entry of their own, so they wait until the earlier ones are applied.</summary>
    private const int MinScriptsToContinue = 4;

    private readonly Dictionary<Slot, SlotQueue> _queues = [];
    private readonly Queue<SlotQueue> _turns = new();
    private readonly SpanningWrites _spanning = new();
    private readonly RunningRounds _running = new(claim);
    private readonly ListingCursors _cursors = new();
    private readonly OpenRounds _openRounds = new();
    private readonly HashSet<Slot> _demandedSlots = [];
    private Instant _pauseEnd = Instant.Never;
    private Instant _lockWaitEnd = Instant.Never;
    private long _stampMs;
    private long _lastMicroseconds;
    private ulong _roundCount;

    public WaitReason WaitsFor => WaitReason.Scripts;

    /// <summary>Scripts run or wait.</summary>
    public bool HasScripts => _queues.Count > 0;

    /// <summary>A round has begun, and not ended.</summary>
    public bool IsRunning => _running.Any;

    /// <summary>The memory that the running rounds hold, in bytes.</summary>
    public long RunningBytes => _running.Bytes;

    public Instant NextRelease => HasScripts && !IsPausedAfterLongTurn && _turns.Any(MayRun) ? Now : Instant.Min(_pauseEnd, _lockWaitEnd);

    private bool IsPausedAfterLongTurn => _pauseEnd != Instant.Never;

    public Verdict Admit(in PendingWrite write)
    {
        var command = write.Parsed;
        var isScript = command is { Step: null, Redis.Head.HasScripts: true };
        if (!isScript && _openRounds.Any)
        {
            // The open rounds of these slots don't know this write, so they can't be continued.
            Array.ForEach(command.Slots(), slot => _openRounds.Take(slot));
        }

        if (!isScript && (!HasScripts || !command.Command.NamesKey || path.HasReserved(in command)))
        {
            return Verdict.Pass;
        }

        var slots = command.Slots();
        if (!isScript && !Array.Exists(slots, _queues.ContainsKey))
        {
            return Verdict.Pass;
        }

        if (path.CountIn(this) > Options.MaxWaiting / 2)
        {
            return Verdict.QueueFull;
        }

        // A conflict is the final result of a write in its session. So if an earlier attempt may have run, only the log may report one.
        var isRetry = command.Command.WriteIdentity is WriteIdentity.InSession { IsRetry: true };
        if (command.Step is { IsOneOfSeveral: true } && !isRetry && Array.Exists(slots, MayWaitForTransaction))
        {
            return new Verdict.Refuse(CommandResult.Of(new Reason.Conflict()));
        }

        var held = new HeldWrite(write, write.Deadline);
        if (command.Step is not null)
        {
            _spanning.Add(held, slots, slots.Where(_queues.ContainsKey));
        }
        else
        {
            var queue = QueueOf(slots[0]);
            var writes = isScript ? queue.Scripts : queue.Others;
            writes.Enqueue(held);
        }

        return new Verdict.Wait(held);
    }

    /// <summary>Makes the next round of a slot wait for a later entry, because a write that has passed this stage goes into one.</summary>
    public void AwaitAgain(Slot slot)
    {
        _queues.GetValueOrDefault(slot)?.Awaited = null;
        _ = _openRounds.Take(slot);
    }

    /// <summary>
    /// Whether the leader can propose an entry of its own that writes to a slot, without outdating a script. If not, no further round of
    /// the slot begins until <see cref="EndDemands"/>. Call <see cref="AwaitAgain"/> once the entry is proposed.
    /// </summary>
    public bool Demand(Slot slot)
    {
        var queue = _queues.GetValueOrDefault(slot);
        var isFree = queue?.Round is null && !path.HasUnproposed(slot);
        if (!isFree && queue is not null)
        {
            _demandedSlots.Add(slot);
        }

        return isFree;
    }

    public void EndDemands() => _demandedSlots.Clear();

    /// <summary>
    /// Wakes the waiting scripts. Called when records were loaded from disk, or other nodes have sent a subscriber count.
    /// </summary>
    public void Fetched()
    {
        foreach (var queue in _turns)
        {
            queue.IsWaiting = false;
        }
    }

    /// <summary>Runs scripts, and passes on the rounds that end.</summary>
    public void Release(ClockReading clock)
    {
        Proposed();
        _pauseEnd = Instant.Never;
        if (!HasScripts)
        {
            return;
        }

        var engine = Options.Scripts;
        var beganMs = engine.ClockMs();
        if (engine.RestsUntilMs > beganMs)
        {
            _pauseEnd = Now.PlusMs(engine.RestsUntilMs - beganMs + 1);
            return;
        }

        _stampMs = Math.Max(Context.LogClock.Stamp(clock), Machine.LogTimeMs);
        var usedMs = 0.0;
        for (var toRun = _turns.Count; toRun > 0 && usedMs < MsPerFlush; toRun--)
        {
            var queue = _turns.Dequeue();
            var hasRoundEnded = MayRun(queue) && !RunRound(queue, ref usedMs);
            if (hasRoundEnded)
            {
                EndRound(queue);
            }

            Requeue(queue);
        }

        if (usedMs > LongTurnMs)
        {
            var endedMs = engine.ClockMs();
            engine.RestsUntilMs = endedMs + Math.Min(usedMs, endedMs - beganMs);
        }
    }

    public void ForgetRefused()
    {
        _spanning.ForgetRefused();
        for (var toRun = _turns.Count; toRun > 0; toRun--)
        {
            var queue = _turns.Dequeue();
            var endsRound = !queue.Scripts.Peek().IsHeld; // The running script was refused.
            HeldRequests.ForgetRefused(queue.Traced);
            HeldRequests.ForgetRefused(queue.Scripts);
            HeldRequests.ForgetRefused(queue.Others);
            if (endsRound)
            {
                EndRound(queue);
                _ = _openRounds.Take(queue.Slot); // The round may contain the changes of an unfinished script.
            }

            Requeue(queue);
        }
    }

    /// <summary>Notes for which entry each queue must wait. Call it after writes were proposed.</summary>
    public void Proposed()
    {
        if (_openRounds.Any && path.HasProposedAll)
        {
            _openRounds.NoteProposed(Raft.Log.LastIndex);
            _openRounds.ForgetUpTo(Leads ? LastApplied : Raft.Log.LastIndex);
        }

        _lockWaitEnd = Instant.Never;
        foreach (var queue in _turns)
        {
            if (queue.Awaited is not null || _spanning.HoldsUp(queue.Slot))
            {
                continue;
            }

            if (path.IsLocked(queue.Slot))
            {
                queue.LockWaitEnd ??= Now.PlusMs(LockWaitMs);
                if (Now < queue.LockWaitEnd.Value)
                {
                    _lockWaitEnd = Instant.Min(_lockWaitEnd, queue.LockWaitEnd.Value);
                    continue;
                }
            }

            queue.Awaited = path.HasUnproposed(queue.Slot) ? null : Raft.Log.LastIndex;
        }
    }

    // Whether the next round of a slot may have to wait for a transaction: for its locks, or for a step that waits for another round.
    private bool MayWaitForTransaction(Slot slot) => _queues.ContainsKey(slot) && (path.IsLocked(slot) || _spanning.HoldsUp(slot));

    private SlotQueue QueueOf(Slot slot)
    {
        if (!_queues.TryGetValue(slot, out var queue))
        {
            queue = _queues[slot] = new SlotQueue(slot);
            _turns.Enqueue(queue);
        }

        return queue;
    }

    private bool MayRun(SlotQueue queue) => !claim.Waits && IsReady(queue);

    private bool IsReady(SlotQueue queue) =>
        queue.Round is null ? MayBegin(queue) && _running.HasCapacity : !queue.IsWaiting && _running.MayContinue(queue.Round);

    // A round begins once all earlier writes to the slot are applied. With enough scripts, the slot's open round is continued before that.
    private bool MayBegin(SlotQueue queue) =>
        !_demandedSlots.Contains(queue.Slot) && (queue.Awaited <= LastApplied || MayContinueOpenRound(queue));

    private bool MayContinueOpenRound(SlotQueue queue) =>
        queue.Awaited is not null && queue.Scripts.Count >= MinScriptsToContinue && _openRounds.Has(queue.Slot);

    // Begins or continues the queue's round, until it waits or the flush has no time left. False if the round has ended.
    private bool RunRound(SlotQueue queue, ref double usedMs)
    {
        if (queue.Round is null)
        {
            var open = _openRounds.Take(queue.Slot);
            if (TryProposeHold(queue))
            {
                return true;
            }

            queue.Round = queue.Awaited <= LastApplied ? NewRound(queue.Slot) : open!.Reopen();
            queue.Steps = StepsOf(queue, queue.Round);
            _running.Add(queue.Round);
        }

        var beforeMs = usedMs - queue.Round.UsedMs;
        var goesOn = true;
        while (goesOn && usedMs < MsPerFlush && !queue.IsWaiting)
        {
            goesOn = queue.Steps!.MoveNext();
            usedMs = beforeMs + queue.Round.UsedMs;
            queue.IsWaiting = queue.Steps.Current is Pause.ForRecords or Pause.ForSubscribers;
        }

        _running.NoteGrowth();
        return goesOn;
    }

    private ScriptRound NewRound(Slot slot) => new(Machine, Options, MicrosecondsAt)
    {
        Name = (Raft.Term, ++_roundCount),
        Cursors = _cursors,
        MayNeedMuch = () => _running.TryMakeLarge(_queues[slot].Round!),
        Request = count => Output.Counts.Add(count),
        Limits = path.Proposals.Limits ?? EntryLimits.Unnamed,
        MaxLoggedBytes = path.Heavy.MaxLoggedBytes,
        Shortage = capacity.ShortageForScripts(),
    };

    // Proposes a hold if the first script needs one. The round begins when that is applied.
    private bool TryProposeHold(SlotQueue queue)
    {
        var first = queue.Scripts.Peek();
        if (first.Script is not { NeedsHold: true } script)
        {
            return false;
        }

        script.NeedsHold = false;
        if (ProposeHold(queue.Slot, untilMs: _stampMs + (long)first.Deadline.MsSince(Now)) is not { } index)
        {
            return false;
        }

        queue.Awaited = index;
        queue.HeldFor = first;
        return true;
    }

    private LogIndex? ProposeHold(Slot slot, long untilMs) => Raft.AcceptsProposals
        ? Context.Propose(ShardLogCodec.Encode(_stampMs, new ShardLogEntry.Hold(slot, untilMs)), _stampMs, Now)
        : null;

    // Runs the queue's scripts one after another, and yields their pauses.
    private IEnumerator<Pause> StepsOf(SlotQueue queue, ScriptRound round)
    {
        // Once the round has counted subscribers, it takes only the scripts that were queued by then. Later ones need a newer count.
        int? scriptsLeft = null; // Null means no limit.
        while (!round.IsOver && scriptsLeft != 0 && queue.Scripts.TryPeek(out var next))
        {
            if (next.Script is { NeedsHold: true })
            {
                yield break; // This script begins the next round, after its hold.
            }

            var isHeld = queue.HeldFor == next && Machine.Guards.Holds.Has(queue.Slot);
            foreach (var pause in round.Run(next.Parsed, isHeld ? Machine.Guards.Holds.TimeOf(queue.Slot) : _stampMs))
            {
                if (pause == Pause.ForSubscribers)
                {
                    scriptsLeft ??= queue.Scripts.Count;
                }

                yield return pause;
            }

            if (round.Outdated is { } cause)
            {
                next.Script ??= new ScriptRequest(next.Command);
                next.Script.NeedsHold = cause == BusyCause.OverdueScript;
                yield break;
            }

            queue.Scripts.Dequeue();
            scriptsLeft--;
            if (round.Refusal is { } refusal)
            {
                path.Refuse(next, refusal);
            }
            else
            {
                var traced = ParsedCommand.Of(round.Result);

                // If the trace has a guard, the guard may fail. So the original request is kept, to run its scripts again.
                next.Script = traced.Redis!.Head.Guard is null ? null : next.Script ?? new ScriptRequest(next.Command);
                next.Script?.TracedWork = round.TracedWork;
                next.Parsed = traced;
                queue.Traced.Enqueue(next);
            }
        }
    }

    // Scripts use TIME as a unique name, so those of one millisecond get different microseconds.
    private long MicrosecondsAt(long nowMs)
    {
        var firstMicrosecond = nowMs * 1000;
        _lastMicroseconds = Math.Clamp(_lastMicroseconds + 1, firstMicrosecond, firstMicrosecond + 999);
        return _lastMicroseconds;
    }

    private void EndRound(SlotQueue queue)
    {
        var wasLarge = queue.Round is { } round && _running.Remove(round);
        if (wasLarge)
        {
            Fetched();
        }

        // A trace in the log ends its slot's hold. If the round has no trace, a hold that ends at time 0 does so instead.
        if (queue.HeldFor is not null && queue.Traced.Count == 0)
        {
            _ = ProposeHold(queue.Slot, untilMs: 0);
        }

        _spanning.TakeAfterRound(queue.Slot).ForEach(queue.Others.Enqueue);
        if (queue is { Round.MayContinue: true, Traced.Count: > 0, Others.Count: 0, HeldFor: null })
        {
            _openRounds.Add(queue.Slot, queue.Round);
        }

        queue.ForgetRound();

        // Pass on all traces first, and then the writes without scripts.
        while (queue.Traced.TryDequeue(out var next) || queue.Others.TryDequeue(out next))
        {
            path.Pass(this, next);
        }
    }

    private void Requeue(SlotQueue queue)
    {
        if (queue.Scripts.Count > 0)
        {
            _turns.Enqueue(queue);
        }
        else
        {
            _queues.Remove(queue.Slot);
        }
    }

    private sealed class SlotQueue(Slot slot)
    {
        public Slot Slot => slot;

        /// <summary>
        /// The batches with scripts that have yet to run. Never empty between flushes. During a round the first is running.
        /// </summary>
        public Queue<HeldWrite> Scripts { get; } = new();

        /// <summary>The batches whose scripts have run in the present round, and were replaced by their traces.</summary>
        public Queue<HeldWrite> Traced { get; } = new();

        /// <summary>The writes without scripts that wait for the end of the round.</summary>
        public Queue<HeldWrite> Others { get; } = new();

        /// <summary>The last entry that may write to the slot; null while earlier writes are not proposed yet.</summary>
        public LogIndex? Awaited { get; set; }

        public Instant? LockWaitEnd { get; set; }

        public ScriptRound? Round { get; set; }

        public IEnumerator<Pause>? Steps { get; set; }

        /// <summary>The script waits for the disk, or for a count of subscribers.</summary>
        public bool IsWaiting { get; set; }

        /// <summary>The script for which a hold was proposed; null for none.</summary>
        public HeldWrite? HeldFor { get; set; }

        public void ForgetRound()
        {
            Round?.Abandon();
            Round = null;
            Steps = null;
            Awaited = null;
            LockWaitEnd = null;
            IsWaiting = false;
            HeldFor = null;
        }
    }
}
