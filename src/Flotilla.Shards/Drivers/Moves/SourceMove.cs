using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards.Hosting.Moves;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Moves;
using Flotilla.Topology;
using static Flotilla.Shards.Drivers.Moves.SourceSlots;
using static Flotilla.Shards.Drivers.Moves.SourceState;

namespace Flotilla.Shards.Drivers.Moves;

/// <summary>
/// The sending side of one move of slots to another shard, during one term of the source's leader. The next leader needs nothing from this
/// object: the logs of the two shards hold all decisions, and each attempt begins by asking the target what it has <em>staged</em> (stored,
/// but not served yet). A <em>bookmark</em> in the source's log says how far an earlier attempt has come.
/// </summary>
/// <remarks>
/// <list type="number">
/// <item>Offer the slots. If an earlier attempt left data, continue at its bookmark, or else compare the data.</item>
/// <item>Copy the records. Then catch up in rounds: each sends the changes made during the previous one, until one was small.</item>
/// <item>Get the target's promise to accept, and freeze the slots.</item>
/// <item>Send the last changes and the sessions, and ask the target to decide.</item>
/// <item>Cede the slots, or unfreeze them if the target aborted. Tell the target that the move is over.</item>
/// </list>
/// A leader that finds the slots frozen takes the same steps, with rounds that find no changes. A move can be cancelled
/// at any time before Freeze.
/// </remarks>
internal sealed class SourceMove(MoveOptions options, ShardId shard, MoveId id, Term term, Instant start)
{
    private const double SoonestMs = 5;
    private const int SentBytesPerMsOfTimeout = 16 << 10;

    private MoveAttempt _attempt = new(term, 1);
    private SourceState _state = new Offering();
    private SourceSlots _slots = new Served(default, start);
    private bool _isSuperseded;
    private long? _offeredAtMs; // The log time before the first offer of this attempt.
    private ShardClock? _targetClock; // From the answer to that offer.

    // The totals of all attempts.
    private long _bytesSent;
    private int _rounds;
    private long _bytesOfEarlierLeaders; // An upper bound; the real number is not known.

    // What was last received, sent and proposed, in any state. Requests are repeated only after a pause.
    private MoveMessage.Answer? _answer;
    private Instant _pausedUntil;
    private Instant _lastRequestAt; // Default means that the next request may be sent at once.
    private double _retryMs = options.RetryMs;
    private (ShardLogEntry Step, Instant At)? _proposed;

    /// <summary>The time of the source. Set it before each <see cref="Step"/>.</summary>
    public ShardClock Clock { get; set; }

    /// <summary>The records of the present attempt; null if it sends none.</summary>
    public MovingRecords? Records => Copy?.Content.Records;

    /// <summary>
    /// Whether writes must wait, because clients write faster than the target takes their changes. They never wait for a silent target.
    /// </summary>
    public bool HoldsWrites =>
        !_isSuperseded && _state is Comparing or Copying or CatchingUp
        && Copy is { SendsChanges: true, Content.Records: var records }
        && Math.Max(records.ChangedBytes, records.AddedBytes) >= MaxBacklogBytes;

    // The limit halves with each round of catching up, so that little is left to send while the slots are frozen.
    private int MaxBacklogBytes => Math.Max(options.MaxBacklogBytes >> Math.Min(_rounds, 20), options.ChunkBytes);

    private Copy? Copy => (_state as Sending)?.Copy;

    /// <summary>Receives an answer from the target's leader.</summary>
    public void Hear(MoveMessage.Answer answer, Instant now)
    {
        _answer = answer;
        _pausedUntil = answer.RequestsPause ? now.PlusMs(options.SlowRetryMs) : default; // The answer that ends the pause may be lost.
        _retryMs = options.RetryMs;
        _isSuperseded |= answer.Attempt > _attempt;
        if (answer.Attempt != _attempt || answer.State is not (TargetState.Staging or TargetState.Prepared))
        {
            return;
        }

        if (_state is Offering { Staged: null } && answer.Chunks == 0)
        {
            _state = new Offering(answer.Digests);
            _targetClock = answer.Clock;
        }

        // Drop the chunks that the answer acknowledges. That counts as progress, and after the last chunk the request for a decision is
        // repeated at once.
        while (Copy is { } copy && copy.Unacknowledged.TryPeek(out var first) && first.Number < answer.Chunks)
        {
            copy.Unacknowledged.Dequeue();
            copy.IsTargetSilent = false;
            copy.LastResent = now;
            _slots = _slots is Frozen frozen && frozen.By == _attempt ? frozen with { AcknowledgedAt = now } : _slots;
            _lastRequestAt = copy.Unacknowledged.Count == 0 && _state is Deciding ? default : _lastRequestAt;
        }
    }

