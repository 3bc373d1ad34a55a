using System.Runtime.InteropServices;
using Flotilla.Redis.Collections;
using Flotilla.Shards.Requests.Transactions;
using Flotilla.Shards.State.Records;
using Flotilla.Shards.State.Transactions;
using Flotilla.Shards.State.Watching;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.Apply;

/// <summary>
/// Where the changes of a batch go once the batch has succeeded.
/// <para>Usually they are written to the shard's <see cref="Records"/>. In the first phase of a two-phase commit they are only
/// <see cref="Prepared"/>: kept as a <em>part</em>, the prepared write of this shard, until the transaction is decided.</para>
/// </summary>
internal abstract class Destination
{
    /// <summary>The step of the two-phase commit, if the batch belongs to a transaction over several slots. Otherwise null.</summary>
    public TransactionStep? Step { get; init; }

    /// <summary>Takes all changes, and leaves the set empty.</summary>
    public abstract void Commit(ChangeSet changes, Version version);

    /// <summary>Writes the changes at once.</summary>
    /// <param name="entry">The entry under way.</param>
    /// <param name="origin">The log time of the changes, and whether Redis commands have made them.</param>
    /// <param name="spansSlots">Whether the keys may be in several slots. Each record's version then names its own slot's epoch.</param>
    internal sealed class Records(EntryContext entry, WriteOrigin origin, bool spansSlots) : Destination
    {
        /// <summary>
        /// The keys that this shard writes in the transaction, if the step has <see cref="TransactionStep.Overwritten"/> values. Otherwise
        /// empty.
        /// </summary>
        public ReadOnlyMemory<byte>[] OverwrittenKeys { get; init; } = [];

        public override void Commit(ChangeSet changes, Version version)
        {
            if (OverwrittenKeys.Length > 0)
            {
                ShowOverwritten(OverwrittenKeys, Step!.Overwritten, version, entry.Machine.Renewal.SubStep);
            }

            CommitEdits(changes.Edits, in version);
            foreach (ref readonly var change in changes.TakeToCommit())
            {
                Write(in change, version);
            }

            End(changes);
        }

        /// <summary>Passes on the notifications and messages, and leaves the set empty. Call it when all changes are written.</summary>
        public void End(ChangeSet changes)
        {
            entry.Machine.KeyEvents?.Committed.AddRange(changes.Events);
            entry.MessagesOfCommand.AddRange(CollectionsMarshal.AsSpan(changes.Messages));
            changes.Clear();
            entry.PageMemory.Rewind();
        }

        /// <summary>
        /// Reports to watchers the values that a transaction writes and at once overwrites. These values are never stored. They get the
        /// versions just before the version of the transaction.
        /// </summary>
        /// <param name="keys">The keys that each of the overwritten writes sets.</param>
        /// <param name="values">The values of the first write, one for each key, then those of the second write, and so on.</param>
        /// <param name="last">The version of the final write, which is stored.</param>
        /// <param name="subStep">The distance between two consecutive versions within a log entry.</param>
        public void ShowOverwritten(ReadOnlyMemory<byte>[] keys, IReadOnlyList<ReadOnlyMemory<byte>> values, Version last, ulong subStep)
        {
            for (var i = 0; i < values.Count; i++)
            {
                var key = keys[i % keys.Length].Span;
                var writeCount = values.Count / keys.Length;
                var writeIndex = i / keys.Length;
                var laterWrites = (ulong)(writeCount - writeIndex);
                var version = entry.Machine.InSlotOf(key, last with { Sub = last.Sub - (laterWrites * subStep) });
                var ownsSlot = version.SlotEpoch != 0;
                if (ownsSlot)
                {
                    entry.Machine.Events?.Add(ShardEventKind.Put, key, values[i].Span, version);
                    entry.WorkDone += Work.OfCommand + Work.OfRecords(key.Length + values[i].Length, arguments: 1);
                }
            }
        }

        public void Write(in ChangeSet.Change change, in Version version)
        {
            entry.Budget.SpendOnChange(change.Key.Length, change.Bytes);
            if (spansSlots)
            {
                entry.Machine.Writer.Write(in change, entry.Machine.InSlotOf(change.Key.Span, change.VersionAt(in version)), origin);
            }
            else
            {
                entry.Machine.Writer.Write(in change, change.VersionAt(in version), origin);
            }
        }

        // Must precede the other changes, which may replace or remove the buffers of pages that were edited and then copied.
        private void CommitEdits(PageEdits edits, in Version version)
        {
            foreach (ref readonly var page in edits.Pages)
            {
                if (page.IsSaved)
                {
                    entry.Budget.SpendOnChange(page.Buffer.Key.Length, Math.Max(page.Buffer.StoredBytes, page.Length));
                    entry.Machine.Writer.CommitEdits(in page.Buffer, page.Length, in version);
                }
            }

            edits.EndCommit();
        }
    }

    /// <summary>Keeps the changes in a part, until the transaction is decided.</summary>
    internal sealed class Prepared(Part empty) : Destination
    {
        /// <summary>The part. It has no changes if the batch has failed.</summary>
        public Part Part { get; private set; } = empty;

        public override void Commit(ChangeSet changes, Version version)
        {
            Part = Part with { Changes = [.. changes.Take().Select(static change => change.Copy())], Events = [.. changes.Events] };
            changes.Clear();
        }
    }
}
