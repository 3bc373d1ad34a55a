using Flotilla.Raft;
using Flotilla.Raft.Membership;

namespace Flotilla.Shards;

/// <content>A leader's entries for writes, and for the time.</content>
public sealed partial class Replica
{
    private const double ExpiryHorizonMs = 3_600_000;

    private (LogIndex Index, Term Term, long StampMs) _lastProposed;
    private Instant _expiryDeadline = Instant.Never;
    private Instant _nextTimeEntry;

    // Writes have waited for entries that the last flush has applied.
    private bool MayProposeMore => (_writes.IsBehind && _writes.HasGathered) || _writes.Postponed.Count > 0
        || _heavy.IsDue(LastApplied) || _scripts.IsDue(LastApplied);

    /// <summary>Proposes an entry with nothing but a stamp, if this replica leads. It advances the applied index.</summary>
    public void ProposeTime(ClockReading clock)
    {
        if (Raft.AcceptsProposals)
        {
            Propose(_logClock.Stamp(clock), static stampMs => CommandCodec.Encode(stampMs, []), clock);
        }
    }

    private static Instant Later(Instant a, Instant b) => a >= b ? a : b;

    private void ProposeWrites(ClockReading clock)
    {
        _writes.IsBehind = IsBehind;
        _writes.AwaitsDisk = Lag >= CheckpointLag.HoldsWrites;
        _writes.Limits = Raft.Level >= FormatLevel.EntryLimits ? _heavy.Limits : null;
        AdmitPostponed();
        _scripts.Shortage = _scripts.Count > 0 ? ShortageForScripts() : null;
        _scripts.Release(Raft, _machine, _logClock.Stamp(clock), clock.Now, _output);
        ReleaseLocked(clock);
        _heavy.Release(Raft, _machine, clock.Now, _output);
        if (Raft.ReplicasDiffer && Raft.Role == Role.Leader)
        {
            _writes.Refuse(static (command, _) => command.NamesKey ? CommandResult.Of(ResultCode.ReplicaUnavailable) : null, _output);
        }

        if (Memory.Full.Count > 0 && Raft.Role == Role.Leader)
        {
            _writes.Refuse((command, _) => RefusalForMemory(in command), _output);
        }

        if (Raft.Level < FormatLevel.Newest && Raft.Role == Role.Leader)
        {
            _writes.Refuse((command, _) => command.Level > Raft.Level ? CommandResult.Of(ResultCode.NeedsUpgrade) : null, _output);
        }

        var stampMs = _logClock.Stamp(clock);
        var last = _writes.Propose(Raft, stampMs, clock.Now, _output);
        _heavy.Proposed(Raft, _output);
        _scripts.Proposed(Raft, _machine, clock.Now);
        if (last != LogIndex.Zero)
        {
            _lastProposed = (last, Raft.Term, stampMs);
            _logClock.Saw(stampMs, clock.Now);
        }
    }

    // Postponed writes begin an entry, so that newer ones can't spend its budget again.
    private void AdmitPostponed()
    {
        if (_writes.Postponed.Count > 0)
        {
            _writes.EndEntry();
        }

        while (_writes.Postponed.TryDequeue(out var next))
        {
            _scripts.AwaitAgain(next.Command);
            if (!_heavy.TryHold(next.Id, next.Command, next.Deadline, Raft, _machine, _output))
            {
                _writes.Gather(next.Id, next.Command, next.Deadline);
            }
        }
    }

    // A leader whose records or idempotency keys expire by its clock advances the log time, unless an entry under way will.
    // Followers expire nothing by themselves: only the leader's stamps count. Such entries are spaced, unless a read waits.
    private bool AddTimeEntry(ClockReading clock)
    {
        _expiryDeadline = Instant.Never;
        var dueMs = Math.Min(_machine.NextTimeMs, _reads.AwaitedTimeMs);
        if (dueMs == long.MaxValue || !Raft.AcceptsProposals)
        {
            return false;
        }

        if (_lastProposed.Term == Raft.Term && _lastProposed.Index > _machine.LastApplied && _lastProposed.StampMs >= dueMs)
        {
            return false;
        }

        var stampMs = _logClock.Stamp(clock);
        if (stampMs < dueMs)
        {
            // The wall clock may be set meanwhile. So the deadline is computed again, after the horizon at the latest.
            _expiryDeadline = Later(Instant.Min(_logClock.When(dueMs, clock), clock.Now.PlusMs(ExpiryHorizonMs)), _nextTimeEntry);
            return false;
        }

        if (clock.Now < _nextTimeEntry && _reads.AwaitedTimeMs == long.MaxValue)
        {
            _expiryDeadline = _nextTimeEntry;
            return false;
        }

        _nextTimeEntry = clock.Now.PlusMs(_options.TimeEntrySpacingMs);
        if (!Propose(stampMs, static stampMs => CommandCodec.Encode(stampMs, []), clock))
        {
            _expiryDeadline = _nextTimeEntry;
            return false;
        }

        return true;
    }

    private bool Propose(long stampMs, Func<long, byte[]> payload, ClockReading clock)
    {
        if (Raft.Propose(EntryKind.Command, payload(stampMs), clock.Now, out var index) != ProposeOutcome.Accepted)
        {
            return false;
        }

        _lastProposed = (index, Raft.Term, stampMs);
        _logClock.Saw(stampMs, clock.Now);
        return true;
    }
}
