using Flotilla.Raft;
using Flotilla.Topology;
using static Flotilla.Shards.Moves.SourceState;

namespace Flotilla.Shards.Moves;

/// <summary>
/// Drives one move at its source during one term of the leader. The next leader needs nothing from it: the two logs
/// hold all decisions, and each attempt begins by asking what is staged.
/// </summary>
/// <remarks>
/// <list type="number">
/// <item>Offer the slots. If an earlier attempt left data, compare it.</item>
/// <item>Copy a view. Then catch up in rounds: each sends the changes made during the previous one, until a round was small.</item>
/// <item>Get the target's promise to accept, and freeze the slots.</item>
/// <item>Send the last changes and the sessions, and ask the target to decide.</item>
/// <item>Cede the slots, or unfreeze them if the target aborted. Tell the target that the move is over.</item>
/// </list>
/// A leader that finds the slots frozen takes the same steps, with rounds that find no changes. A move can be cancelled
/// at any time before Freeze.
/// </remarks>
internal sealed class SourceMove
{
    private const double SoonestMs = 5;

    private readonly MoveOptions _options;
    private readonly ShardId _shard;
    private readonly Term _term;

    private Attempt _attempt;
    private SourceState _state = new Offering();
    private Freeze? _freeze; // null before the slots are frozen
    private Progressing _progress;
    private MoveMessage.Answer? _answer;
    private long _bytesSent;
    private long _recordsSent; // by earlier attempts
    private int _rounds;
    private Instant _lastRound;
    private Instant _lastSaid;
    private (ShardLogEntry Step, Instant At)? _proposed;
    private Instant _lastStep;
    private double _retryMs;
    private bool _isStale;
    private bool _isThrottled;

    public SourceMove(MoveOptions options, ShardId shard, MoveId id, Term term, Instant now)
    {
        _options = options;
        _shard = shard;
        _term = term;
        Id = id;
        _retryMs = options.RetryMs;
        _progress = new Progressing(default, now);
        Restart();
    }

    /// <summary>The move.</summary>
    public MoveId Id { get; }

    /// <summary>The progress of the move.</summary>
    public MoveStage Stage => _state switch
    {
        Copy copy => copy.Stage,
        Over => MoveStage.Ending,
        _ => MoveStage.Offering,
    };

    /// <summary>Receives an answer from the target's leader.</summary>
    public void Hear(MoveMessage.Answer answer, Instant now)
    {
        _answer = answer;
        _retryMs = _options.RetryMs;
        _isStale |= answer.Attempt > _attempt;
        if (answer.Attempt != _attempt || answer.State is not (TargetState.Staging or TargetState.Prepared))
        {
            return;
        }

        if (_state is Offering offering && answer.Chunks == 0)
        {
            offering.Staged ??= answer.Digests;
        }

        while (_state is Copy copy && copy.Unacknowledged.TryPeek(out var first) && first.Number < answer.Chunks)
        {
            copy.Unacknowledged.Dequeue();
            copy.LastResent = now;
            _freeze?.Acknowledged(_attempt, now);
            _lastSaid = copy.Unacknowledged.Count == 0 && Stage == MoveStage.Deciding ? default : _lastSaid;
        }
    }

    /// <summary>Does all that is possible now.</summary>
    public void Step(OutgoingMove move, StateMachine machine, Instant now, ref long allowance, MoveOutput output)
    {
        _lastStep = now;
        _isThrottled = allowance <= 0 && !MayNotWait(move);
        if (_isStale)
        {
            return; // A later leader of this shard drives the move. This one will learn it from its own log.
        }

        if (move.Phase is OutgoingPhase.Released or OutgoingPhase.Cancelled)
        {
            End(move, machine, now, output);
            return;
        }

        if (move.Phase == OutgoingPhase.Frozen)
        {
            _freeze ??= new Freeze(_attempt, now);
            if (Decided(now, output))
            {
                return;
            }

            // The rest is finite. As long as the target takes some of it, another attempt would only freeze the slots again.
            if (now.MsSince(_freeze.AcknowledgedAt) >= _options.FrozenMs)
            {
                Say(move, () => new MoveMessage.GiveUp(Id, _shard), now, output);
                if (Stage == MoveStage.Deciding)
                {
                    return;
                }
            }
        }
        else if (_answer?.State is TargetState.Aborted or TargetState.Over || IsStuck(now))
        {
            Propose(new ShardLogEntry.Cancel(Id.Begin), now, output);
            return;
        }

        // Continue as long as no step has to wait.
        var looks = _options.LooksPerStep;
        MoveStage before;
        do
        {
            before = Stage;
            Advance(move, machine, now, output);
            Send(move, now, ref allowance, ref looks, output);
        }
        while (Stage != before);
    }