    /// <summary>
    /// Does all that is possible now. Returns when there is work again, unless a message, an applied entry or more allowance comes first.
    /// </summary>
    public Instant Step(OutgoingMove move, StateMachine machine, Instant now, ref long allowance, MoveOutput output)
    {
        if (_isSuperseded)
        {
            return Instant.Never; // A later leader of this shard drives the move. This one will learn it from its own log.
        }

        if (Records is { } records && !machine.Store.Moving.Contains(records))
        {
            throw new InvalidOperationException($"Move {id} has not heard of all changes of this state.");
        }

        if (Copy is { SendsChanges: false })
        {
            Records!.CapBacklog(MaxBacklogBytes);
        }

        var isThrottled = !MayRunPasses(move, allowance, now);

        // A decided move only has to be closed. An undecided one may end early: a frozen move by the target's decision, and any other by a
        // cancellation. Otherwise the move advances.
        if (move.Phase is OutgoingPhase.Released or OutgoingPhase.Cancelled)
        {
            End(move, machine, now, output);
        }
        else if (!(move.Phase == OutgoingPhase.Frozen ? TryEndFrozen(move, now, output) : TryCancel(isThrottled, now, output)))
        {
            // Continue as long as no step has to wait.
            var visits = options.VisitsPerStep;
            MoveStage before;
            do
            {
                before = _state.Stage;
                Advance(move, machine, now, output);
                Send(move, now, ref allowance, ref visits, output);
            }
            while (_state.Stage != before);

            if (Copy is { } copy && copy.Rounds.TakeBookmark(copy.Sent, copy.Sent - (uint)copy.Unacknowledged.Count) is { } bookmark)
            {
                ProposeBookmark(bookmark, machine, output);
            }
        }

        return NextDeadline(isThrottled && !IsUrgent(move), now);
    }

    /// <summary>The progress of the move, in numbers.</summary>
    public MoveStatus Progress(OutgoingMove move, Instant now)
    {
        var copy = Copy;
        return new(
            id, move.TargetShard, move.Slots.Count, _state.Stage, _attempt, copy?.Content.Visited ?? 0, copy?.Content.ToVisit ?? 0,
            _bytesSent, _rounds, copy?.Unacknowledged.Count ?? 0,
            move.Phase == OutgoingPhase.Frozen && _slots is Frozen frozen ? now.MsSince(frozen.Since) : 0,
            _answer?.State ?? TargetState.Unknown, copy?.Content.Passed ?? 0, copy?.Content.PassedBytes ?? 0);
    }

    /// <summary>False if the step was proposed only a moment ago.</summary>
    public bool MayPropose(ShardLogEntry step, Instant now)
    {
        if (_proposed is { } last && last.Step == step && now.MsSince(last.At) < options.RetryMs)
        {
            return false;
        }

        _proposed = (step, now);
        return true;
    }

    private Instant NextDeadline(bool isThrottled, Instant now)
    {
        var copy = Copy;
        if (copy is not null && copy.Content.CanAdvance(runsPasses: !isThrottled) && copy.Unacknowledged.Count < options.Window)
        {
            return now;
        }

        var due = Instant.Min(_lastRequestAt.PlusMs(_retryMs), _proposed?.At.PlusMs(options.RetryMs) ?? Instant.Never);

        // Also wake up to resend unacknowledged chunks, or else to begin the next round of catching up.
        due = copy is { Unacknowledged.Count: > 0 } ? Instant.Min(due, copy.LastResent.PlusMs(_retryMs))
            : _state is CatchingUp round ? Instant.Min(due, round.RoundAt.PlusMs(options.RoundMs))
            : due;
        var soonest = now.PlusMs(SoonestMs);
        return due < soonest ? soonest : due;
    }

