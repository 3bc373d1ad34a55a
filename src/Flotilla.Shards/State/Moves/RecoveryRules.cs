using Flotilla.Data;
using Flotilla.Raft;
using Flotilla.Redis;
using Flotilla.Redis.Collections;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.State.Moves;

/// <summary>
/// The state transitions with which shards repair the ownership of slots after a forced recovery. A recovery <em>rolls back</em> one log,
/// while other logs keep what depended on its lost entries. A slot may then have two owners, or none. <c>SlotRepair</c> chooses the steps.
/// </summary>
/// <remarks>
/// <list type="number">
/// <item><b>A rolled-back shard serves nothing that it may have given away.</b> The entry of the recovery makes all its slots
/// <em>unconfirmed</em>. Nobody reads or writes such a slot, and it does not move.</item>
/// <item><b>A rolled-back shard decides no move.</b> It forgets the moves from here, and answers no source until its repair ends. So a
/// source keeps its slots frozen, and never serves them under an epoch below one that the lost nodes have used.</item>
/// <item><b>A claim serves nothing.</b> It only keeps the records from being purged, so a needless claim does no harm.</item>
/// <item><b>Versions rise.</b> A slot is served again only under an epoch above all that the lost nodes can have used
/// (<see cref="Renewal.SlotEpoch"/>).</item>
/// </list>
/// </remarks>
internal sealed class RecoveryRules(StateMachine machine)
{
    private const int RecordsPerPass = 4096;

    private Ownership Ownership => machine.Ownership;

    /// <summary>Applies a step. Its work on the records is done while the result is enumerated.</summary>
    public IEnumerable<Pause> Apply(ShardLogEntry.RecoveryStep step, LogIndex index)
    {
        var incomplete = SlotSet.Empty;
        switch (step)
        {
            case ShardLogEntry.BeginRecovery:
                Begin();
                break;
            case ShardLogEntry.Claim claim:
                incomplete = Claim(claim.Slots);
                break;
            case ShardLogEntry.Confirm confirm:
                Confirm(confirm, index);
                break;
            case ShardLogEntry.ForgetMoves forget:
                Ownership.RemoveIncoming(id => id.Source == forget.Source);
                Ownership.Floors.Remove(forget.Source.Value);
                break;
            case ShardLogEntry.EndRecovery when Ownership.IsRolledBack:
                Ownership.RemoveIncoming(static _ => true);
                Ownership.IsRolledBack = false;
                break;
            default:
                break;
        }

        machine.MoveRules.Refresh();
        machine.Store.Quotas.Follow(Ownership.Quotas, Ownership.Slots.Slots);
        return incomplete.IsEmpty ? [] : RemovePagedCollections(incomplete);
    }

    /// <summary>Stops serving and moving slots until they are repaired.</summary>
    public void Begin()
    {
        Ownership.IsRolledBack = true;
        Ownership.Unconfirmed = Ownership.Slots.Slots;
        Ownership.OutgoingByBegin.Clear();
        machine.MoveRules.Refresh();
    }

    // Returns the new slots of which the shard has some records, but perhaps not all.
    private SlotSet Claim(SlotEpochs slots)
    {
        var unconfirmed = slots.Slots;
        foreach (var move in Ownership.Outgoing.Where(move => move.Slots.Slots.Overlaps(slots.Slots)))
        {
            unconfirmed = unconfirmed.Union(move.Slots.Slots);
            move.End(OutgoingPhase.Cancelled);
        }

        foreach (var move in Ownership.Incoming.Where(move => move.Slots.Slots.Overlaps(slots.Slots)))
        {
            Ownership.Abort(move);
        }

        var adopted = slots.Without(Ownership.Slots.Slots);
        var notIntact = adopted.Slots.Except(Ownership.Purge.Intact);
        Ownership.Purge.Spare(adopted.Slots);
        Ownership.Adopt(adopted);
        Ownership.Unconfirmed = Ownership.Unconfirmed.Union(unconfirmed);
        if (Ownership.State == ShardState.Retired)
        {
            Ownership.State = ShardState.Leaving; // The shard hands the slots on, and retires again.
            Ownership.Revivals++;
        }

        return SlotSet.Of(notIntact.Slots().Where(slot => machine.Store.Counts.BytesOf(slot) > 0));
    }

    private void Confirm(ShardLogEntry.Confirm step, LogIndex index)
    {
        var slots = step.Slots.Slots;
        if (!slots.IsSubsetOf(Ownership.Unconfirmed) || !Ownership.Owns(step.Slots))
        {
            return;
        }

        // The slots may have gone back in time. Watchers must resynchronize, and the renewal makes their cursors invalid.
        machine.BeginRenewal(above: 0, id: StableHash.Mix(StableHash.Mix(machine.LastTerm.Value) ^ index.Value) | 1, index);
        Ownership.RaiseEpochs(slots, machine.Renewal.SlotEpoch);
        Ownership.RaiseEpochs(slots, step.Above.Next);
        Ownership.Unconfirmed = Ownership.Unconfirmed.Except(slots);
    }

    // A large collection is a tree of several records. In a copy that was not finished, or that is half purged, they may not fit together.
    private IEnumerable<Pause> RemovePagedCollections(SlotSet slots)
    {
        byte[]? from = [];
        while (from is not null)
        {
            var finder = new PagedRecords(slots);
            var firstOnDisk = machine.Store.VisitKnown([], from, ref finder);
            foreach (var (key, expiresAtMs) in finder.Found)
            {
                _ = machine.Store.Remove(key);
                machine.Expiry.Change(key, expiresAtMs, 0);
            }

            from = finder.Next ?? firstOnDisk;
            if (from is not null)
            {
                yield return finder.Next is null ? Pause.ForRecords : Pause.ForOthers;
            }
        }
    }

    // Finds the pages of some slots, the roots that have pages, and the lists of pages to remove. It stops after a number of records.
    private struct PagedRecords(SlotSet slots) : IRecordVisitor
    {
        private int _visited;

        public List<(byte[] Key, long ExpiresAtMs)> Found { get; } = [];

        /// <summary>The key at which the pass has stopped; null if it has not.</summary>
        public byte[]? Next { get; private set; }

        public bool Visit(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs)
        {
            _visited++;
            if (_visited > RecordsPerPass)
            {
                Next = key.ToArray();
                return false;
            }

            if (slots.Contains(Slot.Of(key)) && IsPaged(key, value))
            {
                Found.Add((key.ToArray(), expiresAtMs));
            }

            return true;
        }

        private static bool IsPaged(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value) =>
            HiddenKeys.Is(HiddenKind.Page, key) || HiddenKeys.Is(HiddenKind.Garbage, key) || HiddenKeys.Is(HiddenKind.Timer, key)
            || (Root.HeaderBytesOf(value) is > 0 and var length && Root.Read(value[..length].ToArray()) is { Id.IsEmpty: false });
    }
}