    /// <summary>When <see cref="Step"/> has work, unless a message, an applied entry or more allowance comes first.</summary>
    public Instant NextDeadline
    {
        get
        {
            if (_isStale)
            {
                return Instant.Never;
            }

            var copy = _state as Copy;
            if (copy is { Content.IsDone: false } && copy.Unacknowledged.Count < _options.Window && !_isThrottled)
            {
                return _lastStep;
            }

            var due = Instant.Min(_lastSaid.PlusMs(_retryMs), _proposed?.At.PlusMs(_options.RetryMs) ?? Instant.Never);
            due = copy is { Unacknowledged.Count: > 0 } ? Instant.Min(due, copy.LastResent.PlusMs(_retryMs))
                : Stage == MoveStage.CatchingUp ? Instant.Min(due, _lastRound.PlusMs(_options.RoundMs))
                : due;
            var soonest = _lastStep.PlusMs(SoonestMs);
            return due < soonest ? soonest : due;
        }
    }

    /// <summary>The progress of the move, in numbers.</summary>
    public MoveStatus Progress(OutgoingMove move, Instant now)
    {
        var copy = _state as Copy;
        return new(
            Id, move.TargetShard, move.Slots.Count, Stage, _attempt, copy?.Content.Looked ?? 0, copy?.Content.ToLook ?? 0,
            _bytesSent, _rounds, copy?.Unacknowledged.Count ?? 0,
            move.Phase == OutgoingPhase.Frozen && _freeze is { } freeze ? now.MsSince(freeze.Since) : 0,
            _answer?.State ?? TargetState.Unknown, _recordsSent + (copy?.Content.Sent ?? 0));
    }

    /// <summary>False if the step was proposed only a moment ago.</summary>
    public bool MayPropose(ShardLogEntry step, Instant now)
    {
        if (_proposed is { } last && last.Step == step && now.MsSince(last.At) < _options.RetryMs)
        {
            return false;
        }

        _proposed = (step, now);
        return true;
    }

    private void Restart()
    {
        _attempt = new Attempt(_term, _attempt.Number + 1);
        Become(new Offering());
        _lastSaid = default;
    }

    private void Become(SourceState next)
    {
        _recordsSent += (_state as Copy)?.Content.Sent ?? 0;
        _state = next;
    }

    // There are several possible reasons: no answer, an unwilling target, or an attempt without progress.
    private bool IsStuck(Instant now)
    {
        var copy = _state as Copy;
        var waiting = copy?.Unacknowledged.Count ?? 0;
        var come = (Stage, copy?.Sent ?? 0, waiting, copy?.Content.Looked ?? 0, _rounds);
        if (come != _progress.Come || (_isThrottled && waiting == 0))
        {
            _progress = new Progressing(come, now);
        }

        return now.MsSince(_progress.At) >= _options.PatienceMs;
    }

    // True if the target has decided on frozen slots.
    private bool Decided(Instant now, MoveOutput output)
    {
        switch (_answer?.State)
        {
            case TargetState.Accepted:
                Propose(new ShardLogEntry.Cede(Id.Begin), now, output);
                return true;
            case TargetState.Aborted:
                Propose(new ShardLogEntry.Unfreeze(Id.Begin), now, output);
                return true;
            default:
                return false;
        }
    }

