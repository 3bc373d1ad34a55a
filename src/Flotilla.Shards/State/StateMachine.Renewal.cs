using Flotilla.Data;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Raft.Membership;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State.Watching;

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
        if (configuration.Level >= FormatLevel.Renewal && Raft.Raft.RecoveredAtMs(LastTerm, entry.Term) is { } requestedMs)
        {
            var wallMs = Math.Max(Ownership.Time.ToWall(LogTimeMs), requestedMs);
            var renewal = Renewal.Next(Epochs.State.ModeEpoch, above: 0, id: entry.Term.Value, wallMs);
            if (configuration.Confirmed is { } confirmed)
            {
                foreach (var pause in Rename(confirmed, renewal))
                {
                    yield return pause;
                }
            }

            Begin(renewal, entry.Index);
        }
    }

    // Gives new versions to the records written after the last entry known to be committed (item 7 in the remarks of Renewal).
    private IEnumerable<Pause> Rename(LogIndex confirmed, Renewal renewal)
    {
        // Scans all records in passes, unless all entries are confirmed. `from` is the first key of the next pass; null ends the scan.
        byte[]? from = confirmed < LastApplied ? [] : null;
        while (from is not null)
        {
            var doubtful = new DoubtfulRecords(confirmed, LastApplied, Ownership.Slots);
            var firstOnDisk = _store.VisitKnown([], from, ref doubtful);
            foreach (var key in doubtful.Keys)
            {
                _ = _store.TryGet(key, out var record);
                _store.Put(record with { Key = key, Version = renewal.Renamed(record.Version) });
            }

            from = doubtful.Next ?? firstOnDisk;
            if (doubtful.Next is not null)
            {
                yield return Pause.ForOthers;
            }
            else if (firstOnDisk is not null)
            {
                yield return Pause.ForRecords;
            }
        }

        // The prepared writes of transactions have versions too.
        foreach (var part in Transactions.Parts.Where(part => part.Index > confirmed).ToArray())
        {
            Transactions.Remove(part);
            Transactions.Add(part with { Version = renewal.Renamed(part.Version) });
        }

        Sessions.EndOwnAfter(confirmed);
        MoveRules.ForgetAfter(confirmed);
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

    /// <summary>Renews the versions. False if this request, which may be in the log several times, has already been applied.</summary>
    internal bool Renew(uint above, ulong id, LogIndex index)
    {
        if (id == Renewal.Id)
        {
            return false;
        }

        Begin(Renewal.Next(Epochs.State.ModeEpoch, above, id, Ownership.Time.ToWall(LogTimeMs)), index);
        return true;
    }

    private void Begin(Renewal renewal, LogIndex index)
    {
        Renewal = renewal;
        RaiseModeEpoch();
        Events = Events is { } events ? new EventLog(events.MaxBytes, index, renewal.EventsFrom) : null;
    }

    /// <summary>Adopts the renewal of a shard whose slots have moved here, if it is newer than this shard's own.</summary>
    internal void AdoptRenewal(Renewal source)
    {
        if (source.ModeEpoch > Renewal.ModeEpoch)
        {
            var modeEpoch = Math.Max(source.ModeEpoch, Epochs.State.ModeEpoch + 1);
            Renewal = new Renewal(modeEpoch, source.Id, Renewal.EventsFrom);
            RaiseModeEpoch();
        }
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
