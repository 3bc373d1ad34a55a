using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Registers.Epochs;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Epochs;
using Flotilla.Shards.State.Moves;
using Flotilla.Shards.State.Watching;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Shards.Apply;

/// <summary>
/// Applies the log entries that come from the shard itself, and not from clients: Raft configurations, and <em>steps</em>. A step changes
/// the shard's own state. For example, it moves slots to or from another shard, corrects the shard's clock, evicts records, or switches the
/// replication mode.
/// <para>A <em>register epoch</em> is a period in which the shard serves requests without its Raft log, in the leaderless mode quorum or
/// async. During an epoch, only the epoch's own steps and changes of users and permissions have an effect.</para>
/// </summary>
internal sealed class ShardSteps(StateMachine machine, Expiration expiration)
{
    /// <summary>Decodes an entry without commands. It takes effect as the result is enumerated.</summary>
    public IEnumerable<Pause> Apply(in Entry entry) => entry.Kind switch
    {
        EntryKind.Configuration => machine.AdoptConfiguration(in entry),
        EntryKind.Command when EpochStepCodec.IsStep(entry.Payload.Span) => Apply(EpochStepCodec.Decode(entry.Payload), entry.Index),
        EntryKind.Command => Apply(ShardLogCodec.Decode(entry.Payload), entry.Index),
        _ => [],
    };

    private IEnumerable<Pause> Apply((EpochStep Step, LogIndex Configuration) step, LogIndex index)
    {
        machine.Guards.Holds.EndAll();
        return machine.StepEpoch(step, index);
    }

    private IEnumerable<Pause> Apply((long StampMs, ShardLogEntry Step) entry, LogIndex index)
    {
        machine.LastStepTook = false;
        if (entry.Step is ShardLogEntry.SetAccess access)
        {
            // Users and permissions can change even while a register epoch runs (StateMachine.Epochs.cs).
            machine.LastStepTook = machine.Ownership.SetAccess(access.Version, access.Document);
            yield break;
        }

        if (machine.Epochs.State.IsRunning)
        {
            yield break;
        }

        foreach (var pause in expiration.AdvanceTo(entry.StampMs, commands: 0))
        {
            yield return pause;
        }

        // A hold stops the time of one slot, so that no record there expires while a Lua script runs.
        if (entry.Step is ShardLogEntry.Hold hold)
        {
            machine.Guards.Holds.Begin(hold.Slot, hold.UntilMs);
            yield break;
        }

        if (entry.Step is ShardLogEntry.SetOffset correction)
        {
            SetOffset(correction.OffsetMs);
            yield break;
        }

        if (entry.Step is ShardLogEntry.Evict evict)
        {
            foreach (var pause in new Eviction(machine).Apply(evict))
            {
                yield return pause;
            }

            yield break;
        }

        if (entry.Step is ShardLogEntry.Freeze or ShardLogEntry.RecoveryStep)
        {
            machine.Guards.Holds.EndAll();
        }

        if (entry.Step is ShardLogEntry.RecoveryStep recovery)
        {
            foreach (var pause in new RecoveryRules(machine).Apply(recovery, index))
            {
                yield return pause;
            }

            yield break;
        }

        ApplyToOwnership(entry.Step, index);

        // The step's remaining work on records, which may pause for the disk.
        foreach (var pause in machine.MoveRules.TakeRest())
        {
            yield return pause;
        }
    }

    // Applies a step that may change the shard's slots, mode or quotas. Sets LastStepTook to whether the step has had an effect.
    private void ApplyToOwnership(ShardLogEntry step, LogIndex index)
    {
        var logTimeMs = machine.LogTimeMs;
        var modeBefore = machine.Ownership.Mode;
        var slotsBefore = machine.Ownership.Slots.Slots;
        machine.LastStepTook = step is ShardLogEntry.Renew renew
            ? machine.Renew(renew.Above, renew.Id, index)
            : machine.MoveRules.Apply(step, index, ref logTimeMs);
        machine.LogTimeMs = logTimeMs;
        machine.Store.Quotas.Follow(machine.Ownership.Quotas, machine.Ownership.Slots.Slots);
        if (machine.LastStepTook && step is ShardLogEntry.Accept accept)
        {
            machine.AdoptRenewal(accept.Renewal, machine.Ownership.Slots.Slots.Except(slotsBefore));
            AdoptWallTimeOfSource(accept.ReachedWallMs);
        }

        // A forced switch from quorum or async lists the voters whose writes may be lost. A switch from any other mode clears that list.
        var wasLeaderless = StateMachine.KindOf(modeBefore) is not null;
        if (machine.Ownership.Mode != modeBefore && !wasLeaderless)
        {
            machine.Epochs.ForgetLost();
        }

        if (machine.LastStepTook && machine.Events is { } events)
        {
            NoteMove(events, step);
        }
    }

    private void SetOffset(long offsetMs)
    {
        var before = machine.Ownership.Time;
        machine.Ownership.Time = before.WithOffset(offsetMs, machine.LogTimeMs);
        machine.Ownership.Changed();
        if (offsetMs > before.OffsetMs)
        {
            ProlongIdempotencyKeys(offsetMs - before.OffsetMs);
        }
    }

    // Slots may arrive from a shard whose wall time is later than ours. For these slots, the move is like a clock that is set back.
    private void AdoptWallTimeOfSource(long wallMs)
    {
        if (wallMs > machine.Ownership.Time.ReachedMs(machine.LogTimeMs))
        {
            machine.Ownership.Time = machine.Ownership.Time.SetBackFrom(wallMs, machine.LogTimeMs);
            machine.Ownership.Changed();
            ProlongIdempotencyKeys(machine.Ownership.Time.SetBackByMs);
        }
    }

    // Idempotency keys end at wall times. After the clock is set back, those times are reached later, so the stored results must be kept
    // longer.
    private void ProlongIdempotencyKeys(long setBackByMs) =>
        machine.IdempotencyKeys.Prolong(ShardTime.KeyExtensionMs(setBackByMs), machine.LogTimeMs);

    // Records that arrive with a move are no events: watchers saw their writes at the source shard.
    private void NoteMove(EventLog events, ShardLogEntry step)
    {
        switch (step)
        {
            case ShardLogEntry.Freeze freeze:
                events.AddFrozen(freeze.Move);
                break;
            case ShardLogEntry.Accept accept:
                events.AddCame(machine.Ownership.IncomingById[accept.Id].SourceShard, accept.Id);
                break;
            case ShardLogEntry.SetState { State: ShardState.Retired }:
                events.AddEnded(machine.Ownership.HasGiven);
                break;
            default:
                break;
        }
    }
}