    private void Advance(OutgoingMove move, StateMachine machine, Instant now, MoveOutput output)
    {
        if (_state is Copy copy)
        {
            Advance(copy, move, machine, now, output);
        }
        else if (_state is Offering { Staged: { } staged })
        {
            Become(Copy.Begin(staged, move, machine));
        }
        else
        {
            Say(
                move,
                () => new MoveMessage.Offer(
                    Id, _shard, _attempt, move.Slots, MoveRules.LineagesOf(machine.Ownership, move.Slots.Slots)),
                now, output);
        }
    }

    private void Advance(Copy copy, OutgoingMove move, StateMachine machine, Instant now, MoveOutput output)
    {
        var isFrozen = move.Phase == OutgoingPhase.Frozen;
        var isDone = copy.Content.IsDone;
        switch (copy.Stage)
        {
            case MoveStage.Comparing when isDone:
                copy.Content.SendDiffering(copy.Staged, machine.KeyImage());
                copy.Stage = MoveStage.Copying;
                break;
            case MoveStage.Copying when isDone:
                copy.Stage = MoveStage.CatchingUp;
                copy.RoundBytes = long.MaxValue; // The copy was not a small round.
                break;
            case MoveStage.CatchingUp when isDone && isFrozen:
                copy.Finish(move, machine);
                break;
            case MoveStage.CatchingUp when isDone && copy.Unacknowledged.Count == 0:
                CatchUp(copy, machine, now);
                break;
            case MoveStage.Preparing when isFrozen:
                copy.Finish(move, machine);
                break;
            case MoveStage.Preparing when _answer is { State: TargetState.Prepared } answer && answer.Attempt == _attempt:
                copy.Stage = MoveStage.Freezing;
                Propose(new ShardLogEntry.Freeze(Id.Begin), now, output);
                break;
            case MoveStage.Preparing:
                Say(move, () => new MoveMessage.Ready(Id, _shard, _attempt), now, output);
                break;
            case MoveStage.Freezing when isFrozen:
                copy.Finish(move, machine);
                break;
            case MoveStage.Freezing:
                Propose(new ShardLogEntry.Freeze(Id.Begin), now, output);
                break;
            case MoveStage.Finishing when isDone:
                // Don't wait for acknowledgements of the last chunks. They arrive before this request, which has no effect otherwise.
                copy.Stage = MoveStage.Deciding;
                _lastSaid = default;
                AskToDecide(copy, move, machine.Renewal, now, output);
                break;
            case MoveStage.Deciding when isFrozen:
                AskToDecide(copy, move, machine.Renewal, now, output);
                break;
        }
    }

    private void CatchUp(Copy copy, StateMachine machine, Instant now)
    {
        if (copy.RoundBytes <= (long)_options.SmallRestBytes << Math.Min(_rounds / 8, 20))
        {
            copy.Stage = MoveStage.Preparing;
            _lastSaid = default;
        }
        else if (_rounds == 0 || now.MsSince(_lastRound) >= _options.RoundMs)
        {
            _rounds++;
            copy.RoundBytes = 0;
            _lastRound = now;
            copy.Content.SendChanges(machine.RecordSnapshot(), machine.KeyImage());
        }
    }

    private void AskToDecide(Copy copy, OutgoingMove move, Renewal renewal, Instant now, MoveOutput output)
    {
        if (_answer is { State: TargetState.Staging } answer && answer.Attempt == _attempt)
        {
            Say(move, () => new MoveMessage.Ready(Id, _shard, _attempt), now, output);
        }
        else if (Say(
                move,
                () => new MoveMessage.Decide(Id, _shard, _attempt, copy.Sent, copy.Content.Digest(move.FrozenTimeMs), move.FrozenTimeMs)
                {
                    Renewal = renewal with { EventsFrom = 0 },
                },
                now, output)
            && ++copy.Decisions > 4 && _answer?.State == TargetState.Prepared)
        {
            Restart(); // The target answers, but does not accept. Perhaps its staged data is wrong.
        }
    }

