using Flotilla.Data;
using Flotilla.Data.Cache;
using Flotilla.Machines.Disk;

namespace Flotilla.Storage.Records;

/// <summary>
/// Finds the records of a commit that deserve files of their own, because their keys are above all keys of their store: a <i>run</i>.
/// Such a file overlaps no other, so RocksDB need not rewrite it. In one file with the catalog and the heads, the same records would
/// overlap everything. Rising keys in the middle of a store are no run: some file spans their place, so separate files would cause even
/// more compactions. A wrong guess costs only speed. One thread at a time.
/// </summary>
internal sealed class RisingKeys(IRecordDisk disk)
{
    /// <summary>Smaller files are not worth their syncs.</summary>
    private const long LeastRunBytes = 1 << 20;

    /// <summary>Each run splits the rest of the commit too, and all these files count as backlog until they are compacted.</summary>
    private const int MaxRuns = 8;

    // For each store, the highest key that its last checkpoint has changed.
    private readonly Dictionary<uint, byte[]> _lastKeys = [];

    // For each store with a run in the present commit, the index of the run's first change.
    private readonly Dictionary<uint, int> _runStarts = [];

    /// <summary>Looks for runs in the next commit. It gets none unless they make up three quarters of its changes.</summary>
    public void Find(IReadOnlyList<ReplicaCheckpoint> checkpoints)
    {
        _runStarts.Clear();
        var allChanges = 0L;
        var risingChanges = 0L;
        foreach (var next in checkpoints)
        {
            var records = next.Changes.Records;
            var changes = records.Changes;
            if (changes.Count == 0 || records.Count == 0)
            {
                continue;
            }

            // Concurrent clients deliver rising keys slightly out of order. The few late ones are not part of the run.
            var start = _lastKeys.TryGetValue(next.Store, out var lastKey) ? CountUpTo(changes, lastKey) : changes.Count;
            var averageBytes = records.Bytes / records.Count;
            if ((changes.Count - start) * averageBytes >= LeastRunBytes && !HasKeyAbove(next.Store, lastKey))
            {
                _runStarts[next.Store] = start;
                risingChanges += changes.Count - start;
            }

            allChanges += changes.Count;
            _lastKeys[next.Store] = changes[^1].Key.ToArray();
        }

        if (_runStarts.Count > MaxRuns || 4 * risingChanges < 3 * allChanges)
        {
            _runStarts.Clear();
        }
    }

    /// <summary>The index of the change with which a store's run begins; null if it has none. A run lasts to the last change.</summary>
    public int? RunStartOf(uint store) => _runStarts.TryGetValue(store, out var start) ? start : null;

    /// <summary>Forgets a store that was dropped.</summary>
    public void Forget(uint store) => _lastKeys.Remove(store);

    // How many of the sorted changes have a key that is not above the given one.
    private static int CountUpTo(IReadOnlyList<Change> changes, ReadOnlySpan<byte> key)
    {
        var low = 0;
        var high = changes.Count;
        while (low < high)
        {
            var middle = (low + high) / 2;
            if (changes[middle].Key.SequenceCompareTo(key) <= 0)
            {
                low = middle + 1;
            }
            else
            {
                high = middle;
            }
        }

        return low;
    }

    // Whether the store has a record above the given key on the disk, or an entry of an index. The indexes follow the records.
    private bool HasKeyAbove(uint store, ReadOnlySpan<byte> key)
    {
        var isFound = false;
        disk.Read(RecordFormat.Key(store, KeySpace.Records, [.. key, 0]), RecordFormat.Key(store + 1), (_, _) =>
        {
            isFound = true;
            return false;
        });
        return isFound;
    }
}