    private void EndAttempt(SourceState next)
    {
        _state = next;
        _lastRequestAt = default;
        _offeredAtMs = null;
    }

    // Cancels a move whose slots are not frozen, if the target refuses it or it makes no progress. True if it is cancelled.
    private bool TryCancel(bool isThrottled, Instant now, MoveOutput output)
    {
        var cancels = _answer?.State is TargetState.Aborted or TargetState.Over || IsStuck(isThrottled, now);
        if (cancels)
        {
            Propose(new ShardLogEntry.Cancel(id.Begin), now, output);
        }

        return cancels;
    }

    private bool IsStuck(bool isThrottled, Instant now)
    {
        var waiting = Copy?.Unacknowledged.Count ?? 0;
        var progress = (_state.Stage, Copy?.Sent ?? 0, waiting, Copy?.Content.Visited ?? 0, _rounds);
        if (_slots is not Served served || progress != served.Progress || (isThrottled && waiting == 0))
        {
            _slots = served = new Served(progress, now);
        }

        // A far advanced move gets a longer timeout, say for a compaction at the target, unless the changed keys fill the memory.
        var sentBytes = _bytesOfEarlierLeaders + _bytesSent;
        var extraMs = Records?.MemoryBytes < 2L * options.MaxBacklogBytes ? sentBytes / SentBytesPerMsOfTimeout : 0;
        return now.MsSince(served.ProgressAt) >= options.TimeoutMs + extraMs;
    }

    // Follows the target's decision on frozen slots, or asks it to give up. True if nothing is left to send.
    private bool TryEndFrozen(OutgoingMove move, Instant now, MoveOutput output)
    {
        if (_slots is not Frozen frozen)
        {
            _slots = frozen = new Frozen(_attempt, now, now);
        }

        switch (_answer?.State)
        {
            case TargetState.Accepted:
                Propose(new ShardLogEntry.Cede(id.Begin), now, output);
                return true;
            case TargetState.Aborted:
                Propose(new ShardLogEntry.Unfreeze(id.Begin), now, output);
                return true;
        }

        // The remaining data is finite. As long as the target takes some of it, another attempt would only freeze the slots again.
        if (now.MsSince(frozen.AcknowledgedAt) < options.FrozenMs)
        {
            return false;
        }

        TrySend(move, () => new MoveMessage.GiveUp(id, shard), now, output);
        return _state is Deciding;
    }

    private void Advance(OutgoingMove move, StateMachine machine, Instant now, MoveOutput output)
    {
        var isFrozen = move.Phase == OutgoingPhase.Frozen;
        switch (_state)
        {
            case Offering { Staged: not null } when machine.Level >= FormatLevel.AgreedTime && _targetClock is null:
                // A single wrong clock may still set the time of a new target shard. The target soon reaches the same format level.
                _state = new Offering();
                break;
            case Offering { Staged: { } staged }:
                _state = BeginCopy(staged, move, machine, now, output);
                break;
            case Offering:
                _offeredAtMs ??= Clock.LogTimeMs;
                TrySend(
                    move,
                    () => new MoveMessage.Offer(
                        id, shard, _attempt, move.Slots, MoveRules.LineagesOf(machine.Ownership, move.Slots.Slots)),
                    now, output);
                break;
            case Comparing({ Content.IsDone: true } copy, var staged):
                copy.Content.SendDiffering(staged, machine.KeyImage());
                _state = new Copying(copy);
                break;
            case Copying({ Content.IsDone: true } copy):
                _state = new CatchingUp(copy);
                break;
            case Sending { Copy: var copy } and (Comparing or Copying):
                copy.Rounds.BeginEarly(machine.LastApplied, now);
                break;
            case Sending { Copy: var copy } and (CatchingUp { Copy.Content.IsDone: true } or Preparing or Freezing) when isFrozen:
                copy.Content.SendChanges(machine.KeyImage());
                copy.Content.SendSessions(move.Sessions);
                _state = new Finishing(copy);
                break;
            case CatchingUp { Copy: { Content.IsDone: true, Unacknowledged.Count: 0 } } round:
                CatchUp(round, machine, now);
                break;
            case Preparing(var copy) when _answer is { State: TargetState.Prepared } answer && answer.Attempt == _attempt:
                _state = new Freezing(copy);
                Propose(new ShardLogEntry.Freeze(id.Begin), now, output);
                break;
            case Preparing:
                TrySend(move, () => new MoveMessage.Ready(id, shard, _attempt), now, output);
                break;
            case Freezing:
                Propose(new ShardLogEntry.Freeze(id.Begin), now, output);
                break;
            case Finishing({ Content.IsDone: true } copy):
                // Don't wait for acknowledgements of the last chunks. They arrive before this request, which has no effect otherwise.
                _lastRequestAt = default;
                RequestDecision(new Deciding(copy), move, machine, now, output);
                break;
            case Deciding deciding when isFrozen:
                RequestDecision(deciding, move, machine, now, output);
                break;
        }
    }

