using Flotilla.Data;
using Flotilla.Raft;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Transactions;
using Flotilla.Shards.State.Transactions;
using Flotilla.Topology;

namespace Flotilla.Shards.Admission.Writes;

/// <summary>
/// The stage of the <see cref="WritePath"/> in which writes wait at the leader for keys that a transaction has locked. Applying the log
/// can't wait, so it would refuse such writes. Safety therefore does not rest on this queue, but order and progress do.
/// <para>Transactions over several shards use a two-phase commit (docs/internals/transactions.md), whose messages are <em>steps</em>. A
/// Prepare locks keys and stores a <em>part</em>, the shard's prepared write. A Decide commits at the coordinating shard, and a Reserve
/// keeps new parts off its keys beforehand. A Finish applies or discards a part, and frees its keys.</para>
/// </summary>
/// <remarks>
/// <list type="number">
/// <item>A key counts as it will be when the log is applied: locked from the moment that its Prepare passes, and free when its Finish
/// does.</item>
/// <item>The queue is ordered by age. Only a Decide with a reservation passes an older write that wants one of its keys.</item>
/// <item>A step that <see cref="TransactionStep.IsOneOfSeveral"/> waits only for younger parts. If anything else blocks it, it gets a
/// <see cref="Reason.Conflict"/> (wait-die: Rosenkrantz et al., TODS 1978). All other steps hold nothing at higher shards, and wait for
/// anybody. docs/internals/transactions.md says why there is no deadlock.</item>
/// <item>A step waits for capacity in the transaction table as it waits for a key. The size of a part is known only when its entry is
/// applied, so such waiters pass one at a time.</item>
/// </list>
/// </remarks>
internal sealed class LockQueue(ReplicaContext context, WritePath path) : ReplicaPart(context), IWriteStage
{
    /// <summary>A write is refused this long before its deadline, so that its gateway still hears that nothing was written.</summary>
    private const double AnswerMs = 50;

    /// <summary>A command that needs its whole slot free is repeated within this time.</summary>
    private const double RepeatMs = 300;

    private readonly List<Waiter> _queue = [];
    private readonly HashSet<ReadOnlyMemory<byte>> _keysOfWaiters = new(SameBytes.Instance);

    // Steps that have passed this stage, and have no answer yet: the Prepares with the keys that they will lock, and the Finishes with the
    // attempts whose keys they will free.
    private readonly Dictionary<RequestId, Waiter> _passedPrepares = [];
    private readonly Dictionary<ReadOnlyMemory<byte>, TransactionAttempt> _keysBeingLocked = new(SameBytes.Instance);
    private readonly HashSet<UInt128> _finishingAttempts = [];
    private readonly Dictionary<RequestId, UInt128[]> _attemptsByFinish = [];

    private readonly Reservations _reservations = new();

    // Attempts whose Finish has come since the last release. A step of theirs that still waits would lock keys for nobody.
    private readonly HashSet<UInt128> _abandoned = [];

    // The step in _passedPrepares that has waited for capacity; null for none.
    private Waiter? _stepTakingCapacity;

    private (SlotSet Slots, Instant Until) _draining = (SlotSet.Empty, default);
    private bool _isWoken;

    public WaitReason WaitsFor => WaitReason.Lock;

    public Instant NextRelease => _queue.Count > 0 && _isWoken ? Now : _reservations.NextExpiry;

    /// <summary>Until this time all steps that would prepare a new part are refused, for a backup.</summary>
    public Instant HeldUntil { get; set; }

    /// <summary>A step that makes a part has passed, and has no answer yet.</summary>
    public bool IsPreparing => _passedPrepares.Count > 0;

    /// <summary>Counts the steps that were refused for a locked key.</summary>
    public long Conflicts { get; private set; }

    private TransactionTable Table => Machine.Transactions;

    private bool IsIdle => !Table.HasParts && _passedPrepares.Count == 0 && _queue.Count == 0 && _reservations.Count == 0;

    /// <summary>Refuses new parts in these slots for a while, so that they can be frozen.</summary>
    public void Drain(SlotSet slots, Instant until) => _draining = (_draining.Slots.Union(slots), until);

    public Verdict Admit(in PendingWrite write)
    {
        var command = write.Parsed;
        var locksNothing = command.Step is null or { Kind: StepKind.Decide };
        var needsNoKeys = !command.Command.NamesKey || command.Step?.Kind == StepKind.Recall; // A Recall only looks up a stored result.
        if (needsNoKeys || (IsIdle && locksNothing))
        {
            return Verdict.Pass;
        }

        // A command that finds its keys by a pattern needs its whole slot unlocked. New parts are refused there, so that it does not
        // starve.
        if (command is { Step: null, Redis.ReadsByPattern: true } && Holds(command.Slot))
        {
            Drain(SlotSet.Of([command.Slot]), Now.PlusMs(RepeatMs));
        }

        return Admit(new Waiter(write, Now));
    }

    /// <summary>Whether a key of a slot is locked, reserved or waited for.</summary>
    public bool Holds(Slot slot) => !IsIdle && KeysInUse().Any(key => Slot.Of(key.Span) == slot);

