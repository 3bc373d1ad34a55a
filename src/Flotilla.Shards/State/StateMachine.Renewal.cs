using Flotilla.Data;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Raft.Membership;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State.Moves;
using Flotilla.Shards.State.Watching;
using Flotilla.Topology;

namespace Flotilla.Shards.State;

/// <content>
/// A restore, or a forced recovery from the loss of a quorum, reuses log indexes. A <see cref="Renewal"/> then starts a new range of record
/// versions, so that the shard never repeats a version that a client may hold from the lost data.
/// <para>The last entries in the log of a recovery's survivor are <em>doubtful</em>: they may never have been committed. The records that
/// they wrote are <em>renamed</em>, which means that they get new versions. The <em>mode epoch</em> is a counter in each version.</para>
/// </content>
public sealed partial class StateMachine
{
    /// <summary>The last renewal of versions here, or none.</summary>
    public Renewal Renewal { get; private set; }

    // Leaderless modes can raise the mode epoch faster than the clock. Slot epochs follow the renewal, and must not get ahead of the clock,
    // because a restore knows no other bound for them.
    private uint EpochToExceed => Level >= FormatLevel.RenewedSlots ? 0 : Epochs.State.ModeEpoch;

    /// <summary>Keeps events for watchers: those restored from a checkpoint, and all from the next entry on.</summary>
    /// <param name="maxBytes">The most bytes to keep.</param>
    public void KeepEvents(long maxBytes)
    {
        Events ??= new EventLog(maxBytes, LastApplied, Renewal.EventsFrom);
        Events.MaxBytes = maxBytes;
    }

    /// <summary>False while the write's record must be read from the disk to tell whether a recovery has renamed its version.</summary>
    internal bool KnowsVersionOf(in Command command) => Renewal.IsNone || _store.Fetch(command.Key.Span);

    // Renews the versions if this configuration entry begins a recovery, which its special term shows (Raft.Recovery.cs).
    private IEnumerable<Pause> RenewAfterRecovery(Entry entry, Configuration configuration)
    {
        if (configuration.Level >= ReplayRule.Renewal && Raft.Raft.RecoveredAtMs(LastTerm, entry.Term) is { } requestedMs)
        {
            var wallMs = Math.Max(Ownership.Time.ToWall(LogTimeMs), requestedMs);
            var renewal = Renewal.Next(EpochToExceed, above: 0, id: entry.Term.Value, wallMs);
            if (configuration.Confirmed is { } confirmed)
            {
                foreach (var pause in DoubtfulEntries.Rename(this, confirmed, renewal))
                {
                    yield return pause;
                }
            }

            Begin(renewal, entry.Index);
            if (configuration.Level >= FormatLevel.SlotRepair)
            {
                new RecoveryRules(this).Begin();
            }
        }
    }

    /// <summary>The stored result of a write, with the version that its record has now.</summary>
    internal CommandResult Renamed(in CommandResult stored, in Command command)
    {
        if (Renewal.IsNone || stored.Code != ResultCode.Ok)
        {
            return stored;
        }

        var hasRecordKey = command.NamesKey && command.Kind != CommandKind.Transact;
        if (!hasRecordKey || !_store.TryGet(command.Key.Span, out var record))
        {
            return stored;
        }

        return Renewal.IsRenamed(record.Version, stored.Version) ? stored with { Version = record.Version } : stored;
    }

    /// <summary>
    /// Renews the versions. False if this request, which may be in the log several times, has already been applied or must be repeated.
    /// </summary>
    internal bool Renew(uint above, ulong id, LogIndex index)
    {
        // The next epoch of a frozen slot is fixed, and a prepared transaction has already reported its versions.
        var raisesSlots = Level >= FormatLevel.RenewedSlots;
        var mustWait = raisesSlots && (!Ownership.Frozen.IsEmpty || Transactions.HasParts);
        if (id == Renewal.Id || mustWait)
        {
            return false;
        }

        BeginRenewal(above, id, index);
        if (raisesSlots)
        {
            foreach (var move in Ownership.Outgoing.Where(static move => move.Phase == OutgoingPhase.Copying))
            {
                move.End(OutgoingPhase.Cancelled); // The move names the old epochs.
            }

            Ownership.RaiseEpochs(Ownership.Slots.Slots, Renewal.SlotEpoch);
            MoveRules.Refresh();
        }

        return true;
    }

    /// <summary>Begins the next renewal at the shard's present time. The caller raises the epochs of the slots.</summary>
    internal void BeginRenewal(uint above, ulong id, LogIndex index) =>
        Begin(Renewal.Next(EpochToExceed, above, id, Ownership.Time.ToWall(LogTimeMs)), index);

    private void Begin(Renewal renewal, LogIndex index)
    {
        Continue(renewal);
        Events = Events is { } events ? new EventLog(events.MaxBytes, index, renewal.EventsFrom) : null;
    }

    /// <summary>Adopts the renewal of a shard whose slots have moved here, if it is newer than this shard's own.</summary>
    /// <param name="source">The renewal of the source.</param>
    /// <param name="arrived">The slots that have moved here.</param>
    internal void AdoptRenewal(Renewal source, SlotSet arrived)
    {
        if (source.ModeEpoch > Renewal.ModeEpoch)
        {
            Continue(new Renewal(Math.Max(source.ModeEpoch, EpochToExceed + 1), source.Id, Renewal.EventsFrom));
        }

        if (Level >= FormatLevel.RenewedSlots)
        {
            Ownership.RaiseEpochs(arrived, Renewal.SlotEpoch);
        }
    }

    // The mode epoch rises with each renewal, even if it is already above the renewal's.
    private void Continue(Renewal renewal)
    {
        Renewal = renewal;
        if (!Epochs.State.IsRunning)
        {
            Epochs.Raise(Epochs.State.ModeEpoch + 1);
        }

        RaiseModeEpoch();
    }

    // A running leaderless period keeps its mode epoch. This method is called again when that period ends.
    private void RaiseModeEpoch()
    {
        if (!Epochs.State.IsRunning)
        {
            Epochs.Raise(Renewal.ModeEpoch);
        }
    }
}
