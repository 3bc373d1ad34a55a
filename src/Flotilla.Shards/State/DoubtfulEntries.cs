using Flotilla.Data;
using Flotilla.Primitives;
using Flotilla.Raft;

namespace Flotilla.Shards.State;

/// <summary>
/// Cleans up after the last entries of a recovery's survivor, which may never have been committed (item 7 in the remarks of
/// <see cref="Renewal"/>).
/// </summary>
internal static class DoubtfulEntries
{
    /// <summary>Gives new versions to the records written after the last entry known to be committed, and gives up later IDs.</summary>
    public static IEnumerable<Pause> Rename(StateMachine machine, LogIndex confirmed, Renewal renewal)
    {
        // Scans all records in passes, unless all entries are confirmed. `from` is the first key of the next pass; null ends the scan.
        byte[]? from = confirmed < machine.LastApplied ? [] : null;
        var slots = machine.Level >= FormatLevel.RenewedSlots ? null : machine.Ownership.Slots;
        while (from is not null)
        {
            var doubtful = new DoubtfulRecords(confirmed, machine.LastApplied, slots);
            var firstOnDisk = machine.Store.VisitKnown([], from, ref doubtful);
            foreach (var key in doubtful.Keys)
            {
                _ = machine.Store.TryGet(key, out var record);
                machine.Store.Put(record with { Key = key, Version = renewal.Renamed(record.Version) });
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
        foreach (var part in machine.Transactions.Parts.Where(part => part.Index > confirmed).ToArray())
        {
            machine.Transactions.Remove(part);
            machine.Transactions.Add(part with { Version = renewal.Renamed(part.Version) });
        }

        machine.Sessions.EndOwnAfter(confirmed);
        machine.MoveRules.ForgetAfter(confirmed);
    }
}
