using Flotilla.Raft;
using Flotilla.Redis.Notifications;
using Flotilla.Registers.Epochs;
using Flotilla.Shards.Admission.Writes;
using Flotilla.Shards.Apply;
using Flotilla.Shards.Drivers.Epochs;
using Flotilla.Shards.Drivers.Memory;
using Flotilla.Shards.Drivers.Saving;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Records;

namespace Flotilla.Shards.Drivers;

/// <summary>
/// Applies a replica's committed log entries to its state machine, and answers the clients whose writes are in them. Each flush (one pass
/// of the replica over its inputs) does a limited amount of <see cref="Work"/>, so that a backlog does not delay heartbeats and other
/// shards. An entry that has paused is continued in a later flush.
/// </summary>
internal sealed class LogApplier(
    ReplicaContext context, CommittedEntries committed, Proposals writes, CacheKeeper cache, ReplicaSaves saves,
    ReplicaRegisters registers)
    : ReplicaPart(context)
{
    private readonly List<CommandResult> _results = [];
    private readonly ReadAhead _readAhead = new(context, committed);
    private readonly MessageOutbox _outbox = new(context);
    private bool _wantsResults; // Clients wait at this replica for the results of the current entry.
    private long _bytesBeforeEntry; // The size of all records when the current entry began.

    /// <summary>The last flush has left committed entries that it could have applied.</summary>
    public bool IsBehind =>
        Context.BehindSince != Instant.Never && Run.Pause != Pause.ForRecords && !saves.AwaitsCheckpoint && HasMemoryToApply;

    private EntryRun Run => Context.Run;

    private bool HasMemoryToApply => !cache.AwaitsMemory && !cache.IsHalted;

    /// <summary>Continues the paused entry, or else begins the next ones. Returns the amount of work done.</summary>
    /// <param name="hasTurn">False if other replicas have used up the time of the loop.</param>
    /// <param name="clock">The time.</param>
    public long Apply(bool hasTurn, ClockReading clock)
    {
        var budget = hasTurn && !cache.AwaitsMemory ? Options.ApplyBytesPerFlush : 0;
        var appliedBefore = LastApplied;
        var awaitsEntries = false;
        var work = Machine.IsPaused ? Resume(budget, clock) : BeginEntries(budget, clock, out awaitsEntries);
        if (HasMemoryToApply)
        {
            _readAhead.Request();
        }

        committed.Forget();
        Machine.Events!.FreeExtraMemory(Now);
        var hasBacklog = HasUnapplied && !awaitsEntries; // Entries that must first be read from the disk do not count.
        Context.BehindSince = hasBacklog ? Instant.Min(Context.BehindSince, Now) : Instant.Never;
        if (LastApplied > appliedBefore)
        {
            Raft.Applied(LastApplied);
            Context.LogClock.Saw(Machine.LogTimeMs, Now);
        }

        return work;
    }

    private long BeginEntries(int budget, ClockReading clock, out bool awaitsEntries)
    {
        var work = 0L;
        awaitsEntries = false;
        while (work < budget && !Machine.IsPaused && HasUnapplied && !saves.AwaitsCheckpoint)
        {
            if (!committed.TryTake(Raft, LastApplied.Next, (int)(budget - work), Now, Output.Effects, out var entry))
            {
                awaitsEntries = true;
                break;
            }

            Machine.Events!.Now = Now;
            Machine.Events.Rescuer = Options.ValueRescuer;
            var epochBefore = Machine.Epochs.State;
            _bytesBeforeEntry = Machine.Records.Bytes;
            _wantsResults = writes.Applying(entry.Index, entry.Term, Output);
            Machine.KeyEvents = Options.Channels?.Notified is { } kinds && kinds.IsOn() ? new KeyEvents(kinds) : null;
            var pause = Run.Begin(in entry, _wantsResults ? _results : null, Options.ApplyBytesPerFlush);
            AfterRun(in entry, pause, epochBefore, clock);
            work += Run.WorkDone;
        }

        return work;
    }

    private long Resume(int budget, ClockReading clock)
    {
        // Records that have arrived are used at once, before they can be evicted.
        var mayResume = Run.Pause == Pause.ForRecords ? Context.HasFetched : budget > 0;
        if (!mayResume || !HasMemoryToApply)
        {
            return 0;
        }

        var entry = Run.Entry;
        var epochBefore = Machine.Epochs.State;
        var workBefore = Run.WorkDone;
        var pause = Run.Resume(Options.ApplyBytesPerFlush);

        // The writes of the entry may have reached their deadlines during the pause. Then nobody needs the results any more.
        if (_wantsResults)
        {
            _wantsResults = writes.Applying(entry.Index, entry.Term, Output);
        }

        AfterRun(in entry, pause, epochBefore, clock);
        return Run.WorkDone - workBefore;
    }

    private void AfterRun(in Entry entry, Pause pause, EpochState epochBefore, ClockReading clock)
    {
        if (pause != Pause.None)
        {
            cache.NoteEntryPaused();
            return;
        }

        cache.NoteEntryEnded();
        Machine.Events!.NoteApplied(Now);
        Raft.NoteChecksum(Machine.Checksum);
        if (_wantsResults)
        {
            AnswerWrites();
        }

        // Only the replica that has proposed an entry publishes its events, also if it has handed its leadership over since.
        if (Machine.KeyEvents is { Committed: [_, ..] events } && entry.Term == Context.LastProposed.Term)
        {
            Options.Channels!.Notify(events);
        }

        _outbox.NoteApplied(in entry, Run.Messages, clock);
        registers.NoteEpoch(epochBefore, clock);
        saves.NoteApplied(in entry, Run.WorkDone, Machine.Records.Bytes - _bytesBeforeEntry, clock);
    }

    // Answers the writes of the entry that was just applied, or decides what they wait for.
    private void AnswerWrites()
    {
        if (Context.AwaitsRecovery)
        {
            writes.Doubt(Output); // A forced recovery follows, so the outcome of these writes is uncertain.
        }
        else if (Machine.Ownership.NeedsAllInSync)
        {
            writes.Hold(_results, Output); // The answers wait until all in-sync members have stored the entry.
        }
        else
        {
            writes.Resolve(_results, Output);
        }
    }
}