    private Sending BeginCopy(IReadOnlyList<UInt128> staged, OutgoingMove move, StateMachine machine, Instant now, MoveOutput output)
    {
        var content = new MoveContent(machine.Store, move.Slots, ShardClock.ShiftMs(_offeredAtMs ?? 0, Clock, _targetClock));
        var copy = new Copy(content, new MoveRounds(options, id.Begin, content, now));
        if (staged.Count != move.Slots.Count || staged.All(static digest => digest == 0))
        {
            content.SendAll(machine.KeyImage());
            return new Copying(copy);
        }

        _bytesOfEarlierLeaders = machine.Store.Counts.ContentBytesOf(move.Slots.Slots);

        // A leader makes a second attempt only if the staged data is wrong, so it trusts no bookmark then.
        if (_attempt.Number == 1 && machine.Store.JournalOf(move) is { From: { } from } journal)
        {
            content.SendRest(from, journal.Written, machine.KeyImage());
            return new Copying(copy);
        }

        // The slots that differ will be reset, which makes the bookmarks of other replicas wrong.
        ProposeBookmark(new ShardLogEntry.Bookmark(id.Begin, Through: LogIndex.Zero, From: default), machine, output);
        content.Compare();
        return new Comparing(copy, staged);
    }

    private static void ProposeBookmark(ShardLogEntry.Bookmark bookmark, StateMachine machine, MoveOutput output)
    {
        if (machine.Level >= FormatLevel.Bookmarks)
        {
            output.Steps.Add(bookmark);
        }
    }

    private void CatchUp(CatchingUp round, StateMachine machine, Instant now)
    {
        // If the last round was small, the slots can be frozen. The size that counts as small doubles every eight rounds.
        if (round.BytesBefore is { } before && _bytesSent - before <= (long)options.SmallRestBytes << Math.Min(_rounds / 8, 20))
        {
            (_state, _lastRequestAt) = (new Preparing(round.Copy), default);
        }
        else if (round.BytesBefore is null || now.MsSince(round.RoundAt) >= options.RoundMs)
        {
            _rounds++;
            _state = new CatchingUp(round.Copy, now, _bytesSent);
            round.Copy.Content.SendChanges(machine.KeyImage());
            round.Copy.Rounds.NoteBegun(machine.LastApplied);
        }
    }

    private void RequestDecision(Deciding deciding, OutgoingMove move, StateMachine machine, Instant now, MoveOutput output)
    {
        var (copy, requested) = deciding;
        var frozenAtMs = copy.Content.Records.AtTarget(move.FrozenTimeMs);
        _state = deciding;
        if (_answer is { State: TargetState.Staging } answer && answer.Attempt == _attempt)
        {
            TrySend(move, () => new MoveMessage.Ready(id, shard, _attempt), now, output);
        }
        else if (TrySend(
            move,
            () => new MoveMessage.Decide(id, shard, _attempt, copy.Sent, copy.Content.Digest(frozenAtMs), frozenAtMs)
            {
                Renewal = machine.Renewal with { EventsFrom = 0 },
                ReachedWallMs = _targetClock is null ? 0 : machine.Ownership.Time.ReachedMs(move.FrozenTimeMs),
            },
            now, output))
        {
            _state = new Deciding(copy, requested + 1);
            if (requested >= 4 && _answer?.State == TargetState.Prepared)
            {
                // The target answers, but does not accept. Perhaps its staged data is wrong.
                _attempt = _attempt with { Number = _attempt.Number + 1 };
                EndAttempt(new Offering());
            }
        }
    }