    private void Send(OutgoingMove move, Instant now, ref long allowance, ref int looks, MoveOutput output)
    {
        if (_state is not Copy copy)
        {
            return;
        }

        if (copy.Unacknowledged.Count > 0 && now.MsSince(copy.LastResent) >= _retryMs)
        {
            copy.LastResent = now;
            _retryMs = Math.Min(_retryMs * 2, _options.SlowRetryMs);
            foreach (var (number, items) in copy.Unacknowledged)
            {
                Emit(move, number, items, ref allowance, output);
            }
        }

        var mayNotWait = MayNotWait(move);
        while (!copy.Content.IsDone && looks > 0 && (allowance > 0 || mayNotWait) && copy.Unacknowledged.Count < _options.Window)
        {
            if (copy.Content.Next(_options.ChunkBytes, ref looks) is not { } items)
            {
                continue;
            }

            copy.LastResent = copy.Unacknowledged.Count == 0 ? now : copy.LastResent;
            copy.Unacknowledged.Enqueue((copy.Sent, items));
            Emit(move, copy.Sent++, items, ref allowance, output);
            _bytesSent += items.Length;
            copy.RoundBytes += copy.RoundBytes == long.MaxValue ? 0 : items.Length;
        }
    }

    // Two cases may exceed the allowance. Changes must be sent faster than clients write, or the rounds would never get
    // small. And nobody serves frozen slots.
    private bool MayNotWait(OutgoingMove move) => move.Phase == OutgoingPhase.Frozen || Stage == MoveStage.CatchingUp;

    private void Emit(OutgoingMove move, uint number, byte[] items, ref long allowance, MoveOutput output)
    {
        output.Messages.Add((move.TargetShard, move.Target, new MoveMessage.Data(Id, _shard, _attempt, number, items)));
        output.Spent += items.Length;
        allowance -= items.Length;
    }

    private void End(OutgoingMove move, StateMachine machine, Instant now, MoveOutput output)
    {
        _lastSaid = _state is Over ? _lastSaid : default;
        Become(new Over());
        if (_answer?.State == TargetState.Over)
        {
            Propose(new ShardLogEntry.Close(Id.Begin), now, output);
            return;
        }

        var floor = machine.LastApplied;
        foreach (var other in machine.Ownership.Outgoing)
        {
            if (other.Target == move.Target && other.Begin <= floor && other.Phase is OutgoingPhase.Copying or OutgoingPhase.Frozen)
            {
                floor = other.Begin.Previous;
            }
        }

        if (floor >= Id.Begin)
        {
            Say(move, () => new MoveMessage.Over(Id, _shard, floor), now, output);
        }
    }

    // True if the message was sent, and false if the last one is too recent.
    private bool Say(OutgoingMove move, Func<MoveMessage> message, Instant now, MoveOutput output)
    {
        if (_lastSaid != default && now.MsSince(_lastSaid) < _retryMs)
        {
            return false;
        }

        _retryMs = _lastSaid == default ? _options.RetryMs : Math.Min(_retryMs * 2, _options.SlowRetryMs);
        _lastSaid = now;
        output.Messages.Add((move.TargetShard, move.Target, message())); // Created only now, since some messages take a while.
        return true;
    }

    private void Propose(ShardLogEntry step, Instant now, MoveOutput output)
    {
        if (MayPropose(step, now))
        {
            output.Steps.Add(step);
        }
    }

    /// <summary>The time in which nobody serves the slots.</summary>
    private sealed class Freeze(Attempt attempt, Instant now)
    {
        public Instant Since { get; } = now;

        /// <summary>When the target last took something of the attempt in which the slots were frozen.</summary>
        public Instant AcknowledgedAt { get; private set; } = now;

        public void Acknowledged(Attempt by, Instant at) => AcknowledgedAt = by == attempt ? at : AcknowledgedAt;
    }

    /// <summary>How far the move had come when it last made progress.</summary>
    private readonly record struct Progressing(
        (MoveStage Stage, uint Sent, int Unacknowledged, long Looked, int Rounds) Come, Instant At);
}
