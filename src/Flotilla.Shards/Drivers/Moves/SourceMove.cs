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
    private const double MinWakeDelayMs = 5;
    private const int MaxDoublings = 20;
    private const int RoundsPerDoubling = 8;
    private const int MaxDecisionRequests = 4;
    private const int SentBytesPerMsOfTimeout = 16 << 10;

    private readonly MoveRetries _retries = new(options);
    private MoveAttempt _attempt = new(term, 1);
    private SourceState _state = new Offering();
    private SourceSlots _slots = new Served(default, start);
    private bool _isSuperseded; // A later leader of this shard drives the move.
    private long? _offeredAtMs; // The log time before the first offer of this attempt.
    private ShardClock? _targetClock; // From the answer to that offer.

    // The totals of all attempts.
    private long _bytesSent;
    private int _rounds;
    private long _bytesOfEarlierLeaders; // An upper bound; the real number is not known.

    private MoveMessage.Answer? _answer; // The target's latest answer.
    private Instant _pausedUntil; // The end of the pause that the target has asked for.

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
    private int MaxBacklogBytes => Math.Max(options.MaxBacklogBytes >> Math.Min(_rounds, MaxDoublings), options.ChunkBytes);

    private Copy? Copy => (_state as Sending)?.Copy;

    /// <summary>Receives an answer from the target's leader.</summary>
    public void Hear(MoveMessage.Answer answer, Instant now)
    {
        _answer = answer;
        _pausedUntil = answer.RequestsPause ? now.PlusMs(options.SlowRetryMs) : default; // The answer that ends the pause may be lost.
        _retries.ResetBackoff();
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

        // Drop the chunks that the answer acknowledges. That counts as progress.
        while (Copy is { } copy && copy.Unacknowledged.TryPeek(out var first) && first.Number < answer.Chunks)
        {
            copy.Unacknowledged.Dequeue();
            copy.IsTargetSilent = false;
            copy.LastResent = now;
            if (_slots is Frozen frozen && frozen.By == _attempt)
            {
                _slots = frozen with { AcknowledgedAt = now };
            }

            if (copy.Unacknowledged.Count == 0 && _state is Deciding)
            {
                _retries.AllowRequestAtOnce(); // The target has all chunks now, so it can decide.
            }
        }
    }

    /// <summary>
    /// Does all that is possible now. Returns when there is work again, unless a message, an applied entry or more allowance comes first.
    /// </summary>
    public Instant Step(OutgoingMove move, StateMachine machine, Instant now, ref long allowance, MoveOutput output)
    {
        if (_isSuperseded)
        {
            return Instant.Never; // This replica will soon learn from Raft that it no longer leads.
        }

        if (Records is { } records && !machine.Store.Moving.Contains(records))
        {
            throw new InvalidOperationException($"Move {id} has not heard of all changes of this state.");
        }

        if (Copy is { SendsChanges: false })
        {
            Records!.CapBacklog(MaxBacklogBytes);
        }

        var isThrottled = !MaySendBulkData(move, allowance, now);

        if (move.Phase is OutgoingPhase.Released or OutgoingPhase.Cancelled)
        {
            CloseDecided(move, machine, now, output);
        }
        else
        {
            var isEnding = move.Phase == OutgoingPhase.Frozen ? TryEndFrozen(move, now, output) : TryCancel(isThrottled, now, output);
            if (!isEnding)
            {
                AdvanceUntilBlocked(move, machine, now, ref allowance, output);
            }
        }

        return NextDeadline(isThrottled && !IsUrgent(move), now);
    }

    /// <summary>The progress of the move, in numbers.</summary>
    public MoveStatus Progress(OutgoingMove move, Instant now)
    {
        var copy = Copy;
        var frozenMs = move.Phase == OutgoingPhase.Frozen && _slots is Frozen frozen ? now.MsSince(frozen.Since) : 0;
        return new(
            id, move.TargetShard, move.Slots.Count, _state.Stage, _attempt, copy?.Content.Visited ?? 0, copy?.Content.ToVisit ?? 0,
            _bytesSent, _rounds, copy?.Unacknowledged.Count ?? 0, frozenMs,
            _answer?.State ?? TargetState.Unknown, copy?.Content.Passed ?? 0, copy?.Content.PassedBytes ?? 0);
    }

    /// <summary>Proposes a log entry, unless the same entry was proposed only a moment ago.</summary>
    public void Propose(ShardLogEntry step, Instant now, MoveOutput output)
    {
        if (_retries.TryBeginProposal(step, now))
        {
            output.Steps.Add(step);
        }
    }

    private void AdvanceUntilBlocked(OutgoingMove move, StateMachine machine, Instant now, ref long allowance, MoveOutput output)
    {
        var visits = options.VisitsPerStep;
        MoveStage stageBefore;
        do
        {
            stageBefore = _state.Stage;
            Advance(move, machine, now, output);
            SendChunks(move, now, ref allowance, ref visits, output);
        }
        while (_state.Stage != stageBefore);

        if (Copy is { } copy && copy.Rounds.TakeBookmark(copy.Sent, copy.Acknowledged) is { } bookmark)
        {
            output.Steps.Add(bookmark);
        }
    }

    private Instant NextDeadline(bool isThrottled, Instant now)
    {
        var copy = Copy;
        if (copy is not null && copy.Content.CanAdvance(runsPasses: !isThrottled) && copy.Unacknowledged.Count < options.Window)
        {
            return now;
        }

        var nextResendOrRound = _state switch
        {
            Sending { Copy: { Unacknowledged.Count: > 0 } waiting } => waiting.LastResent.PlusMs(_retries.IntervalMs),
            CatchingUp round => round.RoundAt.PlusMs(options.RoundMs),
            _ => Instant.Never,
        };
        var due = Instant.Min(_retries.NextDue, nextResendOrRound);
        var soonest = now.PlusMs(MinWakeDelayMs);
        return due < soonest ? soonest : due;
    }

    private void EndAttempt(SourceState next)
    {
        _state = next;
        _retries.AllowRequestAtOnce();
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
        var unacknowledged = Copy?.Unacknowledged.Count ?? 0;
        var progress = (_state.Stage, Copy?.Sent ?? 0, unacknowledged, Copy?.Content.Visited ?? 0, _rounds);
        var waitsOnlyForRateLimit = isThrottled && unacknowledged == 0;
        if (_slots is not Served served || progress != served.Progress || waitsOnlyForRateLimit)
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

        RequestIfDue(move, () => new MoveMessage.GiveUp(id, shard), now, output);
        return _state is Deciding;
    }

    private void Advance(OutgoingMove move, StateMachine machine, Instant now, MoveOutput output)
    {
        var isFrozen = move.Phase == OutgoingPhase.Frozen;
        switch (_state)
        {
            case Offering { Staged: not null } when _targetClock is null:
                // The copy needs the target's clock. A new shard that 1.10.0 leads reports it only after some moments, so offer again.
                _state = new Offering();
                break;
            case Offering { Staged: { } staged }:
                _state = BeginCopy(staged, move, machine, now, output);
                break;
            case Offering:
                _offeredAtMs ??= Clock.LogTimeMs;
                RequestIfDue(move, () => OfferOf(move, machine), now, output);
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
                RequestIfDue(move, () => new MoveMessage.Ready(id, shard, _attempt), now, output);
                break;
            case Freezing:
                Propose(new ShardLogEntry.Freeze(id.Begin), now, output);
                break;
            case Finishing({ Content.IsDone: true } copy):
                // Don't wait for acknowledgements of the last chunks. If one is lost, this request has no effect, and is repeated.
                _retries.AllowRequestAtOnce();
                RequestDecision(new Deciding(copy), move, machine, now, output);
                break;
            case Deciding deciding when isFrozen:
                RequestDecision(deciding, move, machine, now, output);
                break;
        }
    }

    private MoveMessage.Offer OfferOf(OutgoingMove move, StateMachine machine) =>
        new(id, shard, _attempt, move.Slots, MoveRules.LineagesOf(machine.Ownership, move.Slots.Slots));

    private Sending BeginCopy(IReadOnlyList<UInt128> staged, OutgoingMove move, StateMachine machine, Instant now, MoveOutput output)
    {
        var content = new MoveContent(machine.Store, move.Slots, ShardClock.ShiftMs(_offeredAtMs ?? 0, Clock, _targetClock!.Value));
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

        // The slots that differ will be reset, which makes earlier bookmarks wrong. This empty bookmark replaces them.
        output.Steps.Add(new ShardLogEntry.Bookmark(id.Begin, Through: LogIndex.Zero, From: default));
        content.Compare();
        return new Comparing(copy, staged);
    }

    private void CatchUp(CatchingUp round, StateMachine machine, Instant now)
    {
        // If the last round was small, the slots can be frozen. The size that counts as small grows, so that the rounds end.
        var smallBytes = (long)options.SmallRestBytes << Math.Min(_rounds / RoundsPerDoubling, MaxDoublings);
        if (round.BytesBefore is { } sentBeforeRound && _bytesSent - sentBeforeRound <= smallBytes)
        {
            _state = new Preparing(round.Copy);
            _retries.AllowRequestAtOnce();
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
            // The target decides only after it has promised to accept.
            RequestIfDue(move, () => new MoveMessage.Ready(id, shard, _attempt), now, output);
        }
        else if (_retries.TryBeginRequest(now))
        {
            var decide = new MoveMessage.Decide(id, shard, _attempt, copy.Sent, copy.Content.Digest(frozenAtMs), frozenAtMs)
            {
                Renewal = machine.Renewal with { EventsFrom = 0 },
                ReachedWallMs = machine.Ownership.Time.ReachedMs(move.FrozenTimeMs),
            };
            output.Messages.Add((move.TargetShard, move.Target, decide));
            _state = new Deciding(copy, requested + 1);
            if (requested >= MaxDecisionRequests && _answer?.State == TargetState.Prepared)
            {
                // The target answers, but does not accept. Perhaps its staged data is wrong, so a new attempt compares it.
                _attempt = _attempt with { Number = _attempt.Number + 1 };
                EndAttempt(new Offering());
            }
        }
    }

    private void SendChunks(OutgoingMove move, Instant now, ref long allowance, ref int visits, MoveOutput output)
    {
        if (Copy is not { } copy)
        {
            return;
        }

        if (copy.Unacknowledged.Count > 0 && now.MsSince(copy.LastResent) >= _retries.IntervalMs)
        {
            copy.LastResent = now;
            copy.IsTargetSilent = true;
            _retries.BackOff();
            foreach (var (number, items) in copy.Unacknowledged)
            {
                SendChunk(move, number, items, output);
            }
        }

        while (!copy.Content.IsDone && visits > 0 && copy.Unacknowledged.Count < options.Window)
        {
            var costBefore = copy.Content.Cost;
            var items = copy.Content.Next(options.ChunkBytes, ref visits, MaySendBulkData(move, allowance, now));
            var cost = copy.Content.Cost - costBefore;
            output.Spent += cost;
            allowance -= cost;
            if (items is null)
            {
                continue;
            }

            SendChunk(move, copy.AddChunk(items, now), items, output);
            _bytesSent += items.Length;
        }
    }

    private bool MaySendBulkData(OutgoingMove move, long allowance, Instant now) =>
        (allowance > 0 && now >= _pausedUntil) || IsUrgent(move);

    // Three cases may exceed the rate limit. Frozen slots are unavailable to clients, so their move must end soon. While catching up,
    // changes must be sent faster than clients write, or the rounds would never get small. And a scan must not fall behind the clients.
    private bool IsUrgent(OutgoingMove move)
    {
        var scanFallsBehind = _state is Copying({ Content: var content })
            && (content.ScanLags || content.Records.AddedBytes >= options.UrgentBacklogBytes);
        return move.Phase == OutgoingPhase.Frozen || _state is CatchingUp || scanFallsBehind;
    }

    private void SendChunk(OutgoingMove move, uint number, byte[] items, MoveOutput output) =>
        output.Messages.Add((move.TargetShard, move.Target, new MoveMessage.Data(id, shard, _attempt, number, items)));

    private void CloseDecided(OutgoingMove move, StateMachine machine, Instant now, MoveOutput output)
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
            RequestIfDue(move, () => new MoveMessage.Over(id, shard, floor), now, output);
        }
    }

    private void RequestIfDue(OutgoingMove move, Func<MoveMessage> message, Instant now, MoveOutput output)
    {
        if (!_retries.TryBeginRequest(now))
        {
            return;
        }

        output.Messages.Add((move.TargetShard, move.Target, message())); // Created only now, since some messages take a while.
    }
}
