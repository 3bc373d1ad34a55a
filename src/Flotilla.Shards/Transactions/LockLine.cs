using Flotilla.Data;
using Flotilla.Raft;
using Flotilla.Shards.Redis;
using Flotilla.Topology;

namespace Flotilla.Shards.Transactions;

/// <summary>
/// The writes that wait at the leader for locked keys. A log can't wait: it refuses them. So safety does not rest on this line, but order
/// and progress do.
/// </summary>
/// <remarks>
/// <list type="number">
/// <item>No write here is in a log, so every refusal is definite.</item>
/// <item>A key counts as it will be when the log is applied: locked from the moment that its Prepare passes, and free when its Finish
/// does.</item>
/// <item>The line is ordered by age. Nobody passes an older write that wants one of its keys.</item>
/// <item>A step whose attempt may have parts elsewhere waits only for younger parts. If anything older is in its way, it gets a
/// <see cref="Conflict"/>, and its transaction begins again, older than before. So there is no deadlock, and the oldest one wins
/// (wait-die: Rosenkrantz et al., TODS 1978).</item>
/// </list>
/// </remarks>
internal sealed class LockLine(ReplicaOptions options)
{
    /// <summary>A write is refused this long before its deadline, so that its gateway still hears that nothing was written.</summary>
    private const double AnswerMs = 50;

    /// <summary>A command that needs its whole slot free is repeated within this time.</summary>
    private const double RepeatMs = 300;

    private readonly List<Waiter> _line = [];
    private readonly HashSet<ReadOnlyMemory<byte>> _wanted = new(SameBytes.Instance);

    // Steps that have passed, and have no answer yet.
    private readonly Dictionary<RequestId, Waiter> _prepares = [];
    private readonly Dictionary<ReadOnlyMemory<byte>, TransactionAttempt> _claims = new(SameBytes.Instance);
    private readonly HashSet<UInt128> _finishing = [];
    private readonly Dictionary<RequestId, UInt128[]> _finishes = [];

    private (SlotSet Slots, Instant Until) _draining = (SlotSet.Empty, default);
    private Instant _now; // of the last flush
    private Instant _earliestEnd = Instant.Never;
    private bool _isStirred;

    /// <summary>Writes without an answer.</summary>
    public int Count => _line.Count;

    /// <summary>When <see cref="Release"/> has work.</summary>
    public Instant NextDeadline => Count == 0 ? Instant.Never : _isStirred ? default : _earliestEnd;

    /// <summary>Until then all new parts are refused, for a backup.</summary>
    public Instant HeldUntil { get; set; }

    /// <summary>A step that makes a part has passed, and has no answer yet.</summary>
    public bool IsPreparing => _prepares.Count > 0;

    /// <summary>Counts the steps that were refused for a locked key.</summary>
    public long Conflicts { get; private set; }

    /// <summary>Refuses new parts in these slots for a while, so that they can be frozen.</summary>
    public void Drain(SlotSet slots, Instant until) => _draining = (_draining.Slots.Union(slots), until);

    /// <summary>Takes a write if it must wait, or answers it. Its memory must not change until its answer.</summary>
    public bool TryHold(RequestId id, in Command command, Instant deadline, TransactionTable table, ReplicaOutput output)
    {
        var step = command.Kind == CommandKind.Transact ? TransactionStep.Of(in command) : null;
        var isIdle = !table.HasParts && _prepares.Count + Count == 0;
        if ((isIdle && step is not { MakesPart: true }) || !command.NamesKey || step?.Kind == StepKind.Recall)
        {
            return false;
        }

        var locks = StateMachine.KeysOf(step?.Share ?? command).Select(TransactionTable.LockOf).ToArray();
        var waiter = new Waiter(id, command, deadline, step, _now.MsSince(default) - (step?.Attempt.AgeMs ?? 0), locks);
        if (command.Kind == CommandKind.RedisBatch && RedisBatch.Decode(in command).ReadsByPattern
            && Slot.Of(command.Key.Span) is var slot && Holds(slot, table))
        {
            Drain(SlotSet.Of([slot]), _now.PlusMs(RepeatMs));
        }

        if (!IsDrained(waiter) && ObstacleOf(waiter, table) == Obstacle.None)
        {
            Claim(waiter);
            return false;
        }

        if (Count > options.MaxWaiting / 4)
        {
            output.Replies.Add((id, Busy.Of(BusyCause.Queue)));
            return true;
        }

        _line.Insert(_line.FindLastIndex(other => other.BornMs <= waiter.BornMs) + 1, waiter);
        _wanted.UnionWith(locks);
        _isStirred = true;
        return true;
    }

