using Flotilla.Shards.State.Records;
using Flotilla.Topology;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.Apply;

/// <summary>
/// Writes the changes of a batch a few at a time, so that it neither blocks the loop nor needs much memory. Until the last change is
/// written, all reads of the slot wait. So nobody sees a partial batch.
/// </summary>
internal sealed class PausingCommit(EntryContext entry, Destination.Records destination, Slot slot, Version version)
{
    private const int ChangesAtOnce = 256;

    private readonly List<ChangeSet.Change> _changes = entry.Changes.Take();
    private int _next;

    /// <summary>Whether the record of the next change was requested from the disk.</summary>
    public bool IsFetching { get; private set; }

    /// <summary>The keys whose records must be in memory when the commit continues.</summary>
    public IEnumerable<ReadOnlyMemory<byte>> Needed => StoredKeys(1);

    /// <summary>Writes the next changes. True if all are written.</summary>
    public bool TryFinish()
    {
        var store = entry.Machine.Store;
        IsFetching = false;
        var end = Math.Min(_changes.Count, _next + ChangesAtOnce);
        for (; _next < end; _next++)
        {
            var change = _changes[_next];
            if (!change.IsNew && !store.Fetch(change.Key.Span))
            {
                store.Prefetch(StoredKeys(ChecksummedStore.FetchedTogether));
                IsFetching = true;
                break;
            }

            destination.Write(change, version);

            // Only a commit that takes several calls counts its changes as work.
            if (_changes.Count > ChangesAtOnce)
            {
                entry.WorkDone += Work.OfRemoval;
            }
        }

        var isDone = _next == _changes.Count;

        // Reads of the slot wait while some changes are written, but not all.
        entry.Machine.HalfWritten = isDone || _next == 0 ? null : slot;
        if (isDone)
        {
            destination.End(entry.Changes);
        }

        return isDone;
    }

    // The keys among the next changes that may have a stored record. Such a record must be in memory to be replaced.
    private IEnumerable<ReadOnlyMemory<byte>> StoredKeys(int maxChanges) =>
        _changes.Skip(_next).Take(maxChanges).Where(static change => !change.IsNew).Select(static change => change.Key);
}
