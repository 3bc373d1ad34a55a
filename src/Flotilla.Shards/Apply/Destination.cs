using Flotilla.Shards.Requests.Transactions;
using Flotilla.Shards.State.Records;
using Flotilla.Shards.State.Transactions;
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
        public override void Commit(ChangeSet changes, Version version)
        {
            foreach (var change in changes.Take())
            {
                Write(change, version);
            }

            changes.Clear();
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
            Part = Part with { Changes = [.. changes.Take().Select(Part.Copy)] };
            changes.Clear();
        }
    }
}