    /// <summary>Whether a key of a slot is locked or waited for.</summary>
    public bool Holds(Slot slot, TransactionTable table) =>
        (table.HasParts || _prepares.Count + Count > 0)
        && table.Parts.Where(part => !_finishing.Contains(part.Attempt.Id)).SelectMany(static part => part.Keys)
            .Concat(_claims.Keys).Concat(_wanted).Any(key => Slot.Of(key.Span) == slot);

    /// <summary>A Finish goes into the log.</summary>
    public void NoteFinish(RequestId id, Settlement.Finish finish, TransactionTable table)
    {
        _finishes[id] = [.. finish.Attempts.Select(static one => one.Id).Where(attempt => table.PartOf(attempt) is not null)];
        _finishing.UnionWith(_finishes[id]);
        _isStirred = true;
    }

    /// <summary>Parts have ended.</summary>
    public void Stir() => _isStirred = true;

    /// <summary>Call it with all answers of a flush.</summary>
    public void NoteAnswers(List<(RequestId Id, CommandResult Result)> replies)
    {
        for (var i = 0; i < replies.Count && _prepares.Count + _finishes.Count > 0; i++)
        {
            if (_prepares.Remove(replies[i].Id, out var prepare))
            {
                Array.ForEach(prepare.Locks, key => _claims.Remove(key));
                _isStirred = true;
            }
            else if (_finishes.Remove(replies[i].Id, out var attempts))
            {
                _finishing.ExceptWith(attempts);
            }
        }
    }

    /// <summary>Refuses writes, and returns those whose turn it is. Call it before writes are proposed.</summary>
    public IReadOnlyList<Waiter> Release(TransactionTable table, bool leads, ClockReading clock, ReplicaOutput output)
    {
        _now = clock.Now;
        _draining.Slots = clock.Now < _draining.Until ? _draining.Slots : SlotSet.Empty;
        HeldUntil = clock.Now < HeldUntil ? HeldUntil : default;
        if (Count == 0 || (leads && clock.Now < NextDeadline))
        {
            return [];
        }

        var (waiters, released) = (_line.ToArray(), new List<Waiter>());
        (_isStirred, _earliestEnd) = (false, Instant.Never);
        _line.Clear();
        _wanted.Clear();
        foreach (var waiter in waiters)
        {
            var (obstacle, end) = (ObstacleOf(waiter, table), waiter.Deadline.PlusMs(-AnswerMs));
            var dies = IsDrained(waiter) || (obstacle == Obstacle.Older && waiter.Step is { IsOneOfSeveral: true })
                || (waiter.Step is { MakesPart: true } step && table.PartOf(step.Attempt.Id) is not null);

            // A conflict ends a session's name. So if an earlier copy may have run, only the log can say so.
            if (leads && (dies ? waiter.Command.WriteIdentity is WriteIdentity.InSession { IsRetry: true } : obstacle == Obstacle.None))
            {
                Claim(waiter);
                released.Add(waiter);
            }
            else if (!leads || dies || clock.Now >= end)
            {
                var refusal = !leads ? CommandResult.Of(ResultCode.NotLeader) : dies ? Conflict.Of() : CommandResult.Of(ResultCode.Locked);
                output.Replies.Add((waiter.Id, refusal));
                Conflicts += leads && waiter.Step is not null && !IsDrained(waiter) ? 1 : 0;
            }
            else
            {
                _line.Add(waiter);
                _wanted.UnionWith(waiter.Locks);
                _earliestEnd = Instant.Min(_earliestEnd, end);
            }
        }

        return released;
    }

    private bool IsDrained(Waiter waiter) =>
        waiter.Step is { MakesPart: true } && (HeldUntil != default
            || (!_draining.Slots.IsEmpty && Array.Exists(waiter.Locks, key => _draining.Slots.Contains(Slot.Of(key.Span)))));

    private Obstacle ObstacleOf(Waiter waiter, TransactionTable table)
    {
        var obstacle = Obstacle.None;
        foreach (var key in waiter.Locks)
        {
            var holder = _claims.GetValueOrDefault(key)
                ?? (table.HolderOf(key)?.Attempt is { } attempt && !_finishing.Contains(attempt.Id) ? attempt : null);
            if (_wanted.Contains(key) || (waiter.Step is { } step && holder?.Rank.CompareTo(step.Attempt.Rank) <= 0))
            {
                return Obstacle.Older;
            }

            obstacle = holder is null ? obstacle : Obstacle.Younger;
        }

        return obstacle;
    }

    private void Claim(Waiter waiter)
    {
        if (waiter.Step is { MakesPart: true, Attempt: var attempt })
        {
            _prepares[waiter.Id] = waiter;
            Array.ForEach(waiter.Locks, key => _claims[key] = attempt);
        }
    }

    private enum Obstacle
    {
        None,
        Younger,
        Older,
    }

    internal sealed record Waiter(
        RequestId Id, Command Command, Instant Deadline, TransactionStep? Step, double BornMs, ReadOnlyMemory<byte>[] Locks);
}
