using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Topology;

namespace Flotilla.Shards.State.Records;

/// <summary>
/// Tells whether a key may have changed after a log entry, for reads with a <see cref="ReadStart"/>. A record's version can't tell that:
/// a removed record has none, and the write of a transaction has the version of its Prepare, but appears only at its Finish.
/// <para>All keys of a hash bucket count as changed together. This object is not part of the replicated state.</para>
/// </summary>
/// <param name="ownership">The slots of the shard.</param>
/// <param name="start">The last entry that was applied before the tracking began.</param>
internal sealed class RecentChanges(Ownership ownership, LogIndex start)
{
    private const int Buckets = 8192;

    private ulong[]? _lastChanges;
    private LogIndex _lastChange;
    private LogIndex _lastChangeOfAll = start;
    private SlotEpochs _slots = ownership.Slots;

    // The records of an arriving slot are not noted one by one. So any change of the shard's slots counts as a change of all keys.
    private bool HasOtherSlots => !ReferenceEquals(_slots, ownership.Slots);

    /// <summary>Records that a log entry writes or removes a key.</summary>
    public void Note(ReadOnlySpan<byte> key, LogIndex entry)
    {
        _lastChange = entry;
        _lastChanges ??= new ulong[Buckets];
        _lastChanges[BucketOf(key)] = entry.Value;
    }

    /// <summary>Call it after each log entry.</summary>
    public void EndEntry(LogIndex entry)
    {
        if (HasOtherSlots)
        {
            _slots = ownership.Slots;
            _lastChangeOfAll = entry;
        }
    }

    /// <summary>False if no entry after the given one has changed the key.</summary>
    public bool MayHaveChanged(ReadOnlySpan<byte> key, LogIndex after) =>
        _lastChangeOfAll > after || HasOtherSlots || (_lastChange > after && _lastChanges![BucketOf(key)] > after.Value);

    private static uint BucketOf(ReadOnlySpan<byte> key) => Crc32C.Compute(0, key) % Buckets;
}