    /// <summary>Whether a step has reserved its keys. Others wait for it, so it must not wait for them.</summary>
    public bool HasReserved(TransactionStep? step) => step is { MakesPart: false } && _reservations.HasAttempt(step.Attempt.Id);

    /// <summary>Notes that a Finish is being proposed, so the keys of its attempts count as free.</summary>
    public void NoteFinish(RequestId id, Settlement.Finish finish)
    {
        var attemptIds = finish.Attempts.Select(static attempt => attempt.Id);
        _attemptsByFinish[id] = [.. attemptIds.Where(attemptId => Table.PartOf(attemptId) is not null)];
        _finishingAttempts.UnionWith(_attemptsByFinish[id]);
        _isWoken = true;
        foreach (var (attempt, _) in finish.Attempts)
        {
            _reservations.Remove(attempt);
            if (_queue.Count > 0)
            {
                _abandoned.Add(attempt);
            }
        }
    }

    /// <summary>Has the waiting writes checked again, because prepared transactions have ended.</summary>
    public void Wake() => _isWoken = true;

    /// <summary>Stops tracking the steps that have been answered. Call it with all answers of a flush.</summary>
    public void NoteAnswers(List<(RequestId Id, CommandResult Result)> replies)
    {
        for (var i = 0; i < replies.Count && _passedPrepares.Count + _attemptsByFinish.Count > 0; i++)
        {
            if (_passedPrepares.Remove(replies[i].Id, out var prepare))
            {
                Array.ForEach(prepare.Locks, key => _keysBeingLocked.Remove(key));
                if (_stepTakingCapacity == prepare)
                {
                    _stepTakingCapacity = null;
                }

                _isWoken = true;
            }
            else if (_attemptsByFinish.Remove(replies[i].Id, out var attempts))
            {
                _finishingAttempts.ExceptWith(attempts);
            }
        }
    }

    public void Release(ClockReading clock)
    {
        if (Now >= _draining.Until)
        {
            _draining.Slots = SlotSet.Empty;
        }

        if (Now >= HeldUntil)
        {
            HeldUntil = default;
        }

        if (Now >= _reservations.NextExpiry)
        {
            _reservations.Expire(Now);
            _isWoken = true;
        }

        if (_queue.Count == 0 || !_isWoken)
        {
            return;
        }

        _isWoken = false;
        foreach (var waiter in TakeQueue())
        {
            PassRefuseOrRequeue(waiter);
        }

        _abandoned.Clear();
    }

    public void ForgetRefused()
    {
        foreach (var waiter in TakeQueue())
        {
            if (waiter.IsHeld)
            {
                InsertAt(_queue.Count, waiter);
            }
            else
            {
                CountRefusal(waiter);
                _isWoken = true;
            }
        }
    }

    private void PassRefuseOrRequeue(Waiter waiter)
    {
        if (waiter.Step is { Kind: not StepKind.Decide } step && _abandoned.Contains(step.Attempt.Id))
        {
            path.Refuse(waiter, CommandResult.Of(new Reason.Conflict()));
            return;
        }

        var obstacle = ObstacleOf(waiter);
        if (waiter.Step is { Kind: StepKind.Reserve } reserve)
        {
            Reserve(waiter, reserve.Attempt, obstacle);
            return;
        }

        waiter.HasLackedSpace |= LacksSpace(waiter);
        var getsConflict = GetsConflict(waiter, obstacle);

        // A conflict is the final result of a write in its session. So if an earlier attempt may have run, only the log may report one.
        var isRetry = waiter.Command.WriteIdentity is WriteIdentity.InSession { IsRetry: true };
        if (getsConflict && !isRetry)
        {
            CountRefusal(waiter);
            path.Refuse(waiter, CommandResult.Of(new Reason.Conflict()));
        }
        else if (getsConflict || obstacle == Obstacle.None)
        {
            NotePassed(waiter);
            path.Pass(this, waiter);
        }
        else
        {
            InsertAt(_queue.Count, waiter);
        }
    }

    private bool GetsConflict(Waiter waiter, Obstacle obstacle)
    {
        var mustNotWait = obstacle == Obstacle.Older && waiter.Step is { IsOneOfSeveral: true }; // Rule 3.
        var hasPartAlready = waiter.Step is { MakesPart: true } step && Table.PartOf(step.Attempt.Id) is not null;
        return IsNewPartRefused(waiter) || mustNotWait || hasPartAlready;
    }

    private Verdict Admit(Waiter waiter)
    {
        if (waiter.Step?.Kind != StepKind.Reserve && !IsNewPartRefused(waiter) && ObstacleOf(waiter) == Obstacle.None)
        {
            NotePassed(waiter);
            return Verdict.Pass;
        }

        if (_queue.Count > Options.MaxWaiting / 4)
        {
            return Verdict.QueueFull;
        }

        // The queue is ordered by age, oldest first.
        InsertAt(_queue.FindLastIndex(other => other.BornMs <= waiter.BornMs) + 1, waiter);
        _isWoken = true;
        return new Verdict.Wait(waiter);
    }