    private void Send(OutgoingMove move, Instant now, ref long allowance, ref int visits, MoveOutput output)
    {
        if (Copy is not { } copy)
        {
            return;
        }

        if (copy.Unacknowledged.Count > 0 && now.MsSince(copy.LastResent) >= _retryMs)
        {
            copy.LastResent = now;
            copy.IsTargetSilent = true;
            _retryMs = Math.Min(_retryMs * 2, options.SlowRetryMs);
            foreach (var (number, items) in copy.Unacknowledged)
            {
                Emit(move, number, items, output);
            }
        }

        while (!copy.Content.IsDone && visits > 0 && copy.Unacknowledged.Count < options.Window)
        {
            var costBefore = copy.Content.Cost;
            var items = copy.Content.Next(options.ChunkBytes, ref visits, MayRunPasses(move, allowance, now));
            var cost = copy.Content.Cost - costBefore;
            output.Spent += cost;
            allowance -= cost;
            if (items is null)
            {
                continue;
            }

            copy.LastResent = copy.Unacknowledged.Count == 0 ? now : copy.LastResent;
            copy.Unacknowledged.Enqueue((copy.Sent, items));
            Emit(move, copy.Sent++, items, output);
            _bytesSent += items.Length;
        }
    }

    private bool MayRunPasses(OutgoingMove move, long allowance, Instant now) => (allowance > 0 && now >= _pausedUntil) || IsUrgent(move);

    // Three cases may exceed the allowance. Frozen slots are unavailable. Changes must be sent faster than clients write, or the rounds
    // would never get small. And a scan must be faster than clients add records ahead of it, or change those behind it.
    private bool IsUrgent(OutgoingMove move) =>
        move.Phase == OutgoingPhase.Frozen || _state is CatchingUp
        || (_state is Copying({ Content: var content }) && (content.ScanLags || content.Records.AddedBytes >= options.UrgentBacklogBytes));

    private void Emit(OutgoingMove move, uint number, byte[] items, MoveOutput output) =>
        output.Messages.Add((move.TargetShard, move.Target, new MoveMessage.Data(id, shard, _attempt, number, items)));

    private void End(OutgoingMove move, StateMachine machine, Instant now, MoveOutput output)
    {
        if (_state is not Ending)
        {
            EndAttempt(new Ending());
        }

        if (_answer?.State == TargetState.Over)
        {
            Propose(new ShardLogEntry.Close(id.Begin), now, output);
            return;
        }

        // The message Over says that all moves to this target which began up to a log index (the floor) are over. So the floor stays below
        // every move that is still open, and the message waits until it covers this move.
        var floor = machine.LastApplied;
        foreach (var other in machine.Ownership.Outgoing)
        {
            if (other.Target == move.Target && other.Begin <= floor && other.Phase is OutgoingPhase.Copying or OutgoingPhase.Frozen)
            {
                floor = other.Begin.Previous;
            }
        }

        if (floor >= id.Begin)
        {
            TrySend(move, () => new MoveMessage.Over(id, shard, floor), now, output);
        }
    }

    // True if the message was sent, and false if the last one is too recent.
    private bool TrySend(OutgoingMove move, Func<MoveMessage> message, Instant now, MoveOutput output)
    {
        if (_lastRequestAt != default && now.MsSince(_lastRequestAt) < _retryMs)
        {
            return false;
        }

        _retryMs = _lastRequestAt == default ? options.RetryMs : Math.Min(_retryMs * 2, options.SlowRetryMs);
        _lastRequestAt = now;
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
}
