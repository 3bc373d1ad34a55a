using Flotilla.Raft;
using Flotilla.Shards.Moves;
using Flotilla.Shards.Transactions;

namespace Flotilla.Shards;

/// <content>What a leader does for transactions before their steps enter its log (docs/internals/transactions.md).</content>
public sealed partial class Replica
{
    private readonly GroupId _group;
    private readonly LockLine _locks;
    private readonly List<(Instant At, LogIndex Applied)> _looks = []; // of Overdue
    private (TransactionTable? Table, long Ended) _seenParts;

    /// <summary>The shard's parts and decisions, as applied here. Only for the replica's thread.</summary>
    public TransactionTable Transactions => _machine.Transactions;

    /// <summary>The steps that this replica has refused for a locked key, as the leader.</summary>
    public long Conflicts => _locks.Conflicts;

    /// <summary>
    /// The parts and decisions that have outlived their patience. Call it regularly: their age counts from the first call that has seen
    /// them, so no wall clock matters. In sync and chain nobody hears of a decision before all members in sync hold it.
    /// </summary>
    public (Part[] Parts, Decision[] Decisions) Overdue(Instant now)
    {
        var held = HeldByAll ?? LastApplied;
        _looks.Add((now, LastApplied));
        _looks.RemoveRange(0, Math.Max(0, _looks.FindLastIndex(look => now.MsSince(look.At) >= TransactionAttempt.MaxPatienceMs)));
        return Raft.Role != Role.Leader ? ([], []) : (
            [.. Transactions.Parts.Where(part => IsOverdue(part.Attempt, part.Index))],
            [.. Transactions.Decisions.Where(decision => IsOverdue(decision.Attempt, decision.Index))]);

        bool IsOverdue(TransactionAttempt attempt, LogIndex index) =>
            index <= held && index <= _looks.FindLast(look => now.MsSince(look.At) >= attempt.PatienceMs).Applied;
    }

    // A Decide follows its slot to other shards, where its result may be. But only its anchor may decide it.
    private ResultCode? Admit(ref Command command)
    {
        try
        {
            var step = TransactionStep.Of(in command);
            command = step.Group == _group ? command : (step with { Kind = StepKind.Recall }).ToCommand();
            return step.Refusal(_options);
        }
        catch (MalformedPayloadException)
        {
            return ResultCode.BadRequest;
        }
    }

    // It passes the limit of waiting requests, since these may all wait for it.
    private void Settle(RequestId id, in Command command, Instant deadline)
    {
        Settlement settlement;
        try
        {
            settlement = Settlement.Decode(command.Value);
        }
        catch (MalformedPayloadException)
        {
            _output.Replies.Add((id, CommandResult.Of(ResultCode.BadRequest)));
            return;
        }

        if (settlement.Group != _group || Waiting >= 2L * _options.MaxWaiting)
        {
            _output.Replies.Add((id, settlement.Group != _group ? CommandResult.Of(ResultCode.NotLeader) : Busy.Of(BusyCause.Queue)));
            return;
        }

        if (settlement is Settlement.Finish finish)
        {
            _locks.NoteFinish(id, finish, Transactions);
        }

        _writes.Gather(id, in command, deadline);
    }

    private void ReleaseLocked(ClockReading clock)
    {
        foreach (var next in _locks.Release(Transactions, Raft.Role == Role.Leader, clock, _output))
        {
            if (!_heavy.TryHold(next.Id, next.Command, next.Deadline, Raft, _machine, _output))
            {
                _writes.Gather(next.Id, next.Command, next.Deadline);
            }
        }
    }

    // Reads wait for a part as they do for the disk.
    private void NoteEndedParts()
    {
        if (_seenParts != (Transactions, Transactions.Ended))
        {
            (_seenParts, _hasFetched) = ((Transactions, Transactions.Ended), true);
            _reads.Fetched();
            _locks.Stir();
        }
    }

    // A Freeze that meets a part has no effect, and is repeated. If a part is stuck, refusing others would not help.
    private void DrainFor(ShardLogEntry.Freeze freeze, Instant now)
    {
        if (Ownership.OutgoingByBegin.GetValueOrDefault(freeze.Move)?.Slots.Slots is { } slots
            && Transactions.PartsIn(slots).All(part => LogTimeMs - part.LogTimeMs < 2 * part.Attempt.PatienceMs))
        {
            _locks.Drain(slots, now.PlusMs(2 * _options.Moves.RetryMs));
        }
    }
}