    private void Reserve(Waiter waiter, TransactionAttempt attempt, Obstacle obstacle)
    {
        if (obstacle == Obstacle.None)
        {
            _reservations.Add(attempt.Id, waiter.Locks, Now.PlusMs(attempt.TimeoutMs));
            path.Answer(waiter, CommandResult.Of(ResultCode.Ok));
        }
        else
        {
            InsertAt(_queue.Count, waiter);
        }
    }

    private void InsertAt(int place, Waiter waiter)
    {
        _queue.Insert(place, waiter);

        // A step that waits for capacity must not block plain writes to keys that nobody has locked.
        if (!LacksSpace(waiter))
        {
            _keysOfWaiters.UnionWith(waiter.Locks);
        }
    }

    private IEnumerable<ReadOnlyMemory<byte>> KeysInUse()
    {
        var locked = Table.Parts.Where(part => !_finishingAttempts.Contains(part.Attempt.Id)).SelectMany(static part => part.Keys);
        return locked.Concat(_keysBeingLocked.Keys).Concat(_reservations.Keys).Concat(_keysOfWaiters);
    }

    private Waiter[] TakeQueue()
    {
        var waiters = _queue.ToArray();
        _queue.Clear();
        _keysOfWaiters.Clear();
        return waiters;
    }

    private void CountRefusal(Waiter waiter)
    {
        if (Leads && waiter.Step is not null && !IsNewPartRefused(waiter))
        {
            Conflicts++;
        }
    }

    // Whether the step would make a part while new parts are refused: for a backup, or in slots that are being drained.
    private bool IsNewPartRefused(Waiter waiter) => waiter.Step is { MakesPart: true } && (HeldUntil != default || IsDraining(waiter));

    private bool IsDraining(Waiter waiter) =>
        !_draining.Slots.IsEmpty && Array.Exists(waiter.Locks, key => _draining.Slots.Contains(Slot.Of(key.Span)));

    // Whether a new part must wait for capacity: the table is full, or another step that has waited for capacity is under way (rule 4).
    private bool LacksSpace(Waiter waiter) => waiter.Step is { MakesPart: true }
        && (!Table.HasCapacity(path.Proposals.Limits ?? EntryLimits.Unnamed) || (waiter.HasLackedSpace && _stepTakingCapacity is not null));

    private Obstacle ObstacleOf(Waiter waiter)
    {
        if (HasReserved(waiter.Step))
        {
            return Obstacle.None;
        }

        if (LacksSpace(waiter) || (waiter.Step is { MakesPart: true } && Array.Exists(waiter.Locks, _reservations.HasKey)))
        {
            return Obstacle.Older;
        }

        var obstacle = Obstacle.None;
        foreach (var key in waiter.Locks)
        {
            var holder = HolderOf(key);
            var isHolderOlder = waiter.Step is { } step && holder is not null && holder.Rank.CompareTo(step.Attempt.Rank) <= 0;
            if (isHolderOlder || _keysOfWaiters.Contains(key))
            {
                return Obstacle.Older;
            }

            if (holder is not null)
            {
                obstacle = Obstacle.Younger;
            }
        }

        return obstacle;
    }

    // A key's holder is a Prepare that has passed, or else an applied part whose Finish has not passed yet.
    private TransactionAttempt? HolderOf(ReadOnlyMemory<byte> key)
    {
        if (_keysBeingLocked.TryGetValue(key, out var preparing))
        {
            return preparing;
        }

        return Table.HolderOf(key)?.Attempt is { } prepared && !_finishingAttempts.Contains(prepared.Id) ? prepared : null;
    }

    // Notes that a write passes. The keys of a new part count as locked from now on, and a Decide uses up its reservation.
    private void NotePassed(Waiter waiter)
    {
        if (waiter.Step is { MakesPart: true, Attempt: var attempt })
        {
            _passedPrepares[waiter.Id] = waiter;
            Array.ForEach(waiter.Locks, key => _keysBeingLocked[key] = attempt);
            if (waiter.HasLackedSpace)
            {
                _stepTakingCapacity = waiter;
            }
        }
        else if (waiter.Step is { } decide && _reservations.Remove(decide.Attempt.Id))
        {
            _isWoken = true;
        }
    }

    /// <summary>Who is in the way of a write: nobody, only younger transactions, or something older or without an age.</summary>
    private enum Obstacle
    {
        None,
        Younger,
        Older,
    }

    private sealed class Waiter(PendingWrite write, Instant now) : HeldWrite(write, write.Deadline.PlusMs(-AnswerMs))
    {
        public TransactionStep? Step { get; } = write.Parsed.Step;

        /// <summary>When the write arrived, or when its transaction made its first attempt.</summary>
        public double BornMs { get; } = now.MsSince(default) - (write.Parsed.Step?.Attempt.AgeMs ?? 0);

        public bool HasLackedSpace { get; set; }

        public ReadOnlyMemory<byte>[] Locks { get; } = [.. write.Parsed.Keys().Select(TransactionTable.LockOf)];
    }
}
