using Flotilla.Shards.Requests.Transactions;
using Flotilla.Shards.State.Records;
using Flotilla.Shards.State.Transactions;
using Flotilla.Shards.State.Watching;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.Apply;

/// <summary>Where the changes of a batch go once it has succeeded: into the records, or into the part of a transaction.</summary>
internal abstract class Destination
{
    /// <summary>If the batch belongs to a transaction over several slots: its step. Otherwise null.</summary>
    public TransactionStep? Step { get; init; }

    /// <summary>Takes all changes, and leaves the set empty.</summary>
    public abstract void Commit(ChangeSet changes, Version version);

    /// <summary>Writes the changes at once.</summary>
    /// <param name="entry">The entry under way.</param>
    /// <param name="origin">When and by what the changes were made.</param>
    /// <param name="spansSlots">The keys may have several slots, and each slot has its own epoch.</param>
    internal sealed class Records(EntryContext entry, WriteOrigin origin, bool spansSlots) : Destination
    {
        /// <summary>The keys of the step's share, if it has <see cref="TransactionStep.Overwritten"/> values.</summary>
        public ReadOnlyMemory<byte>[] OverwrittenKeys { get; init; } = [];

        public override void Commit(ChangeSet changes, Version version)
        {
            if (OverwrittenKeys.Length > 0)
            {
                ShowOverwritten(OverwrittenKeys, Step!.Overwritten, version, entry.Machine.Renewal.SubStep);
            }

            foreach (var change in changes.Take())
            {
                Write(change, version);
            }

            End(changes);
        }

        /// <summary>Passes on the notifications of the changes, and leaves the set empty. Call it when all changes are written.</summary>
        public void End(ChangeSet changes)
        {
            entry.Machine.KeyEvents?.Committed.AddRange(changes.Events);
            changes.Clear();
        }

        /// <summary>Gives watchers the writes that a transaction overwrites at once. They get the versions before its own.</summary>
        public void ShowOverwritten(ReadOnlyMemory<byte>[] keys, IReadOnlyList<ReadOnlyMemory<byte>> values, Version last, ulong subStep)
        {
            for (var i = 0; i < values.Count; i++)
            {
                var key = keys[i % keys.Length].Span;
                var laterWrites = (values.Count / keys.Length) - (i / keys.Length);
                var version = entry.Machine.InSlotOf(key, last with { Sub = last.Sub - ((ulong)laterWrites * subStep) });
                if (version.SlotEpoch != 0)
                {
                    entry.Machine.Events?.Add(ShardEventKind.Put, key, values[i].Span, version);
                    entry.WorkDone += Work.OfCommand + Work.OfRecords(key.Length + values[i].Length, arguments: 1);
                }
            }
        }

        public void Write(ChangeSet.Change change, Version version)
        {
            entry.Budget.SpendOnChange(change);
            entry.Machine.Writer.Write(change, spansSlots ? entry.Machine.InSlotOf(change.Key.Span, version) : version, origin);
        }
    }

    /// <summary>Keeps the changes in a part, until the transaction is decided.</summary>
    internal sealed class Prepared(Part empty) : Destination
    {
        /// <summary>The part. It has no changes if the batch has failed.</summary>
        public Part Part { get; private set; } = empty;

        public override void Commit(ChangeSet changes, Version version)
        {
            Part = Part with { Changes = [.. changes.Take().Select(Part.Copy)], Events = [.. changes.Events] };
            changes.Clear();
        }
    }
}
